//! The clients of a rule. A rule of `rmqtt-acl` has no "or", so each alternative becomes a rule of its own.

use super::terms::Term;
use ipnet::IpNet;
use raftmq_config::quoted;
use raftmq_plugin_api::NamePattern;
use std::{collections::BTreeMap, net::IpAddr, rc::Rc};

/// The most alternatives of one rule. An `'and'` of several `'or'` multiplies them.
const ALTERNATIVES_MAX: usize = 10_000;

/// Keys of `rmqtt-acl` with their values in TOML. All must hold.
pub(super) type Conditions = BTreeMap<&'static str, Rc<str>>;

pub(super) fn alternatives(who: &Term) -> Result<Vec<Conditions>, String> {
    match who.tagged() {
        None if who.atom() == Some("all") => Ok(vec![Conditions::new()]),
        Some(("user" | "username", [name])) => named(["user", "user_regex"], name),
        Some(("client" | "clientid", [name])) => named(["clientid", "clientid_regex"], name),
        Some(("ipaddr", [address])) => network(address),
        Some(("ipaddrs", [Term::List(all)])) => any_of(all.iter().map(network)),
        Some(("or", [Term::List(all)])) => any_of(all.iter().map(alternatives)),
        Some(("and", [Term::List(all)])) => {
            all.iter().try_fold(vec![Conditions::new()], |left, right| both(&left, &alternatives(right)?))
        }
        Some((kind @ ("client_attr" | "zone" | "listener" | "security_profile"), _)) => Err(format!("a condition on {kind} cannot be converted")),
        _ => Err("the clients are all, or a pair that begins with username, clientid, ipaddr, ipaddrs, 'and' or 'or'".to_owned()),
    }
}

fn only(key: &'static str, value: &str) -> Vec<Conditions> {
    vec![Conditions::from([(key, quoted(value).into())])]
}

fn named(
    [exact_key, regex_key]: [&'static str; 2],
    name: &Term,
) -> Result<Vec<Conditions>, String> {
    match (name, name.tagged()) {
        (Term::Text(name), _) => Ok(only(exact_key, name)),
        (_, Some(("re", [Term::Text(expression)]))) => {
            NamePattern::new(expression).map(|_| only(regex_key, expression))
        }
        _ => Err("a name is \"text\" or {re, \"expression\"}".to_owned()),
    }
}

fn network(address: &Term) -> Result<Vec<Conditions>, String> {
    match address {
        Term::Text(text) if text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok() => {
            Ok(only("ipaddr", text))
        }
        _ => Err("an address is written as \"10.0.0.1\" or \"10.0.0.0/8\"".to_owned()),
    }
}

fn check_count(count: usize) -> Result<(), String> {
    match count <= ALTERNATIVES_MAX {
        true => Ok(()),
        false => Err(format!(
            "the clients of a rule can have {ALTERNATIVES_MAX} alternatives"
        )),
    }
}

fn any_of(
    parts: impl Iterator<Item = Result<Vec<Conditions>, String>>,
) -> Result<Vec<Conditions>, String> {
    let mut all = Vec::new();
    for part in parts {
        all.extend(part?);
        check_count(all.len())?;
    }
    Ok(all)
}

fn both(left: &[Conditions], right: &[Conditions]) -> Result<Vec<Conditions>, String> {
    check_count(left.len() * right.len())?;
    let joined = |first: &Conditions, second: &Conditions| match first
        .keys()
        .find(|key| second.contains_key(*key))
    {
        Some(key) => Err(format!("'and' can have only one condition on {key}")),
        None => Ok(first.clone().into_iter().chain(second.clone()).collect()),
    };
    left.iter()
        .flat_map(|first| right.iter().map(move |second| joined(first, second)))
        .collect()
}
