//! A control group that limits the memory of one node, as a container does. Beyond the cap the kernel kills the node.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::prerequisites::leave_out;

const MOUNT: &str = "/sys/fs/cgroup";

/// A control group; dropping it removes it. Its processes must have ended by then.
pub struct MemoryCap {
    group: PathBuf,
}

impl MemoryCap {
    /// Creates a group without swap. Returns `None` and skips the test if this user may not.
    ///
    /// # Panics
    /// As [`leave_out`].
    #[must_use]
    pub fn new(bytes: u64) -> Option<Self> {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let name = format!("raftmq-test-{}-{number}", std::process::id());
        let cap = parent().and_then(|parent| Self::create(parent.join(name), bytes));
        if cap.is_none() {
            leave_out("this user may not create a control group for memory");
        }
        cap
    }

    fn create(group: PathBuf, bytes: u64) -> Option<Self> {
        std::fs::create_dir(&group).ok()?;
        let cap = Self { group };
        let write =
            |file: &str, value: u64| std::fs::write(cap.group.join(file), value.to_string());
        let (limit, no_swap) = match cap.group.join("memory.max").exists() {
            true => ("memory.max", "memory.swap.max"),
            false => ("memory.limit_in_bytes", "memory.swappiness"),
        };
        write(limit, bytes).ok()?;
        // A kernel without swap has no such file.
        let _ = write(no_swap, 0);
        Some(cap)
    }

    /// The words before a command that make it run in the group.
    pub(crate) fn launcher(&self) -> Vec<String> {
        let processes = self.group.join("cgroup.procs").display().to_string();
        let script = r#"echo $$ > "$0" && exec "$@""#;
        vec!["sh".into(), "-c".into(), script.into(), processes]
    }
}

impl Drop for MemoryCap {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir(&self.group);
    }
}

/// The test's own group with version 1. With version 2, a group that has processes cannot have limited children, so
/// this is its nearest ancestor that can.
fn parent() -> Option<PathBuf> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    let path_of = |controllers: &str| {
        let mut lines = groups.lines().filter_map(|line| line.split_once(':'));
        let path =
            lines.find_map(|(_, rest)| rest.strip_prefix(controllers)?.strip_prefix(":/"))?;
        Some(Path::new(MOUNT).join(controllers).join(path))
    };
    if let Some(own) = path_of("memory") {
        // A container sees its own group as the root.
        return own.ancestors().find(|it| it.exists()).map(PathBuf::from);
    }
    let limits_children = |group: &&Path| {
        let controllers = std::fs::read_to_string(group.join("cgroup.subtree_control"));
        controllers.is_ok_and(|text| text.contains("memory"))
    };
    let own = path_of("")?;
    own.ancestors().find(limits_children).map(PathBuf::from)
}
