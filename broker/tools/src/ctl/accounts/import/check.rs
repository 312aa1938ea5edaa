//! Checks a catalog against the cluster, with dry runs that change nothing.

use super::{
    super::policy,
    Import,
    batches::{self, Mode, Outcome, Piece},
    catalog::{Catalog, Findings, Link, Object, Origin, Secret},
    progress::Progress,
};
use crate::ctl::{
    Extent, Failure,
    output::name,
    request::{Server, all_typed, typed},
};
use raftmq_api_types::{Defaults, GroupRow, Policy, RoleRow};
use raftmq_plugin_api::secret;
use serde_json::Value;
use std::{borrow::Cow, collections::HashSet};

/// The memory of a link to a role or group that a check has to leave out.
const LINK_BYTES: u64 = 8;

/// The roles or the groups of the cluster, and those of the import.
pub struct Targets {
    pub kind: &'static str,
    pub present: HashSet<String>,
    imported: HashSet<String>,
    /// Those whose rules have `%u`.
    pub with_user_name: HashSet<String>,
}

impl Targets {
    /// `options` are the values of `--role` or `--group`. Groups need the `roles`.
    async fn fetch(
        server: &Server,
        kind: &'static str,
        imported: &[Object],
        options: &[String],
        roles: Option<&Targets>,
    ) -> Result<Targets, Failure> {
        let rows = server
            .rows(&format!("/accounts/{kind}s"), &Vec::new(), Extent::All)
            .await?;
        let has_it = |role: &str| roles.is_some_and(|it| it.with_user_name.contains(role));
        // A role has no roles, and a group has no rules.
        let rows = Vec::from_iter(
            all_typed::<RoleRow>(&rows)?
                .into_iter()
                .zip(all_typed::<GroupRow>(&rows)?),
        );
        let of_cluster = rows.iter().filter(|(role, group)| {
            role.rules.iter().any(|it| it.topic.contains("%u"))
                || group.roles.iter().any(|it| has_it(&it.name))
        });
        let of_files = imported.iter().filter(|object| {
            object.fields["rules"].to_string().contains("%u")
                || object.roles.iter().any(|it| has_it(&it.name))
        });
        let of_cluster = of_cluster.map(|(role, _)| role.name.clone());
        let targets = Targets {
            kind,
            with_user_name: of_cluster
                .chain(of_files.map(|it| it.name.clone()))
                .collect(),
            present: rows.iter().map(|(role, _)| role.name.clone()).collect(),
            imported: imported.iter().map(|object| object.name.clone()).collect(),
        };
        match options
            .iter()
            .find_map(|text| targets.lack(&Link::of_option(text)))
        {
            Some(why) => Err(Failure::refused(&format!("--{kind}: {why}"))),
            None => Ok(targets),
        }
    }

    fn lack(&self, link: &Link) -> Option<String> {
        let is_known = self.present.contains(&link.name) || self.imported.contains(&link.name);
        (!is_known).then(|| {
            format!(
                "there is no {0} {1}. Add it with 'raftmq ctl {0} add'",
                self.kind,
                name(&link.name)
            )
        })
    }

    /// The links that the cluster can follow before the import. Reports those that lead nowhere.
    fn usable<'a>(
        &self,
        links: &'a [Link],
        origin: Origin,
        findings: &mut Findings,
    ) -> Cow<'a, [Link]> {
        let is_present = |link: &Link| self.present.contains(&link.name);
        if links.iter().all(is_present) {
            return Cow::Borrowed(links);
        }
        for why in links.iter().filter_map(|link| self.lack(link)) {
            findings.error(origin, why);
        }
        links
            .iter()
            .filter(|link| is_present(link))
            .cloned()
            .collect()
    }
}

/// The result of the check.
pub struct Checked {
    pub roles: Targets,
    pub groups: Targets,
    /// The users of the catalog that the cluster has.
    pub existing: HashSet<String>,
    /// The body of the PATCH, if the policy changes.
    pub policy: Option<Value>,
    pub bytes: u64,
    pub free_bytes: Option<u64>,
}

impl Checked {
    fn add(&mut self, outcome: Outcome, findings: &mut Findings) -> Vec<String> {
        for (origin, why) in outcome.refused {
            findings.error(origin, why);
        }
        self.bytes += outcome.bytes;
        self.free_bytes = outcome.free_bytes.or(self.free_bytes);
        outcome.existing
    }
}

pub async fn check(
    server: &Server,
    import: &Import,
    catalog: &mut Catalog,
) -> Result<Checked, Failure> {
    let policy = policy_change(&typed(&server.get(policy::POLICY).await?)?, import, catalog);
    let roles = Targets::fetch(server, "role", &catalog.roles, &import.role, None).await?;
    let mut checked = Checked {
        groups: Targets::fetch(
            server,
            "group",
            &catalog.groups,
            &import.group,
            Some(&roles),
        )
        .await?,
        roles,
        existing: HashSet::new(),
        policy,
        bytes: 0,
        free_bytes: None,
    };
    let findings = &mut catalog.findings;
    for (list, objects) in [("roles", &catalog.roles), ("groups", &catalog.groups)] {
        let piece = |object: &Object| {
            Piece::of_object(
                object,
                &checked.roles.usable(&object.roles, object.origin, findings),
            )
        };
        let pieces: Vec<_> = objects.iter().map(piece).collect();
        checked.add(
            batches::send(server, list, &pieces, Mode::Check).await?,
            findings,
        );
    }
    // Hashes of the right length stand in for those that are made later.
    let has_plain = catalog
        .users
        .iter()
        .any(|user| matches!(user.secret, Secret::Plain(_)));
    let (fast, slow) = (
        secret::hash(""),
        batches::hash_all(if has_plain { &["sample"] } else { &[] })?.concat(),
    );
    let users: Vec<_> = catalog.users.iter().chain(&catalog.additions).collect();
    let mut progress = Progress::new("checked", users.len());
    for step in batches::steps(&users, Mode::Check) {
        let mut pieces = Vec::with_capacity(step.len());
        for user in step {
            let hash = match &user.secret {
                Secret::None => "",
                Secret::Generated => fast.as_str(),
                Secret::Plain(_) => slow.as_str(),
                Secret::Hash(hash) => hash.as_str(),
            };
            let roles = checked.roles.usable(&user.roles, user.origin, findings);
            let groups = checked.groups.usable(&user.groups, user.origin, findings);
            checked.bytes += LINK_BYTES
                * (user.roles.len() + user.groups.len() - roles.len() - groups.len()) as u64;
            pieces.push(Piece::of_user(user, Some(hash), &roles, &groups)?);
        }
        let existing = checked.add(
            batches::send(server, "users", &pieces, Mode::Check).await?,
            findings,
        );
        checked.existing.extend(existing);
        progress.advance(step.len());
    }
    for user in catalog
        .additions
        .extract_if(.., |user| !checked.existing.contains(&user.name))
    {
        let why = "is neither in the cluster nor in another file, so it is left out. \
                   Add the password file, or --certificate";
        findings.warning(user.origin, format!("user {} {why}", name(&user.name)));
    }
    Ok(checked)
}

/// The policy also holds for the users that exist, so an import changes it only if they lose nothing, or if asked to.
fn policy_change(present: &Policy, import: &Import, catalog: &mut Catalog) -> Option<Value> {
    let mut change = serde_json::Map::new();
    let remedy = "Make them equal with 'raftmq ctl accounts set', or give --replace";
    if let Some((origin, defaults)) = catalog
        .defaults
        .as_ref()
        .filter(|(_, own)| typed(own).is_ok_and(|own: Defaults| own != present.defaults))
    {
        if present.counts.users != 0 && !import.replace {
            let (own, other) = (
                policy::defaults(&typed(defaults).unwrap_or_default()),
                policy::defaults(&present.defaults),
            );
            catalog.findings.error(
                *origin,
                format!("the defaults ({own}) differ from the cluster's ({other}). {remedy}"),
            );
        }
        change.insert("defaults".to_owned(), defaults.clone());
    }
    let other = present.anonymous_group.clone().unwrap_or_default();
    if let Some((origin, group)) = catalog
        .anonymous_group
        .as_ref()
        .filter(|(_, own)| *own != other)
    {
        if !other.is_empty() && !import.replace {
            let (own, other) = (name(group), name(&other));
            catalog.findings.error(
                *origin,
                format!(
                    "the anonymous group is {own}, but the cluster's is {other}. Give --replace"
                ),
            );
        }
        // In mosquitto, the group only restricts the clients that a setting has admitted.
        if other.is_empty() && present.anonymous_group_admits == Some(true) {
            let warning = format!(
                "clients without a user name stay refused. To admit them with the rules of this file, run: \
                 raftmq ctl accounts set --anonymous-group {}",
                raftmq_mqtt::text::shell_word(group)
            );
            catalog.findings.warning(*origin, warning);
        } else {
            change.insert("anonymous_group".to_owned(), group.as_str().into());
        }
    }
    (!change.is_empty()).then_some(Value::Object(change))
}
