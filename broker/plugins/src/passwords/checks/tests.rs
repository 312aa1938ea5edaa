//! The order and the limits of password checks. The tests take the place of the worker.

use super::*;
use crate::passwords::hash::tests::cheap;
use futures::{FutureExt, future::BoxFuture};
use raftmq_plugin_api::LoginKind;

/// A client behind a load balancer that all clients share.
pub fn client(user_name: &str, password: &str) -> Credentials {
    Credentials {
        listener: "mqtt".into(),
        client_id: format!("{user_name}-{password}"),
        user_name: Some(user_name.into()),
        password: Some(password.into()),
        login_kind: LoginKind::Named,
        peer: ([10, 0, 0, 1], 5).into(),
        protocol_version: 5,
        certificate: Default::default(),
    }
}

struct Rig {
    checks: Arc<Checks>,
    hash: PasswordHash,
    limits: Limits,
}

impl Rig {
    /// All users have the same hash of this many iterations.
    fn new(iterations: u32, clients: usize) -> Rig {
        let hash = cheap("right").replace("$7$10$", &format!("$7${iterations}$"));
        let checks = Arc::<Checks>::default();
        checks.state.lock().workers = 1;
        Rig {
            checks,
            hash: PasswordHash::parse(&hash).expect("a hash"),
            limits: Limits {
                workers: 1,
                clients,
            },
        }
    }

    fn ask(&self, owner: Owner, user_name: &str, password: &str) -> BoxFuture<'static, Outcome> {
        let login = Login {
            client: Arc::new(client(user_name, password)),
            hash: self.hash.clone(),
            owner,
        };
        Box::pin(self.checks.check(login, self.limits))
    }

    fn work(&self) {
        self.checks.work();
        self.checks.state.lock().workers = 1;
    }

    /// The number of checks that a worker computes before that of the user.
    fn checks_before(&self, user_name: &str) -> usize {
        let mut state = self.checks.state.lock();
        let mut started = std::iter::from_fn(|| state.start_next(Instant::now()));
        let found =
            started.position(|(_, login)| login.client.user_name.as_deref() == Some(user_name));
        found.expect("the user waits")
    }
}

#[tokio::test]
async fn identical_logins_cost_one_check_until_the_hash_changes() {
    let mut rig = Rig::new(10, 100);
    let logins = [
        (Owner::User, "right", Outcome::Right),
        (Owner::User, "wrong", Outcome::Wrong),
        (Owner::Decoy, "right", Outcome::Wrong),
    ];
    let asked = [logins, logins].concat().into_iter();
    let asked = asked.map(|(owner, password, outcome)| (rig.ask(owner, "ann", password), outcome));
    let asked: Vec<_> = asked.collect();
    rig.work();
    for (answer, outcome) in asked {
        assert_eq!(answer.await, outcome);
    }
    for (owner, password, outcome) in logins {
        assert_eq!(rig.ask(owner, "ann", password).await, outcome);
    }
    let counts = rig.checks.counts();
    assert_eq!((counts.hashed, counts.remembered), (3, 3));
    rig.hash = PasswordHash::parse(&cheap("new")).expect("a hash");
    let answer = rig.ask(Owner::User, "ann", "right");
    rig.work();
    assert_eq!(answer.await, Outcome::Wrong);
}

#[tokio::test]
async fn the_queue_is_bounded_and_clients_that_leave_free_it() {
    let rig = Rig::new(1_000_000, 3_000);
    let ask = |number| rig.ask(Owner::User, &format!("device-{number}"), "right");
    let asked: Vec<_> = (0..5_000).map(ask).collect();
    assert_eq!(rig.checks.counts().waiting, 3_000);
    drop(asked);
    let state = rig.checks.state.lock();
    assert!(state.checks.is_empty() && state.queue.is_empty());
    assert_eq!(state.counts.waiting, 0);
}

#[tokio::test]
async fn the_newest_login_of_the_best_rank_goes_first_when_the_queue_is_behind() {
    for (waited_seconds, expected) in [(0, "ann"), (3, "joe")] {
        let (rig, begun) = (Rig::new(80_000, 100), Instant::now());
        let _asked = ["ann", "bob", "joe"].map(|user| rig.ask(Owner::User, user, "right"));
        let _flood = ["1", "2", "3", "4"].map(|password| rig.ask(Owner::User, "eve", password));
        let now = begun + Duration::from_secs(waited_seconds);
        let (_, login) = rig.checks.state.lock().start_next(now).expect("a check");
        assert_eq!(login.client.user_name.as_deref(), Some(expected));
    }
}

#[tokio::test]
async fn wrong_passwords_make_room_for_another_user_of_the_same_address() {
    let rig = Rig::new(80_000, 100);
    let ask = |number: u32| rig.ask(Owner::User, "eve", &number.to_string());
    let mut flood: Vec<_> = (0..500).map(ask).collect();
    let _ann = rig.ask(Owner::User, "ann", "right");
    assert_eq!(rig.checks_before("ann"), 0);
    let last = flood.pop().and_then(|answer| answer.now_or_never());
    assert_eq!(last, Some(Outcome::Busy));
    let trouble = rig.checks.trouble().expect("a refusal");
    assert!(trouble.starts_with("1 logins were refused"), "{trouble}");
}

#[tokio::test]
async fn invented_users_occupy_no_worker_but_are_refused_no_sooner() {
    let rig = Rig::new(80_000, 100_000);
    let (begun, took) = (Instant::now(), Duration::from_millis(50));
    let cost = rig.hash.cost();
    rig.checks.state.lock().durations.insert(cost, took);
    let ask = |number| rig.ask(Owner::Decoy, &format!("eve-{number}"), "x");
    let mut flood: Vec<_> = (0..1_000).map(ask).collect();
    let _ann = rig.ask(Owner::User, "ann", "right");
    assert_eq!(rig.checks_before("ann"), 0);
    rig.work();
    assert_eq!(flood.swap_remove(0).await, Outcome::Wrong);
    assert!(begun.elapsed() >= took);
}
