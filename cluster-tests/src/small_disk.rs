//! A disk that a test can fill: a tmpfs of a few MiB, or the file system of an image.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::statvfs;

use crate::prerequisites::leave_out;

/// A mounted disk; dropping it unmounts it.
pub struct SmallDisk {
    mount_point: PathBuf,
}

impl SmallDisk {
    /// Creates `mount_point` and mounts a disk there. Returns `None` and skips the test if this user may not mount.
    ///
    /// # Panics
    /// As [`leave_out`].
    #[must_use]
    pub fn mount(mount_point: &Path, bytes: u64) -> Option<Self> {
        let options = format!("size={bytes},mode=0700");
        Self::mount_with(mount_point, &["-t", "tmpfs", "-o", &options, "raftmq-test"])
    }

    /// Like [`SmallDisk::mount`], for the file system in the file `image`.
    pub(crate) fn mount_image(mount_point: &Path, image: &Path) -> Option<Self> {
        Self::mount_with(mount_point, &["-o", "loop", &image.display().to_string()])
    }

    fn mount_with(mount_point: &Path, arguments: &[&str]) -> Option<Self> {
        std::fs::create_dir_all(mount_point).expect("a folder to mount on");
        let mounted = Command::new("mount")
            .args(arguments)
            .arg(mount_point)
            .output()
            .expect("the program mount");
        if mounted.status.success() {
            return Some(Self {
                mount_point: mount_point.into(),
            });
        }
        print!("{}", String::from_utf8_lossy(&mounted.stderr));
        leave_out("this user may not mount a disk");
        None
    }

    /// The mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Fills the disk until at most `left` bytes are free.
    ///
    /// # Panics
    /// On an I/O error other than a full disk.
    pub fn fill(&self, left: u64) {
        let disk = statvfs(&self.mount_point).expect("a mounted disk");
        let free = disk.f_bavail * disk.f_frsize;
        let bytes = usize::try_from(free.saturating_sub(left)).expect("a small disk");
        let ballast = File::options()
            .create(true)
            .append(true)
            .open(self.ballast());
        let mut ballast = ballast.expect("a file");
        ballast.write_all(&vec![0; bytes]).expect("room for it");
    }

    /// Frees the space that `fill` took.
    ///
    /// # Panics
    /// When it was not filled.
    pub fn make_room(&self) {
        std::fs::remove_file(self.ballast()).expect("a disk that was filled");
    }

    fn ballast(&self) -> PathBuf {
        self.mount_point.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, so that a process left by a failed test cannot block it.
        let _ = Command::new("umount")
            .arg("-l")
            .arg(&self.mount_point)
            .status();
    }
}
