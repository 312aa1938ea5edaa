//! Requests that wait for their turn in a throttled window.

use super::{super::window::REQUESTS_MAX, *};
use futures::{future::join_all, poll};
use std::{future::pending, task::Poll};
use tokio::sync::mpsc;

/// A pacer whose requests have all timed out, and that has no probe due.
fn throttled(purpose: Purpose, timeout: Duration) -> Arc<Pacer> {
    let now = Instant::now();
    let mut window = Window::new(timeout, timeout / 8, now - timeout);
    for sent in Vec::from_iter(std::iter::from_fn(|| window.try_send(now - timeout))) {
        window.timed_out(sent, now);
    }
    window
        .try_send(now + Duration::from_secs(30))
        .expect("a probe");
    let pacer = Pacer::new(timeout, purpose);
    pacer.state.lock().window = window;
    pacer
}

/// Ends the requests of `throttled`, and lets the server answer another one in time.
fn recover(pacer: &Pacer) {
    let window = &mut pacer.state.lock().window;
    (0..=REQUESTS_MAX).for_each(|_| window.ended());
    let sent = window.try_send(Instant::now()).expect("a place");
    window.answered(sent, Work::Wasted, Instant::now());
    window.ended();
    window.recovers_until = Instant::now();
}

#[tokio::test]
async fn waiting_in_vain_soon_after_a_silence_belongs_to_the_outage() {
    let pacer = throttled(Purpose::Access, Duration::from_millis(100));
    let mut waiting = Box::pin(pacer.run(async {}, |()| true));
    _ = poll!(&mut waiting);
    recover(&pacer);
    pacer.state.lock().window.recovers_until += Duration::from_secs(600);
    assert_eq!(waiting.await, Err(Missed::Answer));
}

#[tokio::test]
async fn waiting_in_vain_is_an_outage_only_if_the_server_answers_nothing() {
    for expected in [Missed::Answer, Missed::Turn] {
        let pacer = throttled(Purpose::Login, Duration::from_millis(100));
        let mut waiting = Box::pin(pacer.run(async {}, |()| true));
        _ = poll!(&mut waiting);
        if expected == Missed::Turn {
            recover(&pacer);
        }
        assert_eq!(waiting.await, Err(expected));
    }
}

#[tokio::test]
async fn only_a_login_waits_beyond_the_timeout_for_a_server_that_answers() {
    let timeout = Duration::from_millis(100);
    for (purpose, expected) in [
        (Purpose::Login, Ok(())),
        (Purpose::Access, Err(Missed::Turn)),
    ] {
        let pacer = throttled(purpose, timeout);
        let mut waiting = Box::pin(pacer.turn(Instant::now()));
        _ = poll!(&mut waiting);
        recover(&pacer);
        sleep(timeout * 2).await;
        let result = match poll!(&mut waiting) {
            Poll::Ready(result) => result,
            Poll::Pending => {
                pacer.dispatch();
                waiting.await
            }
        };
        assert_eq!(result.map(drop), expected);
    }
}

#[tokio::test]
async fn the_timeout_counts_from_the_sending() {
    let timeout = Duration::from_millis(200);
    let pacer = throttled(Purpose::Login, timeout);
    let mut waiting = Box::pin(pacer.run(pending::<()>(), |()| true));
    _ = poll!(&mut waiting);
    sleep(timeout / 4).await;
    recover(&pacer);
    let sent_at = Instant::now();
    pacer.dispatch();
    assert_eq!(waiting.await, Err(Missed::Answer));
    assert!(sent_at.elapsed() >= timeout);
}

#[tokio::test]
async fn the_newest_login_goes_first_but_the_oldest_check() {
    for (purpose, first) in [(Purpose::Login, 9), (Purpose::Access, 0)] {
        let pacer = throttled(purpose, Duration::from_secs(10));
        let (seen, mut sent) = mpsc::unbounded_channel();
        let mut waiting = join_all((0..10).map(|number| {
            let seen = seen.clone();
            pacer.run(async move { _ = seen.send(number) }, |()| true)
        }));
        _ = poll!(&mut waiting);
        recover(&pacer);
        pacer.dispatch();
        assert_eq!(waiting.await, [Ok(()); 10]);
        assert_eq!(sent.try_recv(), Ok(first));
    }
}
