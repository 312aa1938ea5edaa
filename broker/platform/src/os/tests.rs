//! The rules that both forms keep, and then the differences.

use rustix::{io::Errno, process::getpriority_process, time::clock_gettime};
use socket2::{Domain, Socket, Type};
use std::{
    fs::File,
    io::{self, Read},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    os::{fd::OwnedFd, unix::fs::FileExt},
    thread,
    time::Duration,
};

const BLOCK_BYTES: usize = 4096;

/// Direct I/O needs aligned memory.
#[repr(align(4096))]
struct Block([u8; BLOCK_BYTES]);

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_port(true)?;
    socket.bind(&address.into())?;
    socket.listen(128)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

fn connection() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    Ok((client, listener.accept()?.0))
}

/// The niceness of a new thread that has asked for the lowest priority.
fn niceness_after(set_niceness: fn(i32) -> io::Result<()>) -> io::Result<i32> {
    let other = thread::spawn(move || {
        set_niceness(19)?;
        Ok(getpriority_process(None)?)
    });
    other.join().expect("no panic")
}

macro_rules! rules_of_both_forms {
    () => {
        #[test]
        fn the_boot_clock_advances() {
            let now = || Duration::try_from(clock_gettime(os::BOOT_CLOCK)).expect("a time");
            let before = now();
            thread::sleep(Duration::from_millis(20));
            assert!(now() - before >= Duration::from_millis(10));
        }

        #[test]
        fn a_block_of_an_uncached_file_is_read_back() -> io::Result<()> {
            let file = tempfile::tempfile()?;
            os::bypass_cache(&file, BLOCK_BYTES)?;
            let written = Box::new(Block([7; BLOCK_BYTES]));
            file.write_all_at(&written.0, 0)?;
            os::complete_synced_write(&file)?;
            os::drop_cache(&file)?;
            let mut read = Box::new(Block([0; BLOCK_BYTES]));
            file.read_exact_at(&mut read.0, 0)?;
            assert_eq!(read.0, written.0);
            Ok(())
        }

        #[test]
        fn a_socket_with_limits_sends_until_it_is_closed_and_then_fails() -> io::Result<()> {
            let (mut client, server) = connection()?;
            os::limit_retransmission(&server, Duration::from_secs(60))?;
            os::limit_unsent(&server, 1024)?;
            let send = || rustix::net::send(&server, b"x", os::SEND_FLAGS);
            assert_eq!(send(), Ok(1));
            client.read_exact(&mut [0])?;
            server.shutdown(Shutdown::Write)?;
            assert_eq!(send(), Err(Errno::PIPE));
            Ok(())
        }

        #[test]
        fn each_shared_listener_gets_connections() -> io::Result<()> {
            let first = listen(([127, 0, 0, 1], 0).into())?;
            let second = os::share_listener(&first, listen)?;
            let address = first.local_addr()?;
            let clients = (0..40).map(|_| TcpStream::connect(address));
            let _clients = clients.collect::<io::Result<Vec<_>>>()?;
            first.accept()?;
            second.accept()?;
            Ok(())
        }

        #[test]
        fn the_niceness_of_one_thread_leaves_the_others_alone() -> io::Result<()> {
            let own = getpriority_process(None)?;
            niceness_after(os::set_thread_niceness)?;
            assert_eq!(getpriority_process(None)?, own);
            Ok(())
        }

        #[test]
        fn another_file_system_or_a_missing_path_is_not_taken_for_btrfs() {
            assert!(!os::is_on_btrfs("/dev/null".as_ref()));
            assert!(!os::is_on_btrfs("/nonexistent/x".as_ref()));
        }

        /// A call would change the process of all tests, so a test with a real node checks the effect.

        #[test]
        fn all_files_of_a_finite_hard_limit_can_be_used() {
            assert_eq!(os::open_files_max(Some(524_288)), Some(524_288));
        }
    };
}

#[cfg(target_os = "linux")]
mod linux {
    use super::*;
    use crate::os::linux as os;
    use std::os::linux::net::SocketAddrExt;

    rules_of_both_forms!();

    #[test]
    fn a_thread_gets_its_niceness() -> io::Result<()> {
        assert_eq!(niceness_after(os::set_thread_niceness)?, 19);
        Ok(())
    }

    #[test]
    fn an_abstract_address_has_its_name() -> io::Result<()> {
        let address = os::abstract_address(b"name")?;
        assert_eq!(address.as_abstract_name(), Some(&b"name"[..]));
        Ok(())
    }
}

mod portable {
    use super::*;
    use crate::os::portable as os;

    rules_of_both_forms!();

    #[test]
    fn a_synced_write_fails_if_the_file_cannot_be_flushed() -> io::Result<()> {
        let (_reader, writer) = io::pipe()?;
        assert!(os::complete_synced_write(&File::from(OwnedFd::from(writer))).is_err());
        Ok(())
    }

    #[test]
    fn a_thread_keeps_the_niceness_of_the_process() -> io::Result<()> {
        let own = getpriority_process(None)?;
        assert_eq!(niceness_after(os::set_thread_niceness)?, own);
        Ok(())
    }

    #[test]
    fn an_abstract_address_is_refused() {
        let error = os::abstract_address(b"name").expect_err("no address");
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    }

    #[test]
    fn an_unlimited_hard_limit_of_files_gives_a_finite_soft_limit() {
        assert_eq!(os::open_files_max(None), Some(10_240));
    }
}
