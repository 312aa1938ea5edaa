//! A read that clears the socket's readiness if it does not fill the buffer. That saves a system call that would only
//! return `WouldBlock`.
//!
//! The pool's other thread may report new bytes right after the read. So the read happens inside `try_io`, which clears
//! only the readiness that it saw before.

use std::io::{self, ErrorKind};
use tokio::{
    io::Interest,
    net::{TcpStream, UnixStream},
};

pub(super) trait ShortRead {
    fn read_now(&self, buffer: &mut [u8]) -> io::Result<usize>;

    /// Calls `read` if the socket is readable, and clears that readiness after `WouldBlock`.
    fn if_readable(&self, read: impl FnOnce() -> io::Result<usize>) -> io::Result<usize>;

    #[inline]
    fn read_and_clear(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut short = None;
        let read = self.if_readable(|| match self.read_now(buffer)? {
            n if n > 0 && n < buffer.len() => {
                short = Some(n);
                Err(ErrorKind::WouldBlock.into())
            }
            n => Ok(n),
        });
        short.map_or(read, Ok)
    }
}

impl ShortRead for TcpStream {
    fn read_now(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.try_read(buffer)
    }

    fn if_readable(&self, read: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        self.try_io(Interest::READABLE, read)
    }
}

impl ShortRead for UnixStream {
    fn read_now(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.try_read(buffer)
    }

    fn if_readable(&self, read: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
        self.try_io(Interest::READABLE, read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::{io::Write, os::unix::net};
    use tokio::runtime::{Builder, Runtime};

    /// A socket whose client sends again right after each read. The runtime hears of that before the read returns.
    struct Overtaken {
        socket: UnixStream,
        client: net::UnixStream,
        runtime: Runtime,
    }

    impl Overtaken {
        fn new() -> io::Result<Overtaken> {
            let runtime = Builder::new_current_thread().enable_io().build()?;
            let (client, socket) = net::UnixStream::pair()?;
            socket.set_nonblocking(true)?;
            let socket = runtime.block_on(async { UnixStream::from_std(socket) })?;
            Ok(Overtaken {
                socket,
                client,
                runtime,
            })
        }

        fn send(&self) -> io::Result<()> {
            (&self.client).write_all(b"x")?;
            self.runtime.block_on(tokio::task::yield_now());
            Ok(())
        }

        fn is_readable(&self) -> bool {
            self.socket.readable().now_or_never().is_some()
        }
    }

    impl ShortRead for Overtaken {
        fn read_now(&self, buffer: &mut [u8]) -> io::Result<usize> {
            let read = self.socket.read_now(buffer);
            self.send().and(read)
        }

        fn if_readable(&self, read: impl FnOnce() -> io::Result<usize>) -> io::Result<usize> {
            self.socket.if_readable(read)
        }
    }

    #[test]
    fn a_short_read_clears_the_readiness_unless_more_bytes_were_reported_meanwhile()
    -> io::Result<()> {
        let (overtaken, buffer) = (Overtaken::new()?, &mut [0; 8]);
        overtaken.send()?;
        assert_eq!(overtaken.read_and_clear(buffer)?, 1);
        assert!(overtaken.is_readable());
        assert_eq!(overtaken.socket.read_and_clear(buffer)?, 1);
        assert!(!overtaken.is_readable());
        Ok(())
    }
}
