//! Reads the objects of the cluster for a plan, and makes its steps.

use super::{
    accounts, consumer_groups,
    losses::loss_of_change,
    mistakes,
    plan::{self, Action, Present, Step},
    report::Report,
    wanted::{Declared, Kind, Pattern, Wanted},
};
use crate::ctl::{
    Extent, Failure, confirmation,
    encoding::{query, segment},
    output::{generic::cell, warn},
    request::{Server, error_of, json},
    streams::{FRESH, forecast_path},
};
use raftmq_api::client::Reply;
use raftmq_api_types::Code;
use raftmq_mqtt::{consent::Consent, text::shell_word};
use serde_json::{Value, json as object};
use std::collections::BTreeSet;

/// The fields of a connector whose change can lose messages.
const SELECTING_FIELDS: [&str; 4] = ["max_bytes", "when_full", "topics", "mapping"];

/// Why an attempt has ended.
pub enum Setback {
    /// Another attempt may succeed: the cluster does not serve, holds the change back, or was changed meanwhile.
    Passing(Failure),
    Final(Failure),
}

impl From<Failure> for Setback {
    fn from(failure: Failure) -> Setback {
        Setback::Final(failure)
    }
}

impl From<Setback> for Failure {
    fn from((Setback::Passing(failure) | Setback::Final(failure)): Setback) -> Failure {
        failure
    }
}

/// Returns the JSON of the answer, or null.
pub async fn call(
    server: &Server,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, Setback> {
    let body = body.map(Value::to_string);
    let reply = server.try_patiently(method, path, body.as_deref()).await;
    answer_in(server, method, &reply.map_err(Setback::Passing)?)
}

/// Like [`call`] with GET, but `None` if the node has no such object.
pub async fn find(server: &Server, path: &str) -> Result<Option<Value>, Setback> {
    let reply = server.try_patiently("GET", path, None).await;
    let reply = reply.map_err(Setback::Passing)?;
    if reply.status == 404 {
        return Ok(None);
    }
    answer_in(server, "GET", &reply).map(Some)
}

fn answer_in(server: &Server, method: &str, reply: &Reply) -> Result<Value, Setback> {
    let answer = json(reply).unwrap_or_default();
    let code = error_of(&answer).code;
    match reply.status {
        200..=299 => Ok(answer),
        404 if method == "DELETE" => Ok(Value::Null),
        404 | 429 | 502..=504 => Err(Setback::Passing(server.refusal(reply))),
        _ if code == Code::ChangeRefused.name() || code.ends_with("_exists") => {
            Err(Setback::Passing(server.refusal(reply)))
        }
        _ => Err(server.refusal(reply).into()),
    }
}

/// All streams or connectors, or the accounts that a pattern covers.
pub async fn rows(server: &Server, kind: Kind, pattern: &Pattern) -> Result<Vec<Value>, Setback> {
    if matches!(kind, Kind::Stream | Kind::Connector) {
        let mut list = call(server, "GET", &(kind.path() + FRESH), None).await?;
        return Ok(crate::ctl::request::array(list["items"].take())?);
    }
    let prefix = Some(pattern.prefix()).filter(|it| !it.is_empty());
    let mut parameters = Vec::from_iter(prefix.map(|it| ("prefix", it.to_owned())));
    parameters.push(("_consistency", "leader".to_owned()));
    let rows = server.rows(&kind.path(), &parameters, Extent::All).await;
    let mut rows = rows.map_err(Setback::Passing)?;
    rows.retain(|row| row["name"].as_str().is_some_and(|it| pattern.covers(it)));
    Ok(rows)
}

/// Asks only for the kinds that the files concern, so a token for accounts suffices for accounts.
async fn present(server: &Server, wanted: &Wanted) -> Result<Present, Setback> {
    let mut present = Present::default();
    let policy = call(server, "GET", &(Kind::Policy.path() + FRESH), None).await?;
    present.rows.insert((Kind::Policy, String::new()), policy);
    let concerns =
        |kind| wanted.of(kind).next().is_some() || wanted.patterns(kind).next().is_some();
    let all = Pattern::parse("*").map_err(Failure::Refused)?;
    let mut lists = Vec::from_iter(
        wanted
            .owns
            .iter()
            .filter(|(kind, _)| *kind >= Kind::Role)
            .cloned(),
    );
    if concerns(Kind::Stream) || concerns(Kind::ConsumerGroup) || concerns(Kind::Connector) {
        lists.push((Kind::Stream, all.clone()));
    }
    if concerns(Kind::Connector) || wanted.patterns(Kind::Stream).next().is_some() {
        lists.push((Kind::Connector, all));
    }
    for (kind, pattern) in lists {
        for row in rows(server, kind, &pattern).await? {
            let name = row["name"].as_str().unwrap_or_default().to_owned();
            present.rows.insert((kind, name), row);
        }
    }
    let streams = wanted
        .of(Kind::ConsumerGroup)
        .map(|(name, _)| consumer_groups::stream_of(name));
    for stream in BTreeSet::from_iter(streams) {
        if present.get(Kind::Stream, stream).is_none() {
            continue;
        }
        for row in consumer_groups::rows(server, stream).await? {
            let name = row["name"].as_str().unwrap_or_default().to_owned();
            present.rows.insert((Kind::ConsumerGroup, name), row);
        }
    }
    Ok(present)
}

/// The steps, after all checks that the cluster can make without a change.
pub async fn plan(server: &Server, wanted: &Wanted) -> Result<Vec<Step>, Setback> {
    let present = present(server, wanted).await?;
    let (of_accounts, mut refused) = accounts::compare(server, wanted).await?;
    let mut steps = plan::plan(wanted, &present, of_accounts).unwrap_or_else(|found| {
        refused.extend(found);
        Vec::new()
    });
    for step in &mut steps {
        if step.action == Action::Remove && matches!(step.kind, Kind::Role | Kind::Group) {
            step.loss = loss_of_links(server, wanted, &present, step).await?;
        }
        if (step.action, step.kind) == (Action::Change, Kind::Stream) {
            step.loss = loss_of_limits(server, step).await?;
        }
    }
    for step in steps.iter_mut().filter(|it| it.kind == Kind::Connector) {
        let Some(declared) = wanted.get(step.kind, &step.name) else {
            continue;
        };
        let stream = declared.fields["stream"].as_str();
        if stream.is_some_and(|it| present.get(Kind::Stream, it).is_none()) {
            continue;
        }
        let name = (step.action == Action::Change).then_some(&step.name);
        let trial =
            object!({"name": name, "definition": body_of(step, declared), "connect": false});
        match call(server, "POST", "/connector-test", Some(&trial)).await {
            Err(Setback::Final(why)) => refused.push(format!(
                "{}: {}: {why}",
                declared.place,
                step.kind.with(&step.name)
            )),
            Err(passing) => return Err(passing),
            Ok(result) => {
                let selects = |field: &&str| step.fields.contains_key(*field);
                if SELECTING_FIELDS.iter().any(selects) {
                    step.loss = loss_of_change(result["unread_lost"].as_u64());
                }
            }
        }
    }
    match refused.is_empty() {
        true => Ok(steps),
        false => Err(mistakes(refused).into()),
    }
}

async fn loss_of_limits(server: &Server, step: &Step) -> Result<Option<String>, Setback> {
    let changes = step.fields.iter();
    let changes = Value::from_iter(changes.map(|(field, [_, new])| (field.clone(), new.clone())));
    let Some(path) = forecast_path(&step.name, &changes) else {
        return Ok(None);
    };
    let reply = server.try_patiently("GET", &path, None).await;
    let reply = reply.map_err(Setback::Passing)?;
    if reply.status == 503 {
        return Err(Setback::Passing(server.refusal(&reply)));
    }
    let forecast = json(&reply).unwrap_or_default();
    Ok(loss_of_change(forecast["unread_lost"].as_u64()))
}

/// A removal takes a role or group from all accounts. No later run gives it back to those that the files do not declare.
async fn loss_of_links(
    server: &Server,
    wanted: &Wanted,
    present: &Present,
    step: &Step,
) -> Result<Option<String>, Setback> {
    let is_outside = |kind: Kind, row: &Value| {
        let name = row["name"].as_str().unwrap_or_default();
        wanted.get(kind, name).is_none()
            && !wanted.is_surplus(kind, name)
            && plan::links(row).any(|it| it == (step.kind, step.name.as_str()))
    };
    let loss = |kind: Kind| format!("its links to {} outside the files", kind.section());
    let path = Kind::User.path();
    let parameters = vec![
        (step.kind.word(), step.name.clone()),
        ("_consistency", "leader".to_owned()),
    ];
    let holders = server.count(&path, &parameters).await;
    // The count saves reading a whole fleet.
    let inside_max = (wanted.objects.len() + present.rows.len()) as u64;
    if holders.map_err(Setback::Passing)? > Some(inside_max) {
        return Ok(Some(loss(Kind::User)));
    }
    let users = server.rows(&path, &parameters, Extent::All).await;
    let users = users.map_err(Setback::Passing)?;
    if users.iter().any(|it| is_outside(Kind::User, it)) {
        return Ok(Some(loss(Kind::User)));
    }
    let all = Pattern::parse("*").map_err(Failure::Refused)?;
    let groups = rows(server, Kind::Group, &all).await?;
    let is_lost = groups.iter().any(|it| is_outside(Kind::Group, it));
    Ok(is_lost.then(|| loss(Kind::Group)))
}

/// All fields, with null for each setting and secret that goes.
fn body_of(step: &Step, declared: &Declared) -> Value {
    let mut body = declared.fields.clone();
    let gone = step.fields.iter().filter(|(_, [_, new])| new.is_null());
    for (part, key) in gone.filter_map(|(field, _)| field.split_once('.')) {
        body[part][key] = Value::Null;
    }
    body
}

pub async fn change(
    server: &Server,
    wanted: &Wanted,
    steps: &[Step],
    consent: Consent,
    report: &mut Report,
) -> Result<(), Setback> {
    report.note_new_streams(steps);
    for run in plan::runs(steps) {
        let step = &run[0];
        if step.is_for_accounts() {
            accounts::change(server, wanted, run, report).await?;
            continue;
        }
        let made = match wanted.get(step.kind, &step.name) {
            None => {
                let path = format!("{}/{}", step.kind.path(), segment(&step.name));
                call(server, "DELETE", &path, None).await.map(drop)
            }
            Some(declared) if step.kind == Kind::ConsumerGroup => {
                consumer_groups::put(server, &step.name, declared).await
            }
            Some(declared) => put(server, step, declared, consent, report).await,
        };
        let named =
            |why: Failure| Failure::Refused(format!("{}: {why}", step.kind.with(&step.name)));
        made.map_err(|setback| match setback {
            Setback::Passing(why) => Setback::Passing(named(why)),
            Setback::Final(why) => Setback::Final(named(why)),
        })?;
        report.made(step)?;
    }
    // Last, because a server that does not answer takes time. The connector's stream captures meanwhile.
    for step in steps
        .iter()
        .filter(|it| it.kind == Kind::Connector && it.action != Action::Remove)
    {
        let path = format!("{}/{}/test", step.kind.path(), segment(&step.name));
        if let Err(why) = call(server, "POST", &path, None).await {
            warn(&format!(
                "{} keeps trying: {}",
                step.kind.with(&step.name),
                Failure::from(why)
            ));
        }
    }
    Ok(())
}

/// Adds or changes a stream or a connector.
async fn put(
    server: &Server,
    step: &Step,
    declared: &Declared,
    consent: Consent,
    report: &Report,
) -> Result<(), Setback> {
    let stream = declared.fields["stream"].as_str();
    let is_new = stream.is_some_and(|it| report.is_new_stream(it));
    let start = declared.start.as_deref().or(is_new.then_some("earliest"));
    let (mut body, list) = (body_of(step, declared), step.kind.path());
    let one = format!("{list}/{}", segment(&step.name));
    let consent = confirmation::parameter(consent);
    let (method, path) = match (step.kind, step.action) {
        (Kind::Stream, Action::Add) => ("POST", list),
        (Kind::Stream, _) => ("PUT", one + &query(consent)),
        (_, Action::Add) => {
            let parameters = start
                .map(|it| ("from", it))
                .into_iter()
                .chain([("test", "false")]);
            ("POST", list + &query(parameters))
        }
        _ => (
            "PATCH",
            one + &query(consent.into_iter().chain([("test", "false")])),
        ),
    };
    if step.action == Action::Add {
        body["name"] = step.name.as_str().into();
    }
    let row = call(server, method, &path, Some(&body)).await?;
    let warnings = row["warnings"].as_array().into_iter().flatten();
    warnings.for_each(|it| warn(&cell(it)));
    // An interrupted run may have added the stream. Sending old messages cannot be undone, so the operator decides.
    if step.action == Action::Add && stream.is_some() && start.is_none() {
        warn(&format!(
            "{} begins at the end of its stream. To send the earlier messages: raftmq ctl connector rewind {} --to earliest",
            step.kind.with(&step.name),
            shell_word(&step.name)
        ));
    }
    Ok(())
}
