//! `raftmq man DIR`: writes a manual page for each command, from the descriptions that `--help` shows.

use std::io;
use std::path::PathBuf;

use clap::{Args, CommandFactory};

use super::CommandLine;

/// The place for the manual pages.
#[derive(Args, Debug)]
#[command(after_help = "Install them for all users:\n  raftmq man /usr/local/share/man/man1")]
pub struct Manual {
    /// Directory for the pages. A missing directory is created
    dir: PathBuf,
}

impl Manual {
    /// Writes all pages, and replaces files of the same names.
    ///
    /// # Errors
    /// The directory or a page cannot be written.
    pub fn write(&self) -> io::Result<()> {
        std::fs::create_dir_all(&self.dir)
            .and_then(|()| clap_mangen::generate_to(CommandLine::command(), &self.dir))
            .map_err(|error| {
                let message = format!("cannot write to {}: {error}", self.dir.display());
                io::Error::new(error.kind(), message)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page_with_its_visible_options() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = folder.path().join("man/man1");
        Manual { dir: dir.clone() }.write().expect("written");
        let page = |name: &str| {
            let text = std::fs::read_to_string(dir.join(format!("{name}.1")));
            text.expect(name).replace("\\-", "-")
        };
        for command in CommandLine::command().get_subcommands() {
            let name = format!("raftmq-{}", command.get_name());
            assert!(page("raftmq").contains(&format!("{name}(1)")), "{name}");
            assert!(page(&name).contains(".SH SYNOPSIS"), "{name}");
        }
        assert!(page("raftmq-ctl-drain").contains("--dry-run"));
        assert!(page("raftmq-ctl-role-add").contains("--allow-publish"));
        assert!(page("raftmq-ctl-connector-add").contains("tls_ca_file"));
        assert!(page("raftmq-run").contains("--peers"));
        assert!(!page("raftmq-run").contains("exit-with-parent"));
    }

    #[test]
    fn a_failure_names_the_directory() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let dir = file.path().join("man1");
        let error = Manual { dir }.write().expect_err("a file is in the way");
        assert!(error.to_string().contains("/man1: "), "{error}");
    }
}
