//! Compares three answers for random sources: the order in the manual, the function for topics, and real packets.
//! `RAFTMQ_SEED` repeats one case.

use super::{accounts::change_accounts, rig::*};
use crate::access::account::{Account, request_of};
use futures::future::BoxFuture;
use raftmq_mqtt::{codec::QoS, topic};
use raftmq_plugin_api::{
    Access, AccessRequest, AccessRules, AccessServer, Action, AskedClient, Authenticator,
    Credentials, Decision, Doubt, Extensions, Grant, Options, Outage, PasswordMark, Permission,
    Principal, Receiver, Rule, Ruling, ServerAnswer, ServerVerdict, StoredClient, Subject,
    TopicGuard, TopicPattern, Unmatched,
};
use raftmq_proto::v1::{self, RuleKind, account_change::Kind};
use raftmq_store::table::accounts::Request;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use std::{sync::Arc, time::Duration};

const CASES: u64 = 60;
const TOPICS: [&str; 4] = ["a/1", "a/2", "b", "$SYS/x"];
const PATTERNS: [&str; 5] = ["a/1", "a/2", "a/#", "b", "$SYS/x"];
/// Every source allows this topic. Its message ends a round of deliveries.
const END: &str = "end";
/// The superuser that publishes the deliveries.
const FEEDER: &str = "feeder";
const PASSWORD: &str = "p";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Act {
    Publish,
    Subscribe,
    Receive,
}

/// One rule of any source.
#[derive(Clone, Copy, Debug)]
struct Line {
    act: Act,
    pattern: &'static str,
    allows: bool,
    password: Option<&'static str>,
}

fn lines(dice: &mut StdRng, count_max: usize, passwords: &[Option<&'static str>]) -> Vec<Line> {
    let count = dice.random_range(0..=count_max);
    let line = |_| Line {
        act: pick(dice, &[Act::Publish, Act::Subscribe, Act::Receive]),
        pattern: pick(dice, &PATTERNS),
        allows: dice.random_bool(0.6),
        password: pick(dice, passwords),
    };
    (0..count).map(line).collect()
}

fn with_end(lines: &[Line]) -> impl Iterator<Item = Line> {
    let end = |act| Line {
        act,
        pattern: END,
        allows: true,
        password: None,
    };
    [Act::Subscribe, Act::Receive]
        .map(end)
        .into_iter()
        .chain(lines.iter().copied())
}

fn pick<T: Copy>(dice: &mut StdRng, all: &[T]) -> T {
    *all.choose(dice).expect("a choice")
}

fn first(lines: Option<&Vec<Line>>, act: Act, name: &str) -> Option<bool> {
    let matches = |line: &&Line| {
        line.act == act
            && topic::matches(line.pattern, name)
            && line.password.is_none_or(|password| password == PASSWORD)
    };
    lines?.iter().find(matches).map(|line| line.allows)
}

fn access_rules(lines: &[Line]) -> AccessRules {
    let rule = |line: Line| Rule {
        permission: if line.allows {
            Permission::Allow
        } else {
            Permission::Deny
        },
        subject: Subject {
            password: line
                .password
                .map(|password| PasswordMark::new(password.as_bytes())),
            ..Subject::default()
        },
        action: match line.act {
            Act::Publish => Action::Publish,
            Act::Subscribe => Action::Subscribe,
            Act::Receive => Action::Receive,
        },
        topics: vec![TopicPattern::Filter(line.pattern.to_owned())],
        options: Options::default(),
        superuser: false,
    };
    AccessRules {
        rules: with_end(lines).map(rule).collect(),
        ..AccessRules::default()
    }
}

/// All sources for one client. It also plays the guard, the login plugin and the server.
#[derive(Debug)]
struct Sources {
    guarded: Option<&'static str>,
    roles: Option<Vec<Line>>,
    /// The default of the roles denies this.
    denied_by_default: Option<Act>,
    is_superuser: bool,
    login: Option<Vec<Line>>,
    /// The answers for PUBLISH and for SUBSCRIBE, in the order of [`TOPICS`].
    answers: Option<[[ServerVerdict; 4]; 2]>,
    file: Option<Vec<Line>>,
    no_match: Option<Permission>,
}

impl Sources {
    fn new(dice: &mut StdRng) -> Sources {
        use ServerVerdict::{Allow, Declined, Deny, Ignore};
        let answer = |dice: &mut StdRng| pick(dice, &[Allow, Deny, Declined, Ignore, Ignore]);
        Sources {
            guarded: dice.random_bool(0.3).then(|| pick(dice, &TOPICS)),
            roles: dice.random_bool(0.5).then(|| lines(dice, 6, &[None])),
            denied_by_default: dice
                .random_bool(0.3)
                .then(|| pick(dice, &[Act::Publish, Act::Subscribe, Act::Receive])),
            is_superuser: dice.random_bool(0.1),
            login: dice.random_bool(0.5).then(|| lines(dice, 10, &[None])),
            answers: dice
                .random_bool(0.4)
                .then(|| [(); 2].map(|()| TOPICS.map(|_| answer(dice)))),
            file: dice
                .random_bool(0.8)
                .then(|| lines(dice, 10, &[None, None, Some(PASSWORD), Some("other")])),
            no_match: pick(
                dice,
                &[None, Some(Permission::Allow), Some(Permission::Deny)],
            ),
        }
    }

    fn answer(&self, act: Act, name: &str) -> ServerVerdict {
        match (self.answers, TOPICS.iter().position(|topic| *topic == name)) {
            (Some(answers), Some(at)) => answers[usize::from(act == Act::Subscribe)][at],
            _ => ServerVerdict::Unasked,
        }
    }

    /// The order of `docs/tasks/access-server.md` and `docs/reference/security.md`. It shares no code with the function.
    fn allow(&self, act: Act, name: &str) -> bool {
        let of_roles = first(self.roles.as_ref(), act, name)
            .or((self.roles.is_some() && self.denied_by_default == Some(act)).then_some(false));
        let of_file = first(self.file.as_ref(), act, name);
        if act == Act::Receive {
            return self.is_superuser || of_roles.or(of_file).unwrap_or(true);
        }
        let (of_server, after_file) = match self.answer(act, name) {
            ServerVerdict::Allow => (Some(true), None),
            ServerVerdict::Deny => (Some(false), None),
            ServerVerdict::Declined => (None, Some(false)),
            ServerVerdict::Ignore | ServerVerdict::Unasked => (None, None),
        };
        // Each login grants the topic `END`, and each server leaves some topics to the node.
        let has_grants = self.login.is_some() || self.answers.is_some();
        let no_match = self.file.as_ref().and(self.no_match);
        let is_closed = no_match.map_or(has_grants, |rest| rest == Permission::Deny);
        let in_order = [
            (self.guarded == Some(name)).then_some(false),
            self.is_superuser.then_some(true),
            of_roles,
            first(self.login.as_ref(), act, name),
            of_server,
            of_file,
            after_file,
            (is_closed || act == Act::Publish && name.starts_with("$SYS")).then_some(false),
        ];
        in_order.into_iter().flatten().next().unwrap_or(true)
    }

    /// Whether the decision on an absent client may be unknown.
    fn has_doubts(&self) -> bool {
        let mut lines = self.file.iter().flatten();
        self.login.is_some() || self.answers.is_some() || lines.any(|line| line.password.is_some())
    }

    fn extensions(self: &Arc<Self>) -> Extensions {
        let file = |lines: &Vec<Line>| AccessRules {
            unmatched: self.no_match.map_or(Unmatched::Allowed, Unmatched::Chosen),
            ..access_rules(lines)
        };
        Extensions {
            authenticators: vec![self.clone()],
            guards: Vec::from_iter(self.guarded.map(|_| self.clone() as _)),
            access_server: self.answers.map(|_| self.clone() as _),
            access: self.file.as_ref().map(file),
            ..Extensions::default()
        }
    }

    /// Gives the roles to the clients without a user name.
    fn accounts(&self) -> Vec<Kind> {
        let name = || "all".to_owned();
        let rule = |(place, line): (i32, Line)| v1::RoleRule {
            kind: match line.act {
                Act::Publish => RuleKind::Publish,
                Act::Subscribe => RuleKind::SubscribePattern,
                Act::Receive => RuleKind::Receive,
            }
            .into(),
            topic: line.pattern.to_owned(),
            allow: line.allows,
            priority: -place,
        };
        // A role has one rule for each kind and topic.
        let mut lines = Vec::<Line>::new();
        for line in with_end(self.roles.as_deref().unwrap_or_default()) {
            if !lines
                .iter()
                .any(|other| (other.act, other.pattern) == (line.act, line.pattern))
            {
                lines.push(line);
            }
        }
        vec![
            Kind::PutRole(v1::Role {
                name: name(),
                rules: (0..).zip(lines).map(rule).collect(),
                receiving: v1::Receiving::Adds.into(),
                ..Default::default()
            }),
            Kind::PutGroup(v1::Group {
                name: name(),
                roles: vec![v1::AccountLink {
                    name: name(),
                    ..Default::default()
                }],
                ..Default::default()
            }),
            Kind::PutPolicy(v1::AccountPolicy {
                anonymous_group: self.roles.as_ref().map(|_| name()).unwrap_or_default(),
                allows_publish: self.denied_by_default != Some(Act::Publish),
                allows_subscribe: self.denied_by_default != Some(Act::Subscribe),
                denies_receive: self.denied_by_default == Some(Act::Receive),
                ..Default::default()
            }),
        ]
    }
}

impl TopicGuard for Sources {
    fn check(
        &self,
        client: &Principal<'_>,
        request: &AccessRequest<'_>,
    ) -> Result<(), &'static str> {
        match client.client_id != FEEDER && self.guarded == Some(request.access.topic()) {
            true => Err("guarded"),
            false => Ok(()),
        }
    }
}

impl Authenticator for Sources {
    fn decide(&self, client: Arc<Credentials>) -> BoxFuture<'static, Decision> {
        Box::pin(std::future::ready(Decision::Admit(Grant {
            superuser: self.is_superuser || client.client_id == FEEDER,
            rules: self.login.as_deref().map(access_rules).map(Arc::new),
            ..Grant::default()
        })))
    }
}

impl AccessServer for Sources {
    fn ask(
        &self,
        _: &AskedClient,
        request: &AccessRequest<'_>,
    ) -> BoxFuture<'static, Result<ServerAnswer, Outage>> {
        let verdict = match request.access {
            Access::Subscribe(END) => ServerVerdict::Allow,
            Access::Subscribe(filter) => self.answer(Act::Subscribe, filter),
            Access::Publish(name) => self.answer(Act::Publish, name),
        };
        Box::pin(std::future::ready(Ok(ServerAnswer {
            verdict,
            cache_time: Duration::ZERO,
        })))
    }

    fn name(&self) -> &str {
        "of the test"
    }

    fn disconnects_publishers(&self) -> bool {
        false
    }

    fn grace_time(&self) -> Duration {
        Duration::ZERO
    }
}

/// Connects to a persistent session. Only the feeder has a user name.
fn log_in(rig: &Rig, id: &str) -> Client {
    let (flags, user_name) = match id {
        FEEDER => (0xC0, string(id)),
        _ => (0x40, Vec::new()),
    };
    let header = [5, flags, 0, 0, 5, 0x11, 0, 0, 0, 200];
    let client = rig.open(id);
    client.send(&packet(
        CONNECT,
        &[
            &string("MQTT"),
            &header,
            &string(id),
            &user_name,
            &string(PASSWORD),
        ],
    ));
    assert_eq!(client.receive(CONNACK)[1], 0);
    client
}

fn leave(client: Client, expiry_seconds: u8) {
    client.send(&packet(
        DISCONNECT,
        &[&[0, 5, 0x11, 0, 0, 0, expiry_seconds]],
    ));
    client.receive_rest();
    let id = client.id.clone();
    client.task(|shard| async move {
        let engine = shard.lock().engine.clone();
        until(|| {
            engine
                .store
                .table()
                .read()
                .session(&id)
                .is_none_or(|session| !session.connected)
        })
        .await;
    });
}

/// Whether each message is accepted.
fn publish_all(client: &Client, topics: &[&str]) -> Vec<bool> {
    let with_id = |(id, topic): (u8, &&str)| {
        packet(PUBLISH_QOS_1, &[&string(topic), &[0, id], NO_PROPERTIES])
    };
    client.send(&Vec::from_iter((1..).zip(topics).flat_map(with_id)));
    let is_accepted = |_| {
        client
            .receive(PUBACK)
            .get(2)
            .is_none_or(|code| *code < 0x80)
    };
    topics.iter().map(is_accepted).collect()
}

/// Whether a message arrives for each of [`TOPICS`].
fn deliveries(client: &Client) -> [bool; 4] {
    let packets = std::iter::repeat_with(|| client.receive(PUBLISH_QOS_1));
    let packets = Vec::from_iter(packets.take_while(|body| !body.starts_with(&string(END))));
    TOPICS.map(|topic| packets.iter().any(|body| body.starts_with(&string(topic))))
}

/// The function's rulings on an absent client: for PUBLISH, SUBSCRIBE and a delivery.
fn stored_rulings(rig: &Rig, sources: &Sources, id: &str, name: &str) -> [Ruling; 3] {
    let engine = rig.engine();
    let extensions = engine.extensions.current();
    let table = engine.store.table().read();
    let session = table.session(id).expect("a session");
    let attributes = session.attributes();
    let account = Account::of_session(engine, &table, session);
    let [publishing, subscribing] = [
        AccessRequest::publish(name, QoS::AtLeastOnce, false),
        AccessRequest::subscribe(name, QoS::AtLeastOnce),
    ]
    .map(|request| {
        let client = StoredClient {
            who: Principal::stored(id, &attributes),
            roles: Account::verdict_of(account.as_ref(), request_of(request.access)),
            is_superuser: attributes.superuser,
            may_have_rules: sources.login.is_some(),
            has_server: sources.answers.is_some(),
        };
        extensions.topic_rules().decide(&client, &request)
    });
    let roles = Account::verdict_of(account.as_ref(), Request::Receive(name));
    let receiver = Receiver::Stored(extensions.access.as_ref(), id, &attributes);
    [publishing, subscribing, receiver.decide(roles, name)]
}

fn run_case(rig: &Rig, feeder: &Client, seed: u64) {
    let sources = Arc::new(Sources::new(&mut StdRng::seed_from_u64(seed)));
    let case = format!("RAFTMQ_SEED={seed} {sources:?}");
    let expected = |act| TOPICS.map(|name| sources.allow(act, name));
    let with_end = [&TOPICS[..], &[END]].concat();
    change_accounts(rig.engine(), sources.accounts());
    rig.engine().extensions.replace(sources.extensions());

    let client = log_in(rig, &seed.to_string());
    assert_eq!(
        publish_all(&client, &TOPICS),
        expected(Act::Publish),
        "PUBLISH: {case}"
    );
    let filters = Vec::from_iter(
        with_end
            .iter()
            .flat_map(|filter| [string(filter), vec![1]].concat()),
    );
    client.send(&packet(SUBSCRIBE, &[PACKET_ID, NO_PROPERTIES, &filters]));
    let codes = client.receive(SUBACK);
    let granted = Vec::from_iter(
        codes[codes.len() - with_end.len()..][..TOPICS.len()]
            .iter()
            .map(|code| *code < 0x80),
    );
    assert_eq!(granted, expected(Act::Subscribe), "SUBSCRIBE: {case}");
    let id = client.id.clone();
    let explained = client.turn(move |shard, _| {
        let judgement = |name| {
            shard
                .inspector()
                .publish_decision(&id, name)
                .expect("a connection")
        };
        TOPICS.map(judgement).map(|judgement| judgement.ruling)
    });
    // An answer of the server serves only its packet.
    for (ruling, is_allowed) in explained.into_iter().zip(expected(Act::Publish)) {
        let is_unasked = ruling == Ruling::Unknown(Doubt::Server) && sources.answers.is_some();
        assert!(
            is_unasked || ruling.is_allowed() == is_allowed,
            "explain: {ruling:?}: {case}"
        );
    }

    let id = client.id.clone();
    leave(client, 200);
    for name in TOPICS {
        let acts = [Act::Publish, Act::Subscribe, Act::Receive];
        for (act, ruling) in acts
            .into_iter()
            .zip(stored_rulings(rig, &sources, &id, name))
        {
            let is_right = match ruling {
                Ruling::Unknown(_) => sources.has_doubts(),
                certain => certain.is_allowed() == sources.allow(act, name),
            };
            assert!(is_right, "absent: {act:?} {name} {ruling:?}: {case}");
        }
    }
    // A reload judges the offline session again, and must take nothing from it.
    rig.engine().extensions.replace(sources.extensions());
    let delivered =
        TOPICS.map(|name| sources.allow(Act::Subscribe, name) && sources.allow(Act::Receive, name));
    publish_all(feeder, &with_end);
    let client = log_in(rig, &id);
    assert_eq!(deliveries(&client), delivered, "queued messages: {case}");
    publish_all(feeder, &with_end);
    assert_eq!(deliveries(&client), delivered, "live messages: {case}");
    leave(client, 0);
}

#[test]
fn packets_and_deliveries_follow_the_function_for_connected_and_absent_clients() {
    let seeds = match std::env::var("RAFTMQ_SEED") {
        Ok(seed) => vec![seed.parse().expect("a number")],
        Err(_) => Vec::from_iter(0..CASES),
    };
    let rig = Rig::start();
    let sources = Arc::new(Sources::new(&mut StdRng::seed_from_u64(0)));
    rig.engine().extensions.replace(sources.extensions());
    let feeder = log_in(&rig, FEEDER);
    for seed in seeds {
        run_case(&rig, &feeder, seed);
    }
}
