use futures::FutureExt;

use super::*;

const SHARE: usize = 1 << 20;

#[derive(Default)]
struct Wakes(Mutex<u32>);

impl std::task::Wake for Wakes {
    fn wake(self: Arc<Self>) {
        *self.0.lock().unwrap() += 1;
    }
}

fn host(number: u8) -> SocketAddr {
    ([127, 0, 0, number], 1).into()
}

async fn three() -> (Arc<Account>, Arc<Places>, [Arc<Place>; 3]) {
    let account = Arc::new(Account::new(SHARE as u64));
    let places = Places::new(3, &account);
    let enter = || places.clone().enter(host(1));
    let three = [enter().await, enter().await, enter().await];
    (account, places, three)
}

fn is_closed(place: &Place) -> bool {
    place.needed().now_or_never().is_some()
}

#[tokio::test]
async fn the_largest_waiting_connection_is_closed_and_never_a_running_handler() {
    let (account, _, [working, large, small]) = three().await;
    working.work_with(9 * SHARE as u64).await;
    large.begin_answer(3 * SHARE as u64);
    assert!(!is_closed(&large), "a single answer may exceed the share");
    small.wait_with(SHARE / 10);
    assert!(is_closed(&large) && !is_closed(&small) && !is_closed(&working));
    let wakes = Arc::new(Wakes::default());
    let waker = Waker::from(wakes.clone());
    let context = &mut Context::from_waker(&waker);
    assert!(
        small.poll_may_read(context).is_pending(),
        "the memory of the closed connection is not free yet"
    );
    assert_eq!(
        *wakes.0.lock().unwrap(),
        0,
        "a paused connection does not spin"
    );
    drop(large);
    assert_eq!(*wakes.0.lock().unwrap(), 1);
    assert!(small.poll_may_read(context).is_ready());
    drop((working, small));
    assert_eq!((account.used_bytes(), account.limited()), (0, 1));
}

#[tokio::test]
async fn a_large_request_waits_for_its_turn_and_a_small_one_does_not() {
    let (_, _, [first, second, small]) = three().await;
    first.work_with(2 * SHARE as u64).await;
    let mut turn = Box::pin(second.work_with(SHARE as u64));
    assert!((&mut turn).now_or_never().is_none());
    assert!(small.work_with(SMALL_BYTES).now_or_never().is_some());
    first.begin_answer(0);
    turn.await;
}

#[tokio::test]
async fn an_idle_connection_loses_its_place_before_one_that_reads_an_answer() {
    let (_, places, [working, reading, idle]) = three().await;
    working.begin_request();
    reading.begin_answer(0);
    idle.end_answer();
    idle.flushed();
    let frees = || places.ledger().free_place(host(1), Need::Overdue).is_some();
    assert!(frees() && is_closed(&idle));
    assert!(frees() && is_closed(&reading));
    assert!(!frees());
}

#[tokio::test]
async fn another_address_takes_a_busy_place_of_the_largest_holder_without_waiting_in_line() {
    let (_, places, held) = three().await;
    held.iter().for_each(|place| place.wait_with(1));
    let _first_in_line = places.entering.lock().await;
    let other = places.clone().enter(host(2)).now_or_never();
    assert!(other.is_some());
    assert_eq!(held.iter().filter(|place| is_closed(place)).count(), 1);
}

#[tokio::test]
async fn the_largest_holder_replaces_only_its_own_connections() {
    let (_, places, [gone, uploading, streaming]) = three().await;
    drop(gone);
    let idle = places.clone().enter(host(2)).await;
    uploading.wait_with(1);
    streaming.begin_answer(0);
    let mut newer = Vec::new();
    for _ in 0..10 {
        let place = places.try_enter(host(1), Need::Overdue).expect("a place");
        place.wait_with(1);
        newer.push(place);
    }
    assert!(is_closed(&uploading) && is_closed(&streaming) && !is_closed(&idle));
    assert_eq!(places.ledger().occupants.len(), 3);
}

#[tokio::test]
async fn a_full_line_does_not_wait_for_old_connections_that_stay_busy() {
    let (_, places, _held) = three().await;
    let later = Instant::now() + Duration::from_secs(3_600);
    for occupant in places.ledger().occupants.values_mut() {
        (occupant.step, occupant.since) = (Step::Answering, later);
        occupant.entered -= GRACE;
    }
    assert!(places.clone().enter(host(1)).now_or_never().is_none());
    let _line = places
        .waiting
        .try_acquire_many(WAITING_MAX as u32)
        .expect("room");
    assert!(places.clone().enter(host(1)).now_or_never().is_some());
}

#[tokio::test]
async fn a_surplus_closes_idle_connections_of_the_largest_holder_and_no_running_handler() {
    let places = Places::new(100, &Arc::new(Account::new(SHARE as u64)));
    let probe = places.clone().enter(host(2)).await;
    let working = places.clone().enter(host(1)).await;
    working.begin_request();
    let mut idle = tokio::task::JoinSet::new();
    for _ in 0..48 {
        let place = places.clone().enter(host(1)).await;
        idle.spawn(async move { place.needed().await });
    }
    // All are silent when the surplus is found.
    for occupant in places.ledger().occupants.values_mut() {
        occupant.since -= GRACE;
    }
    places.shrink_to(|| 40).await;
    assert_eq!(places.ledger().occupants.len(), 40);
    assert!(!is_closed(&probe) && !is_closed(&working));
}
