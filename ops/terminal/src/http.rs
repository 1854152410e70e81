//! HTTP for the registry and the admin port, over the TLS of a profile.

mod loopback;
mod tls;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use streambus_auth::rustls::ClientConfig;
use streambus_client::security::Login;
use ureq::Agent;
use ureq::http::{Request, StatusCode, Uri, header};
use ureq::unversioned::resolver::DefaultResolver;

use loopback::LoopbackOnly;
use tls::ProfileTls;

const CONNECT_PATIENCE: Duration = Duration::from_secs(10);
/// Longer than the registry waits for an election.
const PATIENCE: Duration = Duration::from_secs(30);
/// An idle connection is replaced after this time, before a server closes it under a request.
const REUSED_WITHIN: Duration = Duration::from_secs(4);
const BODY_BYTES_MAX: u64 = 256 << 20;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Where a server is.
#[derive(Debug, PartialEq, Eq)]
pub struct Url {
    has_tls: bool,
    /// False if it was written as `HOST:PORT`.
    has_scheme: bool,
    host: String,
    port: u16,
    /// Empty, or with a slash in front.
    base: String,
}

impl Url {
    /// Reads a URL, or `HOST:PORT`.
    ///
    /// # Errors
    /// What is wrong. It does not repeat the text, which may hold a password.
    pub fn parse(text: &str) -> Result<Url, &'static str> {
        const MALFORMED: &str = "it must be one URL with a host, without spaces or a query";
        if text.contains('@') {
            return Err("a login belongs in the profile");
        }
        // `Uri` accepts all of these, but here they are a mistake or a list of URLs.
        if !text.is_ascii() || text.contains(['?', '#', ',']) {
            return Err(MALFORMED);
        }
        let has_scheme = text.contains("://");
        let prefix = if has_scheme { "" } else { "http://" };
        let uri: Uri = format!("{prefix}{text}").parse().map_err(|_| MALFORMED)?;
        let (has_tls, default_port) = match uri.scheme_str() {
            Some("http") => (false, 80),
            Some("https") => (true, 443),
            _ => return Err("it must begin with http:// or https://"),
        };
        let authority = uri.authority().filter(|it| !it.host().is_empty());
        let authority = authority.ok_or(MALFORMED)?;
        let port = if authority.as_str() == authority.host() {
            default_port
        } else {
            authority.port_u16().ok_or("its port is no number")?
        };
        Ok(Url {
            has_tls,
            has_scheme,
            host: authority.host().to_owned(),
            port,
            base: uri.path().trim_end_matches('/').to_owned(),
        })
    }
}

/// A client of one server. It uses no proxy and follows no redirect, so a login goes nowhere else.
pub struct HttpClient {
    agent: Agent,
    /// Replaces `agent` for a call with a login, if that must stay on this machine.
    loopback_agent: Option<Agent>,
    url: Url,
    authorization: Option<String>,
    login: Option<Login>,
    /// Whether the server has refused a call without a ticket. Each refusal is in its audit log.
    shows_tickets: AtomicBool,
    patience: Duration,
    body_bytes_max: u64,
}

impl HttpClient {
    /// Without `tls`, it trusts the system's authorities. `is_guessed` says that nobody has named
    /// the URL. Then a port of this machine may lack TLS, and no other gets a password, a token
    /// or a ticket in clear text. With `tls`, only a URL with `http://` in front asks for that.
    pub fn new(
        url: Url,
        tls: Option<Arc<ClientConfig>>,
        authorization: Option<String>,
        is_guessed: bool,
    ) -> HttpClient {
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .proxy(None)
            .max_redirects(0)
            .max_idle_age(REUSED_WITHIN)
            .build();
        let allows_clear_text = !is_guessed && (url.has_scheme || tls.is_none());
        let loopback_agent = (!url.has_tls && !allows_clear_text)
            .then(|| Agent::with_parts(config.clone(), LoopbackOnly, DefaultResolver::default()));
        let agent = if url.has_tls {
            Agent::with_parts(
                config,
                ProfileTls { tls, is_guessed },
                DefaultResolver::default(),
            )
        } else {
            config.into()
        };
        HttpClient {
            agent,
            loopback_agent,
            url,
            authorization,
            login: None,
            shows_tickets: AtomicBool::new(false),
            patience: PATIENCE,
            body_bytes_max: BODY_BYTES_MAX,
        }
    }

    /// For the routes of an admin address that need no login. `https://` takes the profile's TLS.
    ///
    /// # Errors
    /// If the address or the profile is wrong.
    pub fn of_admin(address: &str) -> io::Result<HttpClient> {
        let url = Url::parse(address).map_err(io::Error::other)?;
        let profile = url
            .has_tls
            .then(crate::profile::current)
            .transpose()
            .map_err(io::Error::other)?;
        Ok(HttpClient::new(
            url,
            profile.and_then(|own| own.security.tls),
            None,
            false,
        ))
    }

    /// As [`HttpClient::of_admin`], with the profile's login. The profile may be that of another
    /// cluster, so only a URL with `http://` in front gets the login in clear text.
    ///
    /// # Errors
    /// If the address or the profile is wrong.
    pub fn of_admin_with_login(address: &str) -> io::Result<HttpClient> {
        let url = Url::parse(address).map_err(io::Error::other)?;
        let security = crate::profile::current()
            .map_err(io::Error::other)?
            .security;
        let own = crate::profile::current_http().map_err(io::Error::other)?;
        let is_guessed = !url.has_scheme;
        let http = HttpClient::new(url, security.tls, own.authorization, is_guessed);
        Ok(http.with_tickets_at_once(security.login))
    }

    /// For a route that refuses nobody, and shows more after a login.
    fn with_tickets_at_once(self, login: Option<Login>) -> HttpClient {
        let shows_tickets = AtomicBool::new(login.is_some() && self.authorization.is_none());
        HttpClient {
            login,
            shows_tickets,
            ..self
        }
    }

    /// If this login is one of Kerberos, a call that is refused is repeated with a ticket. The
    /// first attempt has none, because other servers refuse a header that they do not know.
    #[must_use]
    pub fn with_tickets(self, login: Option<Login>) -> HttpClient {
        HttpClient { login, ..self }
    }

    /// Sets how long the server may be silent, and the longest body of an answer.
    #[must_use]
    pub fn with_limits(self, patience: Duration, body_bytes_max: u64) -> HttpClient {
        HttpClient {
            patience,
            body_bytes_max,
            ..self
        }
    }

    /// The text of a page.
    ///
    /// # Errors
    /// As [`HttpClient::exchange`], or the status is not 200.
    pub fn page(&self, path: &str) -> io::Result<String> {
        match self.send("GET", path, "").map_err(explained)? {
            (StatusCode::OK, body) => Ok(String::from_utf8_lossy(&body).into_owned()),
            (status, _) => Err(io::Error::other(format!("it answers {status}"))),
        }
    }

    /// Sends a request. Returns the status and the body of the answer.
    ///
    /// # Errors
    /// If no whole answer comes within the limits.
    pub fn exchange(&self, method: &str, path: &str, body: &str) -> io::Result<(u16, Vec<u8>)> {
        let (status, answer) = self.send(method, path, body).map_err(explained)?;
        Ok((status.as_u16(), answer))
    }

    fn send(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<(StatusCode, Vec<u8>), ureq::Error> {
        let pass = || {
            let pass = self
                .login
                .as_ref()
                .map(|it| it.kerberos_pass(&self.url.host));
            pass.transpose().map(Option::flatten)
        };
        let pass = if self.shows_tickets.load(Ordering::Relaxed) {
            pass()?.unwrap_or_default()
        } else {
            let answer = self.send_as(self.authorization.as_deref(), method, path, body)?;
            let is_refused = matches!(answer.0, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
            match is_refused.then(pass).transpose()?.flatten() {
                Some(pass) => pass,
                None => return Ok(answer),
            }
        };
        self.shows_tickets.store(true, Ordering::Relaxed);
        let header = format!("Kerberos {}", STANDARD.encode(pass));
        self.send_as(Some(&header), method, path, body)
    }

    fn send_as(
        &self,
        authorization: Option<&str>,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<(StatusCode, Vec<u8>), ureq::Error> {
        let Url {
            host, port, base, ..
        } = &self.url;
        // The agent's connector adds TLS, whatever the scheme is.
        let mut request = Request::builder()
            .method(method)
            .uri(format!("http://{host}:{port}{base}{path}"))
            .header(header::ACCEPT, format!("{MEDIA_TYPE}, */*;q=0.1"))
            .header(header::CONTENT_TYPE, MEDIA_TYPE);
        let mut agent = &self.agent;
        if let Some(login) = authorization {
            request = request.header(header::AUTHORIZATION, login);
            agent = self.loopback_agent.as_ref().unwrap_or(agent);
        }
        let request = agent
            .configure_request(request.body(body)?)
            .timeout_connect(Some(self.patience.min(CONNECT_PATIENCE)))
            .timeout_per_read(Some(self.patience))
            .timeout_per_write(Some(self.patience))
            .build();
        let mut answer = agent.run(request)?;
        let body = answer
            .body_mut()
            .with_config()
            .limit(self.body_bytes_max)
            .read_to_vec()?;
        Ok((answer.status(), body))
    }
}

fn explained(error: ureq::Error) -> io::Error {
    match error {
        ureq::Error::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => error,
        ureq::Error::Io(_) | ureq::Error::Protocol(_) => io::Error::other(
            "the answer is not HTTP, or is cut off; with TLS, put https:// in front",
        ),
        ureq::Error::Timeout(_) => io::Error::new(io::ErrorKind::TimedOut, "no answer in time"),
        ureq::Error::BodyExceedsLimit(limit) => io::Error::other(format!(
            "the answer has more than {}",
            crate::output::bytes(limit)
        )),
        other => io::Error::other(other),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpListener};

    use super::*;

    /// Asks a server without TLS that gives this answer to anything.
    fn page(scheme: &str, is_guessed: bool, answer: &'static str) -> Result<String, String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = Url::parse(&format!("{scheme}://{}", listener.local_addr().unwrap())).unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let _ = stream.read_exact(&mut [0]);
                let _ = write!(stream, "HTTP/1.1 {answer}");
                let _ = stream.shutdown(Shutdown::Write);
                let _ = stream.read_to_end(&mut Vec::new());
            }
        });
        let client = HttpClient::new(url, None, None, is_guessed).with_limits(PATIENCE, 8);
        client.page("/").map_err(|error| error.to_string())
    }

    #[test]
    fn a_page_is_whole_or_an_error() {
        let chunked = "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n[\r\n2\r\n1]\r\n0\r\n\r\n";
        assert_eq!(page("http", false, chunked).unwrap(), "[1]");
        for (answer, words) in [
            ("200 OK\r\nContent-Length: 3\r\n\r\n[1", "cut off"),
            ("200 OK\r\n\r\n0123456789", "more than 8 B"),
            ("302 Found\r\nLocation: /other\r\n\r\n", "it answers 302"),
            ("\0\r\n\r\n", "not HTTP"),
        ] {
            let error = page("http", false, answer).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn only_a_guessed_url_may_lack_tls() {
        let answer = "200 OK\r\nContent-Length: 1\r\n\r\na";
        assert_eq!(page("https", true, answer).unwrap(), "a");
        assert!(page("https", false, answer).is_err());
    }

    #[test]
    fn a_login_leaves_this_machine_in_clear_text_only_for_a_url_that_asks_for_it() {
        // Linux leads 0.0.0.0 to this machine, but it is no loopback address.
        for (start, is_guessed, has_tls, is_sent) in [
            ("http://0.0.0.0", true, false, false),
            ("http://0.0.0.0", false, true, true),
            ("0.0.0.0", false, false, true),
            ("0.0.0.0", false, true, false),
            ("http://127.0.0.1", true, false, true),
            ("localhost", false, true, true),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let port = listener.local_addr().unwrap().port();
            let url = Url::parse(&format!("{start}:{port}")).unwrap();
            let roots = streambus_auth::rustls::RootCertStore::empty();
            let tls = ClientConfig::builder_with_provider(
                streambus_auth::tls::Ciphers::default().provider(),
            );
            let tls = tls
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots);
            let tls = has_tls.then(|| Arc::new(tls.with_no_client_auth()));
            let client = HttpClient::new(url, tls, Some("Basic YTpi".to_owned()), is_guessed);
            let client = client.with_limits(Duration::from_millis(500), 8);
            let error = client.page("/").unwrap_err().to_string();
            listener.set_nonblocking(true).unwrap();
            assert_eq!(listener.accept().is_ok(), is_sent, "{start}: {error}");
            assert_eq!(error.contains("clear text"), !is_sent, "{start}: {error}");
        }
    }

    #[test]
    fn a_ticket_stays_on_this_machine_like_a_password() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        let url = Url::parse(&format!("http://0.0.0.0:{port}")).unwrap();
        let client = HttpClient::new(url, None, None, true);
        let client = client.with_limits(Duration::from_millis(500), 8);
        for (header, is_sent) in [(Some("Kerberos YWI="), false), (None, true)] {
            let error = explained(client.send_as(header, "GET", "/", "").unwrap_err());
            assert_eq!(listener.accept().is_ok(), is_sent, "{error}");
        }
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
            "http://a:65536",
            "http://:1",
            "http://a b",
            "http://a/?b",
            "a:1,b:2",
            "http://a/\r\nX: y",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
