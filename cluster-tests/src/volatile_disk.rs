//! A disk whose power a test can cut: ext4 on a loop device.
//!
//! The cut is the ioctl with which the tests of Linux simulate a crash: the file system shuts down, and writes neither its
//! journal nor the page cache. The device itself has no cache, so it tears no write. Its image lies in memory, so that flushes
//! are fast whatever else the machine does.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::compiler::compile_c;
use crate::prerequisites::needed_program;
use crate::small_disk::SmallDisk;

/// Shuts down the file system of its argument. It refuses all but loop devices, to spare the machine's own disks.
const SHUT_DOWN: &str = r"
#include <fcntl.h>
#include <linux/major.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#define EXT4_IOC_SHUTDOWN _IOR('X', 125, uint32_t)
#define EXT4_GOING_FLAGS_NOLOGFLUSH 2
int main(int count, char **arguments) {
    int folder = open(arguments[1], O_RDONLY);
    struct stat status;
    if (fstat(folder, &status) != 0 || major(status.st_dev) != LOOP_MAJOR) return 2;
    uint32_t flags = EXT4_GOING_FLAGS_NOLOGFLUSH;
    return ioctl(folder, EXT4_IOC_SHUTDOWN, &flags) != 0;
}
";
/// The layout of a large disk. The defaults for a small one have other blocks, and can lack the time of a file's creation.
const LAYOUT: [&str; 6] = ["-b", "4096", "-I", "256", "-m", "0"];
const PROBE: &[u8] = b"written before the power cut";

/// A mounted disk; dropping it unmounts it.
pub struct VolatileDisk {
    // Declared before `_memory`, which holds its image.
    disk: SmallDisk,
    image: PathBuf,
    shut_down: PathBuf,
    _memory: SmallDisk,
}

impl VolatileDisk {
    /// Creates `folder`, and mounts a disk below it. Returns `None` and skips the test if a program is missing, or this user
    /// may not mount.
    ///
    /// # Panics
    /// When the file system cannot be made.
    #[must_use]
    pub fn mount(folder: &Path, bytes: u64) -> Option<Self> {
        let compiler = needed_program("cc")?;
        let mkfs = needed_program("mkfs.ext4")?;
        let memory = SmallDisk::mount(&folder.join("memory"), bytes)?;
        let image = memory.path().join("image");
        let file = File::create(&image).expect("a file");
        file.set_len(bytes).expect("an image");
        run(Command::new(mkfs).arg("-q").args(LAYOUT).arg(&image));
        let shut_down = folder.join("shut-down");
        compile_c(&compiler, SHUT_DOWN, &[], &shut_down);
        Some(Self {
            disk: SmallDisk::mount_image(&folder.join("disk"), &image)?,
            image,
            shut_down,
            _memory: memory,
        })
    }

    /// The mounted file system.
    #[must_use]
    pub fn mounted(&self) -> &SmallDisk {
        &self.disk
    }

    /// Drops all that has not reached the device, and mounts the disk again. Kill its users first.
    ///
    /// # Panics
    /// When a file is still open, or a write without a flush survives.
    pub fn cut_power(&self) {
        let mount_point = self.disk.path();
        let probe = mount_point.join("unflushed");
        // ext4 would write a truncated file back when it is closed.
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(&probe)
            .expect("a file");
        file.write_all(PROBE).expect("room for the probe");
        drop(file);

        run(Command::new(&self.shut_down).arg(mount_point));
        run(Command::new("umount").arg(mount_point));
        run(Command::new("mount")
            .args(["-o", "loop"])
            .args([&self.image, mount_point]));
        let survivor = std::fs::read(&probe).unwrap_or_default();
        assert_ne!(survivor, PROBE, "a power cut loses unflushed writes");
    }
}

fn run(command: &mut Command) {
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{command:?}: {output:?}");
}
