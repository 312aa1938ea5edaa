//! The forms that need only POSIX, chosen for macOS. Each error is that of the system call.

use rustix::{net::SendFlags, time::ClockId};
use std::{
    fs::File,
    io::{self, ErrorKind},
    net::TcpListener,
    os::{fd::AsFd, unix::net::SocketAddr},
    path::Path,
    time::Duration,
};

/// `OPEN_MAX` of macOS. Its hard limit of open files is "unlimited", which it may refuse as a soft limit.
const OPEN_MAX: u64 = 10_240;

/// A monotonic clock. On macOS it advances while the machine sleeps; POSIX leaves that open.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Monotonic;

/// The flags for `send`. A closed connection is an error without any, because a Rust program ignores `SIGPIPE`.
pub const SEND_FLAGS: SendFlags = SendFlags::empty();

/// Makes a write with `O_DSYNC` durable. macOS leaves it in the drive's cache, which `sync_data` flushes with
/// `F_FULLFSYNC`.
pub(crate) fn complete_synced_write(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// Does nothing: the file uses the page cache, as on a Linux file system without direct I/O.
pub fn bypass_cache(_file: &File, _block_bytes: usize) -> io::Result<()> {
    Ok(())
}

/// Does nothing: after a failed flush, a read may return bytes that are not on the disk.
pub fn drop_cache(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Does nothing: the system's own limit for retransmissions applies.
pub fn limit_retransmission(_socket: &impl AsFd, _timeout: Duration) -> io::Result<()> {
    Ok(())
}

/// Does nothing: the size of the send buffer limits the unsent bytes.
pub fn limit_unsent(_socket: &impl AsFd, _bytes: u32) -> io::Result<()> {
    Ok(())
}

/// Another handle of `first`, with the same accept queue. Among sockets with `SO_REUSEPORT`, macOS gives all
/// connections to one.
pub fn share_listener(
    first: &TcpListener,
    _listen: impl FnOnce(std::net::SocketAddr) -> io::Result<TcpListener>,
) -> io::Result<TcpListener> {
    first.try_clone()
}

/// Fails with `Unsupported`: only Linux has an abstract namespace for Unix sockets.
pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(ErrorKind::Unsupported.into())
}

/// Does nothing: POSIX has one niceness for the whole process, so the call would also slow Raft and the shards.
pub fn set_thread_niceness(_niceness: i32) -> io::Result<()> {
    Ok(())
}

/// The highest soft limit of open files that the system accepts under this hard limit. `None` means unlimited.
pub fn open_files_max(hard_limit: Option<u64>) -> Option<u64> {
    hard_limit.or(Some(OPEN_MAX))
}

/// Always `false`: only Linux has btrfs.
pub fn is_on_btrfs(_path: &Path) -> bool {
    false
}
