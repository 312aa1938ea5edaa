//! The effect of an import, as sentences or JSON.

use super::{
    super::{policy, print_secret},
    Import,
    catalog::{Catalog, Object, Secret},
    check::{Checked, Targets},
    passwords::Passwords,
};
use crate::ctl::{
    Failure, Format,
    output::{count, json_line, list, name, note, print, printable},
    request::{Server, typed},
};
use serde_json::{Value, json};
use std::path::Path;

/// The effect of an import.
pub struct Summary<'a> {
    /// Each kind of object, with the number of new ones and of existing ones.
    counts: [(&'static str, usize, usize); 3],
    /// `kept` or `replaced`.
    existing: &'static str,
    linked: usize,
    generated: usize,
    pub file: Option<&'a Path>,
    policy: Option<Value>,
}

impl<'a> Summary<'a> {
    pub fn of(import: &'a Import, catalog: &Catalog, checked: &Checked) -> Self {
        let objects = |objects: &[Object], targets: &Targets| {
            let existing = objects
                .iter()
                .filter(|object| targets.present.contains(&object.name))
                .count();
            (targets.kind, objects.len() - existing, existing)
        };
        let (mut new, mut generated) = (0, 0);
        for user in catalog
            .users
            .iter()
            .filter(|user| !checked.existing.contains(&user.name))
        {
            new += 1;
            generated += usize::from(user.secret == Secret::Generated);
        }
        Summary {
            counts: [
                ("user", new, catalog.users.len() - new),
                objects(&catalog.groups, &checked.groups),
                objects(&catalog.roles, &checked.roles),
            ],
            existing: if import.replace { "replaced" } else { "kept" },
            linked: catalog.additions.len(),
            generated,
            file: import
                .passwords
                .as_deref()
                .filter(|path| generated > 0 && *path != Path::new("-")),
            policy: checked.policy.clone(),
        }
    }

    pub fn replaces(&self) -> bool {
        self.policy.is_some() || self.counts.iter().any(|(_, _, existing)| *existing > 0)
    }

    pub fn sentences(&self, verb: &str) -> Vec<String> {
        let counted = |numbers: [usize; 3]| {
            let kinds = self
                .counts
                .iter()
                .zip(numbers)
                .filter(|(_, number)| *number > 0);
            let texts: Vec<_> = kinds
                .map(|((kind, ..), number)| count(number as u64, kind, &format!("{kind}s")))
                .collect();
            (!texts.is_empty()).then(|| list(&texts))
        };
        let new = counted(self.counts.map(|(_, new, _)| new));
        let mut sentences = vec![format!(
            "{verb} {}.",
            new.as_deref().unwrap_or("nothing new")
        )];
        let existing = counted(self.counts.map(|(_, _, existing)| existing));
        sentences.extend(
            existing.map(|objects| {
                format!("Already in the cluster, and {}: {objects}.", self.existing)
            }),
        );
        if self.existing == "kept" && self.counts.iter().any(|(_, _, existing)| *existing > 0) {
            sentences.push("--replace makes them equal to the files.".to_owned());
        }
        if self.linked > 0 {
            sentences.push(format!(
                "The ACL file's rules go to {} of the cluster.",
                count(self.linked as u64, "user", "users")
            ));
        }
        if let Some(policy) = &self.policy {
            sentences.extend(policy.get("defaults").map(|defaults| {
                format!(
                    "New defaults: {}.",
                    policy::defaults(&typed(defaults).unwrap_or_default())
                )
            }));
            let group = policy["anonymous_group"].as_str();
            sentences.extend(group.map(|group| {
                format!(
                    "Clients without a user name get the rules of group {}.",
                    name(group)
                )
            }));
        }
        if self.generated > 0 {
            let place = self.file.map_or("on standard output".to_owned(), |path| {
                format!("in {}", path.display())
            });
            sentences.push(format!(
                "{} {place}.",
                count(
                    self.generated as u64,
                    "generated password",
                    "generated passwords"
                )
            ));
        }
        sentences
    }

    /// The text goes to standard error if standard output has the passwords.
    pub fn print(
        &self,
        server: &Server,
        import: &Import,
        passwords: &Passwords,
    ) -> Result<(), Failure> {
        if server.format() == Format::Json {
            let mut answer = json!({
                "dry_run": import.dry_run,
                "generated_passwords": self.generated,
                "policy": self.policy,
            });
            for (kind, new, existing) in self.counts {
                answer["created"][format!("{kind}s")] = new.into();
                answer[self.existing][format!("{kind}s")] = existing.into();
            }
            let line = json_line(&answer);
            return match passwords.has_printed() {
                true => print_secret(&line.replacen('{', "],", 1)),
                false => print(&line),
            };
        }
        for sentence in self.sentences(if import.dry_run {
            "Would import"
        } else {
            "Imported"
        }) {
            match passwords.has_printed() {
                true => note(&sentence),
                false => print(&(printable(&sentence) + "\n"))?,
            }
        }
        Ok(())
    }
}
