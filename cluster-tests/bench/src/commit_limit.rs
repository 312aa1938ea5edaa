//! The least CPU time of a replicated commit: three threads, plain TCP, and one direct, flushed block on each.
//!
//! A follower forwards a batch, the leader sends it to both followers, all write it, and the leader announces the commit.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use raftmq_platform::{disk, os};
use rustix::time::{ClockId, clock_gettime};

const BLOCK_BYTES: usize = 4_096;
/// A log is a ring of blocks that are written beforehand, so that a commit allocates nothing on the disk.
const LOG_BLOCKS: usize = 256;
const BATCH_BYTES: usize = 256;

/// Direct I/O needs aligned memory.
#[repr(align(4096))]
struct Block([u8; BLOCK_BYTES]);

struct Log {
    file: File,
    block: Box<Block>,
    written: usize,
}

impl Log {
    fn create(folder: &Path) -> io::Result<Log> {
        let name = tempfile::NamedTempFile::new_in(folder)?;
        let file = File::options()
            .write(true)
            .custom_flags(disk::DATA_SYNC.bits().cast_signed())
            .open(&name)?;
        file.write_all_at(&vec![0; LOG_BLOCKS * BLOCK_BYTES], 0)?;
        os::drop_cache(&file)?;
        os::bypass_cache(&file, BLOCK_BYTES)?;
        Ok(Log {
            file,
            block: Box::new(Block([1; BLOCK_BYTES])),
            written: 0,
        })
    }

    fn append(&mut self) -> io::Result<()> {
        let offset = self.written % LOG_BLOCKS * BLOCK_BYTES;
        self.written += 1;
        self.file.write_all_at(&self.block.0, offset as u64)
    }
}

/// Makes `commits` commits in `folder`, one in each `interval` if the disk keeps up. Returns the CPU time of all nodes.
///
/// # Errors
/// When a file or a socket fails.
pub fn measure(folder: &Path, commits: u32, interval: Duration) -> io::Result<Duration> {
    let (to_first, first) = connection()?;
    let (to_second, second) = connection()?;
    let logs = [
        Log::create(folder)?,
        Log::create(folder)?,
        Log::create(folder)?,
    ];
    let [mut leader_log, mut first_log, mut second_log] = logs;
    let followers = [to_first, to_second];
    let mut due = Instant::now();
    let nodes = [
        node(commits, move || lead(&followers, &mut leader_log)),
        node(commits, move || {
            due += interval;
            thread::sleep(due.saturating_duration_since(Instant::now()));
            send(&first)?;
            follow(&first, &mut first_log)
        }),
        node(commits, move || follow(&second, &mut second_log)),
    ];
    nodes
        .into_iter()
        .map(|node| node.join().expect("no panic"))
        .sum()
}

/// A thread that returns its CPU time. If it fails, its sockets close, which ends the others.
fn node(
    commits: u32,
    mut commit: impl FnMut() -> io::Result<()> + Send + 'static,
) -> thread::JoinHandle<io::Result<Duration>> {
    thread::spawn(move || {
        (0..commits).try_for_each(|_| commit())?;
        clock_gettime(ClockId::ThreadCPUTime)
            .try_into()
            .map_err(io::Error::other)
    })
}

fn lead(followers: &[TcpStream; 2], log: &mut Log) -> io::Result<()> {
    receive(&followers[0])?;
    followers.iter().try_for_each(send)?;
    log.append()?;
    followers.iter().try_for_each(receive)?;
    followers.iter().try_for_each(send)
}

fn follow(leader: &TcpStream, log: &mut Log) -> io::Result<()> {
    receive(leader)?;
    log.append()?;
    send(leader)?;
    receive(leader)
}

fn send(mut socket: &TcpStream) -> io::Result<()> {
    socket.write_all(&[0; BATCH_BYTES])
}

fn receive(mut socket: &TcpStream) -> io::Result<()> {
    socket.read_exact(&mut [0; BATCH_BYTES])
}

fn connection() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    Ok((client, server))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_keep_their_interval_and_leave_no_file() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let interval = Duration::from_millis(20);
        let begun = Instant::now();
        assert!(measure(folder.path(), 5, interval)? > Duration::ZERO);
        assert!(begun.elapsed() >= 5 * interval);
        assert_eq!(folder.path().read_dir()?.count(), 0);
        Ok(())
    }
}
