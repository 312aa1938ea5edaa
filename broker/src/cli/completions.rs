//! `raftmq completions SHELL`: prints the completion script for a shell.

use clap::{Args, CommandFactory, ValueEnum};
use clap_complete::Shell as Generator;

use super::{CommandLine, Job};

/// Shells with completions.
#[derive(Clone, Copy, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

#[derive(Args)]
#[command(after_help = "Install them for all users:\n  \
    bash  raftmq completions bash > /usr/share/bash-completion/completions/raftmq\n  \
    zsh   raftmq completions zsh > /usr/local/share/zsh/site-functions/_raftmq\n  \
    fish  raftmq completions fish > /etc/fish/completions/raftmq.fish")]
pub(super) struct CompletionsArgs {
    /// Shell
    shell: Shell,
}

impl CompletionsArgs {
    pub(super) fn job(&self) -> Job {
        let generator = match self.shell {
            Shell::Bash => Generator::Bash,
            Shell::Zsh => Generator::Zsh,
            Shell::Fish => Generator::Fish,
        };
        let mut text = Vec::new();
        clap_complete::generate(generator, &mut CommandLine::command(), "raftmq", &mut text);
        Job::Print(String::from_utf8_lossy(&text).into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Job, parse};
    use std::ffi::OsString;

    #[test]
    fn each_shell_has_completions_of_commands_and_their_options() {
        for shell in ["bash", "zsh", "fish"] {
            let words = ["raftmq", "completions", shell].map(OsString::from);
            let Ok(Job::Print(text)) = parse(words, Vec::new()) else {
                panic!("{shell}");
            };
            for word in [
                "doctor",
                "min-queue",
                "print-default",
                "unrequire",
                "seek",
                "rewind",
            ] {
                assert!(text.contains(word), "{shell}: {word}");
            }
            // For fish, clap_complete leaves out the options of a third level, such as those of `ctl stream add`.
            assert!(shell == "fish" || text.contains("when-full"), "{shell}");
        }
    }
}
