//! Just enough HTTP/1.1 for the registry and the admin port, over the TLS of a profile.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_auth::rustls::{ClientConfig, StreamOwned};
use streambus_auth::tls;

const CONNECT_PATIENCE: Duration = Duration::from_secs(10);
/// Longer than the registry waits for an election.
const PATIENCE: Duration = Duration::from_secs(30);
/// A connection is replaced after this time, before a server closes it under a request.
const REUSED_WITHIN: Duration = Duration::from_secs(4);
const LINE_BYTES_MAX: u64 = 16 << 10;
const HEADERS_MAX: usize = 200;
const BODY_BYTES_MAX: u64 = 256 << 20;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Where a server is.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Url {
    has_tls: bool,
    host: String,
    port: u16,
    /// Empty, or with a slash in front.
    base: String,
}

impl Url {
    /// The error does not repeat the text, which may hold a password.
    pub(crate) fn parse(text: &str) -> Result<Url, &'static str> {
        let (has_tls, rest) = match text.split_once("://").unwrap_or(("http", text)) {
            ("http", rest) => (false, rest),
            ("https", rest) => (true, rest),
            _ => return Err("it must begin with http:// or https://"),
        };
        if rest.contains('@') {
            return Err("a login belongs in the profile");
        }
        if !rest
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && !b"?#,".contains(&byte))
        {
            return Err("it must be one URL, without spaces or a query");
        }
        let (authority, base) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority
            .rsplit_once(':')
            .filter(|_| !authority.ends_with(']'))
        {
            Some((host, port)) => (host, port.parse().map_err(|_| "its port is no number")?),
            None => (authority, if has_tls { 443 } else { 80 }),
        };
        if host.is_empty() {
            return Err("it has no host");
        }
        Ok(Url {
            has_tls,
            host: host.to_owned(),
            port,
            base: base.trim_end_matches('/').to_owned(),
        })
    }
}

trait Duplex: Read + Write {}

impl<T: Read + Write> Duplex for T {}

pub(crate) struct HttpClient {
    url: Url,
    tls: Option<Arc<ClientConfig>>,
    authorization: Option<String>,
    /// Whether nobody has named the URL. Then a port of this machine may lack TLS.
    is_guessed: bool,
    /// With the time at which it was opened.
    open: Option<(BufReader<Box<dyn Duplex>>, Instant)>,
}

impl HttpClient {
    pub(crate) fn new(
        url: Url,
        tls: Option<Arc<ClientConfig>>,
        authorization: Option<String>,
        is_guessed: bool,
    ) -> HttpClient {
        HttpClient {
            url,
            tls,
            authorization,
            is_guessed,
            open: None,
        }
    }

    fn socket(&self) -> io::Result<TcpStream> {
        let mut last = Err(io::Error::other("the name has no address"));
        for address in (self.url.host.trim_matches(['[', ']']), self.url.port).to_socket_addrs()? {
            last = last.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_PATIENCE));
        }
        let socket = last?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.set_write_timeout(Some(PATIENCE))?;
        Ok(socket)
    }

    fn connect(&self) -> io::Result<Box<dyn Duplex>> {
        let mut socket = self.socket()?;
        if !self.url.has_tls {
            return Ok(Box::new(socket));
        }
        let config = self
            .tls
            .clone()
            .map_or_else(|| tls::client_from_files(None, None), Ok);
        let mut connection = tls::connection_to(config.map_err(io::Error::other)?, &self.url.host)?;
        let is_local = socket.peer_addr()?.ip().is_loopback();
        let Err(error) = connection.complete_io(&mut socket) else {
            return Ok(Box::new(StreamOwned::new(connection, socket)));
        };
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        let is_plain = matches!(
            cause,
            Some(streambus_auth::rustls::Error::InvalidMessage(_))
        );
        if self.is_guessed && is_local && is_plain {
            return Ok(Box::new(self.socket()?));
        }
        Err(error)
    }

    /// Sends a request once. Returns the status and the body of the answer.
    pub(crate) fn exchange(
        &mut self,
        method: &str,
        path: &str,
        body: &str,
    ) -> io::Result<(u16, Vec<u8>)> {
        let (mut stream, opened) = match self.open.take() {
            Some(open) if open.1.elapsed() < REUSED_WITHIN => open,
            _ => (BufReader::new(self.connect()?), Instant::now()),
        };
        let Url {
            host, port, base, ..
        } = &self.url;
        let login = self.authorization.as_ref();
        let login = login.map_or_else(String::new, |value| format!("Authorization: {value}\r\n"));
        let request = format!(
            "{method} {base}{path} HTTP/1.1\r\nHost: {host}:{port}\r\n{login}Accept: {MEDIA_TYPE}\r\n\
             Content-Type: {MEDIA_TYPE}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.get_mut().write_all(request.as_bytes())?;
        stream.get_mut().flush()?;
        let (status, answer, stays_open) = read_answer(&mut stream)?;
        self.open = stays_open.then_some((stream, opened));
        Ok((status, answer))
    }
}

fn no_http() -> io::Error {
    io::Error::other("the answer is not HTTP, or is cut off; with TLS, put https:// in front")
}

fn line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    stream.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    let line = line.strip_suffix(b"\r\n").ok_or_else(no_http)?;
    Ok(String::from_utf8_lossy(line).to_ascii_lowercase())
}

/// Adds `count` bytes to the body.
fn extend(stream: &mut impl BufRead, count: u64, body: &mut Vec<u8>) -> io::Result<()> {
    if count > BODY_BYTES_MAX - body.len() as u64 {
        return Err(io::Error::other("the answer has more than 256 MiB"));
    }
    let read = stream.take(count).read_to_end(body)?;
    (read as u64 == count).then_some(()).ok_or_else(no_http)
}

/// The status, the body, and whether the connection can be used again.
fn read_answer(stream: &mut impl BufRead) -> io::Result<(u16, Vec<u8>, bool)> {
    let first = line(stream)?;
    let status = first
        .strip_prefix("http/1.")
        .and_then(|rest| rest.split(' ').nth(1)?.parse().ok());
    let status: u16 = status.ok_or_else(no_http)?;
    let (mut length, mut is_chunked) = ((status == 204).then_some(0), false);
    let mut stays_open = first.starts_with("http/1.1");
    for count in 0.. {
        let header = line(stream)?;
        match header
            .split_once(':')
            .map(|(name, value)| (name, value.trim()))
        {
            _ if count == HEADERS_MAX => return Err(no_http()),
            None => break,
            Some(("content-length", value)) => length = Some(value.parse().map_err(|_| no_http())?),
            Some(("transfer-encoding", value)) => is_chunked = value == "chunked",
            Some(("connection", "close")) => stays_open = false,
            Some(_) => {}
        }
    }
    let mut body = Vec::new();
    match length {
        _ if is_chunked => loop {
            let size = line(stream)?;
            let size = u64::from_str_radix(size.split(';').next().unwrap_or_default(), 16);
            let size = size.map_err(|_| no_http())?;
            extend(stream, size, &mut body)?;
            stays_open &= line(stream)?.is_empty();
            if size == 0 {
                break;
            }
        },
        Some(length) => extend(stream, length, &mut body)?,
        None => {
            stream.take(BODY_BYTES_MAX).read_to_end(&mut body)?;
            stays_open = false;
        }
    }
    Ok((status, body, stays_open))
}

#[cfg(test)]
mod tests {
    use streambus_shards::sim::mutated;

    use super::*;

    const ANSWERS: [&[u8]; 3] = [
        b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n[1]",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n[\r\n2;x\r\n1]\r\n0\r\n\r\n",
        b"HTTP/1.0 200 OK\r\n\r\n[1]",
    ];

    #[test]
    fn an_answer_ends_by_its_length_its_chunks_or_its_connection() {
        for (mut answer, stays_open) in ANSWERS.into_iter().zip([true, true, false]) {
            assert_eq!(
                read_answer(&mut answer).unwrap(),
                (200, b"[1]".to_vec(), stays_open)
            );
            assert!(answer.is_empty());
        }
        assert!(read_answer(&mut &ANSWERS[0][..ANSWERS[0].len() - 1]).is_err());
    }

    #[test]
    fn any_bytes_of_an_answer_yield_no_more_than_came() {
        mutated(&ANSWERS.map(<[u8]>::to_vec), |bytes| {
            let body = read_answer(&mut &bytes[..]).map(|(_, body, _)| body);
            assert!(body.unwrap_or_default().len() <= bytes.len());
        });
    }

    #[test]
    fn a_url_is_read_or_refused() {
        let read = |text| {
            Url::parse(text).map(|it| format!("{} {} {} {}", it.has_tls, it.host, it.port, it.base))
        };
        assert_eq!(read("https://[::1]/a/").unwrap(), "true [::1] 443 /a");
        assert_eq!(read("a:8081").unwrap(), "false a 8081 ");
        for wrong in [
            "",
            "ftp://a",
            "http://u:p@a",
            "http://a:x",
            "a:1,b:2",
            "http://a/\r\nX: y",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
