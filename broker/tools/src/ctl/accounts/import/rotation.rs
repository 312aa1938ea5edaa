//! `user passwd`: new passwords for one user or for many. A list is read and sent like an import.

use super::{
    super::{given, logins, print_secret, users},
    Import,
    batches::{self, Mode, Piece},
    catalog::{Catalog, Secret, User},
    passwords::Passwords,
    progress::Progress,
    upload::refuse_errors,
};
use crate::ctl::{
    Failure, Format,
    output::{count, json_line, note, print},
    request::Server,
    text_file,
};
use clap::{ArgGroup, Args};
use raftmq_config::measures;
use raftmq_plugin_api::secret;
use serde_json::json;
use std::path::{Path, PathBuf};

/// New passwords.
#[derive(Debug, PartialEq, Args)]
#[command(group = ArgGroup::new("users").args(["names", "from"]).required(true))]
pub struct Passwd {
    /// User names
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// A CSV file of names, as for 'accounts import'. A column 'password' has chosen passwords. - is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "password_stdin")]
    from: Option<PathBuf>,
    /// With --from: the heading of the column with the user names
    #[arg(long, value_name = "HEADING", conflicts_with = "names")]
    name_column: Option<String>,
    /// With --from: leave out the column with this heading; can be repeated
    #[arg(long, value_name = "HEADING", conflicts_with = "names")]
    ignore_column: Vec<String>,
    /// With --from: the columns of a file without a header, such as name,,password
    #[arg(long, value_name = "LIST", value_delimiter = ',', conflicts_with_all = ["names", "name_column"])]
    columns: Vec<String>,
    /// Keep the old password valid for this long, such as 7d. No client is disconnected until then
    #[arg(long, value_name = "TIME", value_parser = kept_seconds)]
    keep_old: Option<u64>,
    /// A new CSV file for the generated passwords, which only its owner can read [default: standard output]
    #[arg(long, value_name = "FILE", conflicts_with = "password_stdin")]
    passwords: Option<PathBuf>,
    #[command(flatten)]
    password: users::Password,
}

/// Parses the time for an old password. It has no word for "for ever".
pub fn kept_seconds(text: &str) -> Result<u64, String> {
    match text.trim() {
        "0" => Ok(0),
        text => measures::duration(text).map(|time| time.as_millis().div_ceil(1_000) as u64),
    }
}

impl Passwd {
    pub async fn run(&self, server: &Server) -> Result<(), Failure> {
        let password = self.password.chosen()?;
        if password.is_none() && (self.names.len() != 1 || self.passwords.is_some()) {
            return self.change_list(server).await;
        }
        let body = given(json!({
            "generate_password": password.is_none().then_some(true),
            "password": password,
            "keep_old_password_seconds": self.keep_old,
        }));
        users::patch(server, &self.names, &body, "Changed the password of").await?;
        if let [user] = &self.names[..] {
            logins::note_sessions(server, user).await;
        }
        Ok(())
    }

    fn catalog(&self) -> Catalog {
        let Some(file) = &self.from else {
            let mut catalog = Catalog::default();
            for name in &self.names {
                let (origin, name) = (catalog.findings.add_file(name.clone()), name.clone());
                let secret = Secret::Generated;
                catalog.users.push(User {
                    origin,
                    name,
                    secret,
                    ..User::default()
                });
            }
            catalog.drop_repetitions();
            return catalog;
        };
        let files = [(file.display().to_string(), text_file::bytes(file))];
        let import = Import {
            name_column: self.name_column.clone(),
            ignore_column: self.ignore_column.clone(),
            columns: self.columns.clone(),
            ..Import::default()
        };
        let mut catalog = import.catalog(files.into_iter());
        catalog.users.retain(|user| user.secret != Secret::None);
        catalog
    }

    fn piece(&self, user: &User, hash: &str) -> Piece {
        let fields = json!({"name": user.name, "password_hash": hash, "keep_old_password_seconds": self.keep_old});
        Piece::new(user.origin, &given(fields))
    }

    async fn change_list(&self, server: &Server) -> Result<(), Failure> {
        let mut catalog = self.catalog();
        let sample = secret::hash(&secret::generate());
        let pieces = Vec::from_iter(catalog.users.iter().map(|user| self.piece(user, &sample)));
        for (origin, why) in batches::send(server, "users", &pieces, Mode::CheckAmend)
            .await?
            .refused
        {
            catalog.findings.error(origin, why);
        }
        refuse_errors(&catalog, "no password was changed")?;
        let users = Vec::from_iter(&catalog.users);
        // The list is probably the file of the last rotation, so the users would keep their passwords.
        if self.passwords.is_some() && users.iter().all(|it| it.secret != Secret::Generated) {
            return Err(Failure::refused(
                "the list has a password for each user, so none would be generated. Give a list of names, or leave \
                 out --passwords to set those of the list",
            ));
        }
        let file = self
            .passwords
            .as_deref()
            .filter(|path| *path != Path::new("-"));
        let mut passwords = match file {
            // Its passwords would be used again, and may be the ones that have leaked.
            Some(path) if path.metadata().is_ok_and(|it| it.len() > 0) => {
                return Err(Failure::refused(&format!(
                    "{} exists: name a new file",
                    path.display()
                )));
            }
            Some(path) => Passwords::open(path, users.iter().all(|user| user.name.is_ascii()))?,
            None => Passwords::printed(server.format()),
        };
        let changed = self.send(server, &users, &mut passwords).await;
        let answer = json_line(&json!({"changed": changed.is_ok().then_some(users.len())}));
        match (server.format(), passwords.has_printed()) {
            (Format::Json, true) => print_secret(&answer.replacen('{', "],", 1))?,
            (Format::Json, false) => print(&answer)?,
            (Format::Text, _) => {}
        }
        changed.map_err(|why| {
            Failure::Refused(format!(
                "{why}\nOnly some passwords were changed. Run the command again, with a new file."
            ))
        })?;
        let users = count(users.len() as u64, "user", "users");
        note(&match self.keep_old {
            Some(1..) => format!(
                "changed the passwords of {users}. 'raftmq ctl user list --old-password' shows who needs the old one"
            ),
            _ => format!("changed the passwords of {users}"),
        });
        Ok(())
    }

    async fn send(
        &self,
        server: &Server,
        users: &[&User],
        passwords: &mut Passwords,
    ) -> Result<(), Failure> {
        let mut progress = Progress::new("changed", users.len());
        for step in batches::steps(users, Mode::Amend) {
            let hashes = batches::hashes(step, passwords, |_| true)?;
            let pieces = step
                .iter()
                .zip(&hashes)
                .filter_map(|(user, hash)| Some(self.piece(user, hash.as_ref()?)));
            batches::send(server, "users", &Vec::from_iter(pieces), Mode::Amend).await?;
            progress.advance(step.len());
        }
        Ok(())
    }
}
