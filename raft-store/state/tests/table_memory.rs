//! How much memory clients take in the replicated table: bytes that it asks the allocator for.

mod crowd;

use crowd::Crowd;

const CLIENTS: usize = 1_000;
const FILTERS: usize = 100;
/// Bytes per session, including its 17-byte client identifier.
const SESSION_BYTES_MAX: i64 = 290;
/// Bytes per subscription, including its 28-byte topic filter.
const SUBSCRIPTION_BYTES_MAX: i64 = 137;

#[test]
fn a_session_and_a_subscription_take_little_memory() {
    for end in ["state", "+/#"] {
        let mut crowd = Crowd::new();
        let sessions = allocation_counter::measure(|| {
            (0..CLIENTS).for_each(|client| crowd.connect(client));
        });
        let session = sessions.bytes_current / CLIENTS as i64;
        let subscriptions = allocation_counter::measure(|| {
            for client in 0..CLIENTS {
                (0..FILTERS).for_each(|number| crowd.subscribe(client, number, end));
            }
        });
        let subscription = subscriptions.bytes_current / (CLIENTS * FILTERS) as i64;
        println!("{end}: {session} bytes for a session, {subscription} for a subscription");
        assert!(
            session <= SESSION_BYTES_MAX,
            "{session} bytes for a session"
        );
        assert!(
            subscription <= SUBSCRIPTION_BYTES_MAX,
            "{subscription} bytes for a subscription that ends in {end}"
        );
    }
}
