//! Requests as they lie on the wire, one connection, any version: for what no client library sends.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use streambus_auth::rustls::{ClientConnection, StreamOwned};
use streambus_auth::scram::{Credential, Hash};
use streambus_auth::tls;
use streambus_client::request::{Request, encode};
use streambus_proto::messages::{Message, SaslAuthenticateRequest, SaslHandshakeRequest};
use streambus_proto::wire::Reader;

/// More than enough for an answer on a busy machine; a broker that hangs fails the test.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// A connection.
pub struct Wire<S = TcpStream> {
    stream: S,
}

/// A connection with TLS.
pub type TlsWire = Wire<StreamOwned<ClientConnection, TcpStream>>;

impl Wire {
    /// Connects, with [`PATIENCE`] for each read and write.
    pub fn connect(address: SocketAddr) -> Wire {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_write_timeout(Some(PATIENCE)).unwrap();
        Wire { stream }
    }

    /// This end's address.
    pub fn local_address(&self) -> SocketAddr {
        self.stream.local_addr().unwrap()
    }

    /// Whether the connection is open, and has nothing to read.
    pub fn is_silent(&self) -> bool {
        self.stream.set_nonblocking(true).unwrap();
        let peeked = self.stream.peek(&mut [0]);
        self.stream.set_nonblocking(false).unwrap();
        peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// Goes on with TLS, trusting the authority in this file.
    pub fn secured(self, ca_file: &Path) -> TlsWire {
        let config = tls::client_from_files(Some(ca_file), None).unwrap();
        let connection = tls::connection_to(config, "localhost").unwrap();
        Wire {
            stream: StreamOwned::new(connection, self.stream),
        }
    }
}

impl<S: Read + Write> Wire<S> {
    /// Logs in with PLAIN. Returns the error code and the lifetime of the session.
    pub fn log_in(&mut self, user: &str, password: &str) -> (i16, i64) {
        let mechanism = "PLAIN".into();
        assert_eq!(
            self.ask(&SaslHandshakeRequest { mechanism }, 1, |it| it.error_code),
            0
        );
        let auth_bytes = format!("\0{user}\0{password}").into_bytes().into();
        self.ask(&SaslAuthenticateRequest { auth_bytes }, 2, |it| {
            (it.error_code, it.session_lifetime_ms)
        })
    }

    /// Logs in with a delegation token. Returns the error code and the lifetime of the session.
    pub fn log_in_with_token(&mut self, id: &str, hmac: &[u8]) -> (i16, i64) {
        let hash = Hash::Sha256;
        let mechanism = "SCRAM-SHA-256".into();
        assert_eq!(
            self.ask(&SaslHandshakeRequest { mechanism }, 1, |it| it.error_code),
            0
        );
        let mut say = |message: String| {
            let auth_bytes = message.into_bytes().into();
            self.ask(&SaslAuthenticateRequest { auth_bytes }, 2, |it| {
                let text = String::from_utf8_lossy(&it.auth_bytes).into_owned();
                ((it.error_code, it.session_lifetime_ms), text)
            })
        };
        let first = format!("n={id},r=nonce,tokenauth=true");
        let (outcome, challenge) = say(format!("n,,{first}"));
        let [nonce, salt, rounds] = challenge.split(',').collect::<Vec<_>>()[..] else {
            return outcome;
        };
        let salt = STANDARD.decode(&salt[2..]).unwrap();
        let rounds = rounds[2..].parse().unwrap();
        let salted = hash.salted(STANDARD.encode(hmac).as_bytes(), &salt, rounds);
        let stored = Credential::of_salted(hash, &salted, salt, rounds).stored_key;
        let signature = hash.sign(
            &stored,
            format!("{first},{challenge},c=biws,{nonce}").as_bytes(),
        );
        let key = hash.sign(&salted, b"Client Key");
        let proof: Vec<u8> = key
            .iter()
            .zip(signature)
            .map(|(key, byte)| key ^ byte)
            .collect();
        say(format!("c=biws,{nonce},p={}", STANDARD.encode(proof))).0
    }

    /// Sends bytes as they are.
    pub fn raw(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Sends a request. One that the broker does not take is an error.
    pub fn send<R: Request>(&mut self, request: &R, version: i16) -> std::io::Result<()> {
        let frame = encode(request, version, 1, "test").unwrap();
        assert!(frame.splices.is_empty(), "records go into the request");
        self.stream.write_all(&frame.bytes)
    }

    /// `None` once the broker has closed. Silence fails the test, or it would pass for a close.
    fn fill(&mut self, bytes: &mut [u8]) -> Option<()> {
        let read = self.stream.read_exact(bytes).map_err(|error| error.kind());
        assert_ne!(
            read,
            Err(ErrorKind::WouldBlock),
            "the broker has neither answered nor closed within {PATIENCE:?}"
        );
        read.ok()
    }

    /// Reads an answer frame, without its length. `None` once the broker has closed.
    pub fn receive(&mut self) -> Option<Vec<u8>> {
        let mut length = [0; 4];
        self.fill(&mut length)?;
        let mut frame = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
        self.fill(&mut frame)?;
        Some(frame)
    }

    /// Reads a response frame as [`Wire::receive`] does, at `bytes_per_second`.
    pub fn receive_slowly(&mut self, bytes_per_second: usize) -> Option<Vec<u8>> {
        const PIECE_BYTES: usize = 64 << 10;
        let mut length = [0; 4];
        self.fill(&mut length)?;
        let mut frame = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
        let began = Instant::now();
        let mut read = 0;
        for piece in frame.chunks_mut(PIECE_BYTES) {
            self.fill(piece)?;
            read += piece.len();
            let due = Duration::from_millis((read * 1_000 / bytes_per_second) as u64);
            std::thread::sleep(due.saturating_sub(began.elapsed()));
        }
        Some(frame)
    }

    /// Sends a request and hands its answer to `look`.
    pub fn ask<R: Request, T>(
        &mut self,
        request: &R,
        version: i16,
        look: impl FnOnce(R::Response<'_>) -> T,
    ) -> T {
        self.send(request, version).unwrap();
        self.answer::<R, T>(version, look)
    }

    /// Reads the answer to a request that was sent and hands it to `look`.
    pub fn answer<R: Request, T>(
        &mut self,
        version: i16,
        look: impl FnOnce(R::Response<'_>) -> T,
    ) -> T {
        let frame = self.receive().expect("the broker closed the connection");
        let mut reader = Reader::new(&frame);
        reader.i32().unwrap();
        if R::KEY.response_is_flexible(version) {
            reader.set_flexible(true);
            reader.tagged(|_, _| Ok(false)).unwrap();
        }
        look(Message::read(&mut reader, version).unwrap())
    }
}
