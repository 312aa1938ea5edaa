//! The users that `raftmq verify` adds for the time of a run. They do not make other clients log in.

use super::Accounts;

const PREFIX: &str = "raftmq-verify-";
/// The length of a run's identifier, in hexadecimal digits.
const RUN_DIGITS: usize = 8;

/// The name of a temporary user, and of its role.
pub fn temporary_name(run: u32, number: usize) -> String {
    format!("{PREFIX}{run:0RUN_DIGITS$x}-{number}")
}

/// Whether [`temporary_name`] makes such a name.
pub fn is_temporary_name(name: &str) -> bool {
    let parts = name
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(run, number)| {
        run.len() == RUN_DIGITS
            && u32::from_str_radix(run, 16).is_ok()
            && number.parse::<usize>().is_ok()
    })
}

impl Accounts {
    /// Whether any user is not temporary. The search ends at the first one.
    pub fn has_lasting_user(&self) -> bool {
        let mut users = self.0.users.iter();
        users.any(|user| !is_temporary_name(user.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_a_run_are_temporary() {
        assert!(is_temporary_name(&temporary_name(0xab, 12)));
        for name in ["ann", "raftmq-verify-", "raftmq-verify-operator-1"] {
            assert!(!is_temporary_name(name), "{name}");
        }
    }
}
