//! The forms for Linux. Each error is that of the system call.

use rustix::{
    fs::{Advice, AtFlags, OFlags, StatxFlags, fadvise, fcntl_getfl, fcntl_setfl, statx},
    net::SendFlags,
    time::ClockId,
};
use socket2::SockRef;
use std::{
    fs::File,
    io,
    net::TcpListener,
    os::{fd::AsFd, linux::net::SocketAddrExt, unix::net::SocketAddr},
    path::Path,
    time::Duration,
};

/// A monotonic clock that advances while the machine is suspended.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Boottime;

/// The flags for `send`, with which a closed connection is an error and no signal.
pub const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

/// Makes a write with `O_DSYNC` durable. Linux has done that when the write returns.
pub(crate) fn complete_synced_write(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Lets `file` bypass the page cache, if its file system can do that in units of `block_bytes`.
pub fn bypass_cache(file: &File, block_bytes: usize) -> io::Result<()> {
    let flags = fcntl_getfl(file)?;
    if fcntl_setfl(file, flags | OFlags::DIRECT).is_ok() && !takes_blocks(file, block_bytes) {
        fcntl_setfl(file, flags)?;
    }
    Ok(())
}

/// Older kernels do not report the alignment. Their disks have no larger sectors than a block.
fn takes_blocks(file: &File, block_bytes: usize) -> bool {
    let Ok(facts) = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN) else {
        return true;
    };
    facts.stx_dio_offset_align.max(facts.stx_dio_mem_align) as usize <= block_bytes
}

/// Drops the clean pages of `file` from the page cache, so that the next read comes from the disk.
pub fn drop_cache(file: &File) -> io::Result<()> {
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

/// Lets the kernel close a TCP connection whose data stays unacknowledged for `timeout`.
pub fn limit_retransmission(socket: &impl AsFd, timeout: Duration) -> io::Result<()> {
    SockRef::from(socket).set_tcp_user_timeout(Some(timeout))
}

/// Lets a TCP socket take only `bytes` that it cannot send yet.
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// Another listener that gets a share of the connections to `first`. `listen` opens a socket with `SO_REUSEPORT`, and
/// the kernel spreads the connections over such sockets.
pub fn share_listener(
    first: &TcpListener,
    listen: impl FnOnce(std::net::SocketAddr) -> io::Result<TcpListener>,
) -> io::Result<TcpListener> {
    listen(first.local_addr()?)
}

/// The address of a Unix socket in the abstract namespace.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Sets the niceness of the calling thread only. The kernel caps it at 19, the lowest priority.
pub fn set_thread_niceness(niceness: i32) -> io::Result<()> {
    Ok(rustix::process::setpriority_process(None, niceness)?)
}

/// The highest soft limit of open files that the system accepts under this hard limit. `None` means unlimited.
pub fn open_files_max(hard_limit: Option<u64>) -> Option<u64> {
    hard_limit
}

/// Whether `path` is known to be on btrfs.
pub fn is_on_btrfs(path: &Path) -> bool {
    /// `BTRFS_SUPER_MAGIC` of statfs(2). It has 32 bits, although the field's type differs by platform.
    const BTRFS: u32 = 0x9123_683e;
    rustix::fs::statfs(path).is_ok_and(|disk| disk.f_type as u32 == BTRFS)
}
