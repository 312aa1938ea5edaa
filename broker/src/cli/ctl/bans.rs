//! The command line of `raftmq ctl ban` and `unban`.

use std::time::Duration;

use clap::{Args, ValueEnum};

use super::ConsentArgs;
use raftmq_tools::ctl::{Ban, Banned, Command};

/// The author that listings show for bans made with this command.
const BY: &str = "raftmq ctl";

/// The kind of a target. The API's own names are taken, too.
#[derive(Clone, Copy, ValueEnum)]
enum As {
    #[value(alias = "client")]
    Clientid,
    #[value(alias = "user")]
    Username,
    #[value(aliases = ["peerhost", "peerhost_net"])]
    Ip,
}

#[derive(Args)]
pub(super) struct BannedArgs {
    /// Kind of the target
    #[arg(value_name = "KIND")]
    named_as: As,
    /// Client identifier, user name, IP address, or network such as 10.0.0.0/8
    #[arg(value_name = "TARGET")]
    who: String,
}

impl BannedArgs {
    fn banned(self) -> Banned {
        let named_as = match self.named_as {
            As::Clientid => "clientid",
            As::Username => "username",
            As::Ip if self.who.contains('/') => "peerhost_net",
            As::Ip => "peerhost",
        };
        Banned {
            named_as,
            who: self.who,
        }
    }

    pub(super) fn command(self) -> Command {
        Command::Unban(self.banned())
    }
}

#[derive(Args)]
pub(super) struct BanArgs {
    #[command(flatten)]
    banned: BannedArgs,
    /// Length of the ban, such as 10m, 2h or 7d [default: for good]
    #[arg(long = "for", value_name = "TIME", value_parser = time)]
    time: Option<Duration>,
    /// Reason, shown in the list of bans
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    consent: ConsentArgs,
}

/// Maximum length of a temporary ban.
const SECONDS_MAX: u64 = 100 * 366 * 86_400;

pub(super) fn time(text: &str) -> Result<Duration, String> {
    let time = raftmq_config::measures::duration(text)?;
    match (1..=SECONDS_MAX).contains(&time.as_secs()) {
        true => Ok(Duration::from_secs(time.as_secs())),
        false => Err("the time must be between 1 second and 100 years".to_owned()),
    }
}

impl BanArgs {
    pub(super) fn command(self) -> Command {
        let ban = Ban {
            banned: self.banned.banned(),
            time: self.time,
            reason: self.reason,
            by: BY.to_owned(),
        };
        Command::Ban(ban, self.consent.consent())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Job, parse};
    use raftmq_tools::ctl::Consent;
    use std::ffi::OsString;

    fn command(arguments: &str) -> Option<Command> {
        let words = ["raftmq", "ctl"]
            .into_iter()
            .chain(arguments.split_whitespace());
        match parse(words.map(OsString::from), Vec::new()).ok()? {
            Job::Control(plan) => Some(plan.command),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn bans_name_clients_users_addresses_and_networks() {
        for (arguments, named_as, who) in [
            ("unban clientid c", "clientid", "c"),
            ("unban username u", "username", "u"),
            ("unban ip 10.0.0.1", "peerhost", "10.0.0.1"),
            ("unban ip 10.0.0.0/8", "peerhost_net", "10.0.0.0/8"),
            (
                "unban peerhost_net 10.0.0.0/8",
                "peerhost_net",
                "10.0.0.0/8",
            ),
        ] {
            let who = who.to_owned();
            let expected = Command::Unban(Banned { named_as, who });
            assert_eq!(command(arguments), Some(expected));
        }
        let ban = command("ban clientid c --for 10m --reason floods");
        let expected = Ban {
            banned: Banned {
                named_as: "clientid",
                who: "c".into(),
            },
            time: Some(Duration::from_secs(600)),
            reason: Some("floods".into()),
            by: BY.into(),
        };
        assert_eq!(ban, Some(Command::Ban(expected, Consent::Asked)));
        assert!(matches!(command("bans --all"), Some(Command::Bans(..))));
        for wrong in [
            "ban c",
            "ban topic c",
            "ban clientid c --for soon",
            "ban clientid c --for 99999999d",
        ] {
            assert_eq!(command(wrong), None, "{wrong}");
        }
    }
}
