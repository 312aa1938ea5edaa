//! Durability and free space. All other operations on files need no seam, because they promise nothing.

use crate::{SIMULATION, os};
use rustix::fs::OFlags;
use std::{fs::File, io, ops::Range, os::unix::fs::MetadataExt, path::Path};

/// Makes a file durable with its metadata, or the entries of a directory.
///
/// # Errors
/// The disk fails.
pub fn sync_all(file: &File) -> io::Result<()> {
    match SIMULATION.get() {
        None => file.sync_all(),
        Some(simulation) => simulation.flush(file, None),
    }
}

/// Makes the content of a file durable.
///
/// # Errors
/// The disk fails.
pub fn sync_data(file: &File) -> io::Result<()> {
    match SIMULATION.get() {
        None => file.sync_data(),
        Some(simulation) => simulation.flush(file, None),
    }
}

/// `O_DSYNC`. On Linux, the `OFlags::DSYNC` of rustix has the bits of `O_SYNC`. With those, each write also commits the
/// file's time to the journal of the file system, which on ext4 takes three more blocks and a second flush.
pub const DATA_SYNC: OFlags = OFlags::from_bits_retain(libc::O_DSYNC.cast_unsigned());

/// The flags of a file whose writes are durable at once. Call [`written_through`] after each write.
pub fn write_through_flags() -> OFlags {
    match SIMULATION.get() {
        None => DATA_SYNC,
        Some(_) => OFlags::empty(),
    }
}

/// Completes a write to a file with [`write_through_flags`].
///
/// # Errors
/// The disk fails.
pub fn written_through(file: &File, part: Range<u64>) -> io::Result<()> {
    match SIMULATION.get() {
        None => os::complete_synced_write(file),
        Some(simulation) => simulation.flush(file, Some(part)),
    }
}

/// The free space of the disk that holds `dir`. `u64::MAX` if it is unknown: a file system without a size, such as
/// ramfs and some of FUSE, reports no blocks at all.
pub fn free_bytes(dir: &Path) -> u64 {
    if let Some(simulation) = SIMULATION.get() {
        return simulation.free_bytes();
    }
    let disk = rustix::fs::statvfs(dir)
        .ok()
        .filter(|disk| disk.f_blocks > 0);
    disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// The size of the disk that holds `dir`. `u64::MAX` if it is unknown, as in a simulation.
pub fn total_bytes(dir: &Path) -> u64 {
    let disk = rustix::fs::statvfs(dir)
        .ok()
        .filter(|disk| disk.f_blocks > 0 && SIMULATION.get().is_none());
    disk.map_or(u64::MAX, |disk| disk.f_blocks.saturating_mul(disk.f_frsize))
}

/// A number that is equal for all directories on one file system of one running machine, also in its containers. `None`
/// if it is unknown, as in a simulation.
pub fn identity(dir: &Path) -> Option<u64> {
    if SIMULATION.get().is_some() {
        return None;
    }
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let boot_id = u128::from_str_radix(&boot_id.trim().replace('-', ""), 16).ok()?;
    let device = dir.metadata().ok()?.dev();
    Some(boot_id as u64 ^ device)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{Mode, fcntl_getfl, open};

    #[cfg(target_os = "linux")]
    #[test]
    fn only_directories_of_one_file_system_share_a_disk() {
        let [one, same, other] = ["/proc", "/proc/self", "/"].map(|dir| identity(Path::new(dir)));
        assert!(one.is_some() && one == same && one != other);
    }

    #[test]
    fn a_durable_write_waits_for_its_data_but_not_for_the_time_of_the_file() {
        let flags = OFlags::WRONLY | write_through_flags();
        let file = open("/dev/null", flags, Mode::empty()).expect("a file");
        let flags = fcntl_getfl(file).expect("its flags").bits().cast_signed();
        assert_eq!(flags & (libc::O_SYNC | libc::O_DSYNC), libc::O_DSYNC);
    }
}
