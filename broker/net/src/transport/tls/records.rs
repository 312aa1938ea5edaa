//! TLS on one connection, without a buffer of its own: bytes in, plaintext and bytes to send out.
//!
//! The usual connection type of rustls keeps 4 KiB for the next record, which is much of the memory of an idle client.
//! This one holds only a record or a handshake message that has arrived in part.

use rustls::{
    CommonState, ServerConfig,
    server::{ServerConnectionData, UnbufferedServerConnection},
    unbuffered::{
        ConnectionState, EncodeError, EncryptError, InsufficientSizeError, UnbufferedStatus,
        WriteTraffic,
    },
};
use std::{
    error::Error,
    io::{self, ErrorKind, Write},
    sync::Arc,
};

/// The most bytes that wait for the rest of their handshake message, as in the usual connection type of rustls.
pub(super) const PARTIAL_BYTES_MAX: usize = 0xFFFF;
/// Room for the headers and tags of two records. Writes with more records are encrypted at the second attempt.
const OVERHEAD_BYTES: usize = 64;

/// The server's side of a connection. Each method appends the bytes for the client to `out`, also if it fails.
pub(in crate::transport) struct Records {
    tls: UnbufferedServerConnection,
    /// Bytes that rustls has seen and needs again.
    partial: Vec<u8>,
    has_peer_closed: bool,
    /// rustls must see no further input after an error.
    has_failed: bool,
}

impl Records {
    pub fn new(config: Arc<ServerConfig>) -> io::Result<Records> {
        Ok(Records {
            tls: UnbufferedServerConnection::new(config).map_err(invalid)?,
            partial: Vec::new(),
            has_peer_closed: false,
            has_failed: false,
        })
    }

    /// The progress and the results of the handshake.
    pub fn state(&self) -> &CommonState {
        &self.tls
    }

    /// Whether the client has sent close_notify.
    pub fn has_peer_closed(&self) -> bool {
        self.has_peer_closed
    }

    /// Takes bytes from the client, and appends their plaintext.
    pub fn feed(
        &mut self,
        bytes: &[u8],
        plaintext: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.partial.extend_from_slice(bytes);
        self.process_partial(plaintext, out)
    }

    /// Takes `buffer[at..end]` from the client, and writes the plaintext to the start of `buffer`. Returns its length.
    /// `at` must be at least the size of the largest record.
    pub fn decrypt(
        &mut self,
        buffer: &mut [u8],
        mut at: usize,
        end: usize,
        out: &mut Vec<u8>,
    ) -> io::Result<usize> {
        if !self.partial.is_empty() {
            self.partial.extend_from_slice(&buffer[at..end]);
            let (size, mut room) = (buffer.len(), buffer);
            self.process_partial(&mut room, out)?;
            return Ok(size - room.len());
        }
        let mut written = 0;
        loop {
            let (before, input) = buffer[..end].split_at_mut(at);
            let mut room = &mut before[written..];
            let (used, is_idle) = self.step(input, &mut room, out)?;
            written = at - room.len();
            at += used;
            if is_idle {
                self.partial = buffer[at..end].to_vec();
                return self.limit_partial().map(|()| written);
            }
        }
    }

    fn process_partial(&mut self, plaintext: &mut impl Write, out: &mut Vec<u8>) -> io::Result<()> {
        let (mut input, mut at) = (std::mem::take(&mut self.partial), 0);
        loop {
            let (used, is_idle) = self.step(&mut input[at..], plaintext, out)?;
            at += used;
            if is_idle {
                self.partial = if at == 0 { input } else { input[at..].to_vec() };
                return self.limit_partial();
            }
        }
    }

    fn limit_partial(&mut self) -> io::Result<()> {
        // Data after close_notify is ignored (RFC 8446 §6.1).
        if self.has_peer_closed {
            self.partial = Vec::new();
        }
        if self.partial.len() > PARTIAL_BYTES_MAX {
            self.has_failed = true;
            return Err(invalid("a handshake message is too long"));
        }
        Ok(())
    }

    /// Handles at most one record of data. Returns the bytes that are used up, and whether rustls needs more input.
    fn step(
        &mut self,
        input: &mut [u8],
        plaintext: &mut impl Write,
        out: &mut Vec<u8>,
    ) -> io::Result<(usize, bool)> {
        if self.has_failed {
            return Err(invalid("the connection has failed"));
        }
        let stepped = self.try_step(input, plaintext, out);
        if stepped.is_err() {
            self.fail(out);
        }
        stepped
    }

    fn try_step(
        &mut self,
        input: &mut [u8],
        plaintext: &mut impl Write,
        out: &mut Vec<u8>,
    ) -> io::Result<(usize, bool)> {
        let UnbufferedStatus { mut discard, state } = self.tls.process_tls_records(input);
        match state.map_err(invalid)? {
            ConnectionState::ReadTraffic(mut traffic) => {
                if let Some(record) = traffic.next_record() {
                    let record = record.map_err(invalid)?;
                    discard += record.discard;
                    plaintext.write_all(record.payload)?;
                }
            }
            ConnectionState::EncodeTlsData(mut data) => {
                if let Err(EncodeError::InsufficientSize(size)) = data.encode(&mut []) {
                    append(out, size.required_size, |room| data.encode(room)).map_err(invalid)?;
                }
            }
            ConnectionState::TransmitTlsData(data) => data.done(),
            ConnectionState::PeerClosed => self.has_peer_closed = true,
            _ => return Ok((discard, true)),
        }
        Ok((discard, false))
    }

    /// Collects the alert of an error. rustls hands out its output before it looks at any input.
    fn fail(&mut self, out: &mut Vec<u8>) {
        self.has_failed = true;
        while self.tls.wants_write() && self.try_step(&mut [], &mut io::sink(), out).is_ok() {}
    }

    /// Encrypts plaintext for the client. Does nothing after an error, or after both sides have closed.
    pub fn encrypt(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        self.write(bytes.len(), out, |traffic, room| {
            traffic.encrypt(bytes, room)
        });
    }

    /// Sends close_notify.
    pub fn close(&mut self, out: &mut Vec<u8>) {
        self.write(0, out, |traffic, room| traffic.queue_close_notify(room));
    }

    fn write(
        &mut self,
        data_bytes: usize,
        out: &mut Vec<u8>,
        write: impl Fn(
            &mut WriteTraffic<'_, ServerConnectionData>,
            &mut [u8],
        ) -> Result<usize, EncryptError>,
    ) {
        if self.has_failed {
            return;
        }
        // The latest read has left nothing to process, so this call uses up no input.
        let status = self.tls.process_tls_records(&mut self.partial);
        let Ok(ConnectionState::WriteTraffic(mut traffic)) = status.state else {
            return;
        };
        let mut written = append(out, data_bytes + OVERHEAD_BYTES, |room| {
            write(&mut traffic, room)
        });
        if let Err(EncryptError::InsufficientSize(InsufficientSizeError { required_size })) =
            written
        {
            written = append(out, required_size, |room| write(&mut traffic, room));
        }
        // The keys of TLS 1.2 are used up, and rustls closes the connection.
        if written.is_err() {
            self.fail(out);
        }
    }
}

/// Lets `write` append at most `bytes_max` bytes.
fn append<E>(
    out: &mut Vec<u8>,
    bytes_max: usize,
    write: impl FnOnce(&mut [u8]) -> Result<usize, E>,
) -> Result<(), E> {
    let at = out.len();
    out.resize(at + bytes_max, 0);
    let written = write(&mut out[at..]);
    out.truncate(at + written.as_ref().map_or(0, |bytes| *bytes));
    written.map(drop)
}

fn invalid(error: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::{
        ClientConfig, ClientConnection, RootCertStore, SupportedProtocolVersion,
        crypto::aws_lc_rs::default_provider,
        pki_types::PrivateKeyDer,
        version::{TLS12, TLS13},
    };
    use std::io::Read;

    const AT: usize = 20 << 10;

    /// A client and a server. The client's bytes reach the server in pieces of one size.
    struct Pair {
        client: ClientConnection,
        server: Records,
        piece_bytes: usize,
        out: Vec<u8>,
    }

    impl Pair {
        /// Both sides send records of at most `record_bytes`.
        fn new(
            version: &'static SupportedProtocolVersion,
            piece_bytes: usize,
            record_bytes: Option<usize>,
        ) -> Pair {
            let own = rcgen::generate_simple_self_signed(["localhost".to_owned()])
                .expect("a certificate");
            let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
            let mut roots = RootCertStore::empty();
            roots.add(own.cert.der().clone()).expect("a root");
            let server = ServerConfig::builder_with_provider(default_provider().into());
            let server = server
                .with_protocol_versions(&[version])
                .expect("a version");
            let server = server
                .with_no_client_auth()
                .with_single_cert(vec![own.cert.der().clone()], key);
            let mut server = server.expect("a pair");
            let client = ClientConfig::builder_with_provider(default_provider().into());
            let client = client
                .with_protocol_versions(&[version])
                .expect("a version");
            let mut client = client.with_root_certificates(roots).with_no_client_auth();
            (server.max_fragment_size, client.max_fragment_size) = (record_bytes, record_bytes);
            let name = "localhost".try_into().expect("a name");
            let mut pair = Pair {
                client: ClientConnection::new(client.into(), name).expect("a client"),
                server: Records::new(server.into()).expect("a server"),
                piece_bytes,
                out: Vec::new(),
            };
            pair.client.set_buffer_limit(None);
            for _ in 0..2 {
                pair.upwards();
                pair.downwards().expect("a handshake");
            }
            assert!(!pair.server.state().is_handshaking() && !pair.client.is_handshaking());
            pair
        }

        fn sent(&mut self) -> Vec<u8> {
            let mut sent = Vec::new();
            while self.client.wants_write() {
                self.client.write_tls(&mut sent).expect("written");
            }
            sent
        }

        fn receive(&mut self, bytes: &[u8]) -> io::Result<Vec<u8>> {
            let (mut buffer, mut plaintext) = (vec![0; AT + self.piece_bytes], Vec::new());
            for piece in bytes.chunks(self.piece_bytes) {
                let end = AT + piece.len();
                buffer[AT..end].copy_from_slice(piece);
                let n = self.server.decrypt(&mut buffer, AT, end, &mut self.out)?;
                plaintext.extend_from_slice(&buffer[..n]);
            }
            Ok(plaintext)
        }

        fn upwards(&mut self) -> Vec<u8> {
            let sent = self.sent();
            self.receive(&sent).expect("valid records")
        }

        fn downwards(&mut self) -> Result<Vec<u8>, rustls::Error> {
            let (out, mut plaintext) = (std::mem::take(&mut self.out), Vec::new());
            let mut rest = &out[..];
            while !rest.is_empty() {
                self.client.read_tls(&mut rest).expect("read");
                self.client.process_new_packets()?;
                // It ends with `WouldBlock`.
                let _ = self.client.reader().read_to_end(&mut plaintext);
            }
            Ok(plaintext)
        }
    }

    #[test]
    fn data_passes_however_it_is_cut_and_an_idle_connection_holds_no_bytes() {
        let data: Vec<u8> = (0..70_000_u32).map(|n| (n % 251) as u8).collect();
        for version in [&TLS12, &TLS13] {
            for (piece_bytes, record_bytes) in [
                (7, Some(64)),
                (1_000, None),
                (12 << 10, Some(512)),
                (44 << 10, None),
            ] {
                let mut pair = Pair::new(version, piece_bytes, record_bytes);
                for _ in 0..2 {
                    pair.client.writer().write_all(&data).expect("written");
                    assert!(pair.upwards() == data, "{version:?} {piece_bytes}");
                    pair.server.encrypt(&data, &mut pair.out);
                    assert!(pair.downwards().is_ok_and(|received| received == data));
                    assert_eq!(pair.server.partial.capacity(), 0);
                    // TLS 1.2 has no update of its keys.
                    if version == &TLS13 {
                        pair.client.refresh_traffic_keys().expect("new keys");
                    }
                }
            }
        }
    }

    #[test]
    fn the_server_writes_in_the_middle_of_a_record_and_after_the_client_has_closed() {
        let mut pair = Pair::new(&TLS13, 1_000, None);
        pair.client.writer().write_all(b"last").expect("written");
        pair.client.send_close_notify();
        let sent = [pair.sent(), b"ignored".to_vec()].concat();
        assert_eq!(pair.receive(&sent[..9]).ok(), Some(Vec::new()));
        pair.server.encrypt(b"one", &mut pair.out);
        assert_eq!(pair.receive(&sent[9..]).ok(), Some(b"last".to_vec()));
        assert!(pair.server.has_peer_closed());
        pair.server.encrypt(b"two", &mut pair.out);
        pair.server.close(&mut pair.out);
        assert_eq!(pair.downwards(), Ok(b"onetwo".to_vec()));
        let state = pair.client.process_new_packets().expect("no error");
        assert!(state.peer_has_closed());
    }

    #[test]
    fn a_damaged_record_ends_the_connection_with_an_alert() {
        let mut pair = Pair::new(&TLS13, 1_000, None);
        pair.client.writer().write_all(b"data").expect("written");
        let mut sent = pair.sent();
        sent[6] ^= 1;
        assert!(pair.receive(&sent).is_err() && pair.receive(&sent).is_err());
        pair.server.encrypt(b"late", &mut pair.out);
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::BadRecordMac);
        assert_eq!(pair.downwards(), Err(alert));
    }
}
