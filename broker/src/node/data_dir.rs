//! Creates the data directory and checks this process's access to it. The check changes nothing, so it is safe while
//! another process uses the directory.

use raftmq_mqtt::text::shell_word;
use raftmq_plugins::COMMANDS_FILE;
use raftmq_telemetry::platform::Platform;
use rustix::fs::{Access, access};
use std::{
    fmt,
    fs::DirBuilder,
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The entries that a node stores in the directory. Other files are ignored.
const OURS: [&str; 9] = [
    "acked",
    "acked-1",
    "identity",
    "lock",
    "log",
    COMMANDS_FILE,
    "raft",
    raftmq_legacy::JOURNAL_DIR,
    "snapshots",
];
/// The mode of a new data directory.
const MODE: u32 = 0o700;
/// Files that are written in place. The others are only read, or replaced as a whole.
const WRITTEN: [&str; 4] = ["acked", "acked-1", "lock", "db"];

/// The reason why this process cannot use the data directory.
#[derive(Debug)]
pub struct Unusable {
    data_dir: PathBuf,
    /// The file or directory that is the cause.
    path: PathBuf,
    error: io::Error,
}

impl std::error::Error for Unusable {}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (data_dir, reason) = (self.data_dir.display(), self.reason());
        write!(
            f,
            "the data directory {data_dir} (node.data_dir) cannot be used: {reason}"
        )
    }
}

impl Unusable {
    fn reason(&self) -> String {
        let (data_dir, path, error) = (self.data_dir.display(), self.path.display(), &self.error);
        let is_missing = !self.path.starts_with(&self.data_dir);
        match error.kind() {
            // The machine has neither the user's name nor this path.
            io::ErrorKind::PermissionDenied
                if matches!(
                    Platform::of_this_process(),
                    Platform::Container | Platform::Compose | Platform::Kubernetes
                ) =>
            {
                let uid = rustix::process::geteuid().as_raw();
                format!(
                    "the user with uid {uid} has no permission for {path}. As root on the machine that has the volume: \
                     chown -R {uid} FOLDER_OF_THE_VOLUME"
                )
            }
            io::ErrorKind::PermissionDenied => {
                let user = this_user();
                let remedy = match is_missing {
                    true => format!(
                        "install -d -o {user} -m 700 {data_dir}",
                        user = shell_word(&user),
                        data_dir = shell_word(&data_dir)
                    ),
                    false => format!(
                        "chown -R {user} {data_dir}",
                        user = shell_word(&user),
                        data_dir = shell_word(&data_dir)
                    ),
                };
                format!(
                    "the user {user} has no permission for {path}. As root: {remedy}. Or choose another directory"
                )
            }
            io::ErrorKind::NotADirectory => {
                format!("{path} is a file, not a directory. Choose another path")
            }
            io::ErrorKind::ReadOnlyFilesystem => {
                format!(
                    "{path} is on a read-only file system. Mount it for writing, or choose another directory"
                )
            }
            io::ErrorKind::StorageFull => {
                format!("the disk of {path} is full. Make room, or choose another directory")
            }
            _ => format!("{path}: {error}"),
        }
    }
}

/// The name of the user that runs this process, or its number if it has none.
fn this_user() -> String {
    let uid = rustix::process::geteuid().as_raw().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    // name:password:uid:...
    let name = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == uid).then(|| name.to_owned())
    });
    name.unwrap_or(uid)
}

/// Creates the data directory if it is missing. Only the owner can read it, because it holds messages. An existing
/// directory keeps its mode.
///
/// # Errors
/// The directory cannot be created.
pub(super) fn create(data_dir: &Path) -> Result<(), Unusable> {
    let made = data_dir.parent().map_or(Ok(()), std::fs::create_dir_all);
    let made = made.and_then(|()| DirBuilder::new().mode(MODE).create(data_dir));
    match made {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(Unusable {
            data_dir: data_dir.to_owned(),
            path: data_dir.to_owned(),
            error,
        }),
        _ => Ok(()),
    }
}

/// Warns if the directory is on tmpfs or ramfs, where a flush stores nothing.
pub(super) fn warn_if_in_memory(data_dir: &Path) {
    if is_in_memory(data_dir) {
        tracing::warn!(
            data_dir = ?data_dir,
            "the data directory is in memory (tmpfs): this node loses its data when its machine or container restarts. Set node.data_dir to a directory on a disk"
        );
    }
}

fn is_in_memory(path: &Path) -> bool {
    /// `TMPFS_MAGIC` and `RAMFS_MAGIC` of statfs(2). They have 32 bits, although the field's type differs by platform.
    const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];
    rustix::fs::statfs(path).is_ok_and(|disk| IN_MEMORY.contains(&(disk.f_type as u32)))
}

/// Checks that this process can access the directory and the node's files in it.
///
/// # Errors
/// The first file or directory that is not accessible.
pub(super) fn check(data_dir: &Path) -> Result<(), Unusable> {
    let refused = |(path, error)| Unusable {
        data_dir: data_dir.to_owned(),
        path,
        error,
    };
    let found = data_dir.ancestors().find(|folder| exists(folder));
    let found = match found {
        Some(found) if !found.as_os_str().is_empty() => found,
        _ => Path::new("."),
    };
    folder(found).map_err(refused)?;
    if found != data_dir {
        return Ok(());
    }
    let ours = OURS.iter().map(|name| data_dir.join(name));
    ours.filter(|path| exists(path))
        .try_for_each(|path| everything(&path))
        .map_err(refused)
}

fn exists(path: &Path) -> bool {
    !matches!(path.metadata(), Err(error) if error.kind() == io::ErrorKind::NotFound)
}

type Refused = (PathBuf, io::Error);

fn everything(path: &Path) -> Result<(), Refused> {
    let told = |error: io::Error| (path.to_owned(), error);
    if !path.metadata().map_err(told)?.is_dir() {
        let is_written = WRITTEN.iter().any(|name| path.ends_with(name));
        let wanted = match is_written {
            true => Access::READ_OK | Access::WRITE_OK,
            false => Access::READ_OK,
        };
        return access(path, wanted).map_err(|error| told(error.into()));
    }
    folder(path)?;
    for entry in path.read_dir().map_err(told)? {
        match everything(&entry.map_err(told)?.path()) {
            // A running node has removed the file meanwhile.
            Err((_, error)) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    Ok(())
}

/// Checks that `path` is a directory with read, write and search permission.
fn folder(path: &Path) -> Result<(), Refused> {
    let told = |error: io::Error| (path.to_owned(), error);
    if !path.metadata().map_err(told)?.is_dir() {
        return Err(told(io::ErrorKind::NotADirectory.into()));
    }
    let wanted = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
    access(path, wanted).map_err(|error| told(error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_directory_may_be_missing_and_must_not_be_a_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("file");
        std::fs::write(&file, "").expect("a file");
        for good in [folder.path().join("a/b"), folder.path().to_owned()] {
            assert!(check(&good).is_ok(), "{good:?}");
        }
        assert!(!folder.path().join("a").exists());
        for wrong in [&file, &file.join("a")] {
            let error = check(wrong).expect_err("a file");
            assert!(error.to_string().contains("is a file"), "{error}");
        }
    }

    /// Uses a link to itself, because no file mode denies access to root.
    #[test]
    fn an_inaccessible_file_of_the_raft_log_is_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let raft = folder.path().join("raft");
        std::fs::create_dir(&raft).expect("a folder");
        assert!(check(folder.path()).is_ok());
        let segment = raft.join("0000000001.seg");
        std::os::unix::fs::symlink(&segment, &segment).expect("a link");
        let refused = check(folder.path()).expect_err("an inaccessible file");
        assert_eq!(refused.path, segment);
    }

    #[test]
    fn only_the_owner_can_read_a_new_directory() {
        let folder = tempfile::tempdir().expect("a folder");
        let data_dir = folder.path().join("a/b");
        let mode = |path: &Path| path.metadata().expect("there").permissions().mode() & 0o777;
        create(&data_dir).expect("made");
        assert_eq!(mode(&data_dir), MODE);
        assert_ne!(mode(&folder.path().join("a")), MODE);
        let open = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(&data_dir, open).expect("changed");
        create(&data_dir).expect("it exists");
        assert_eq!(mode(&data_dir), 0o755);
    }

    #[test]
    fn a_refusal_names_setting_user_and_remedy() {
        let refusal = |path: &str, kind: io::ErrorKind| {
            let (data_dir, path) = ("/data/mq".into(), path.into());
            let error = kind.into();
            Unusable {
                data_dir,
                path,
                error,
            }
            .to_string()
        };
        let user = this_user();
        let own = refusal("/data/mq/log", io::ErrorKind::PermissionDenied);
        assert!(own.contains("(node.data_dir)"), "{own}");
        assert!(own.contains(&format!("chown -R {user} /data/mq")), "{own}");
        let parent = refusal("/data", io::ErrorKind::PermissionDenied);
        assert!(
            parent.contains(&format!("install -d -o {user} -m 700 /data/mq")),
            "{parent}"
        );
        let full = refusal("/data/mq", io::ErrorKind::StorageFull);
        assert!(full.contains("Make room"), "{full}");
    }

    #[test]
    fn another_file_system_without_a_disk_is_not_taken_for_tmpfs() {
        assert!(!is_in_memory(Path::new("/proc")));
    }
}
