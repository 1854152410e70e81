//! Calls a node's HTTP routes.

use std::io::{BufRead, BufReader, Lines, Read};
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use streambus_auth::tls::Ciphers;
use ureq::http::{Request, Response};
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use ureq::{Agent, Body, BodyReader};

use crate::process::{Broker, eventually};

/// A node that hangs fails the test.
const CALL_TIMEOUT: Duration = Duration::from_mins(2);
/// A larger body waits for the server's consent, so that a refusal is read and breaks no write.
const EAGER_BODY_BYTES_MAX: usize = 64 << 10;

/// A caller of one node. Each call has a connection of its own.
#[derive(Clone)]
pub struct Http {
    origin: String,
    prefix: &'static str,
    headers: Vec<(String, String)>,
    authorities: Vec<Certificate<'static>>,
    identity: Option<ClientCert>,
}

impl Http {
    /// A caller of the REST API without a login. `scheme` is `http` or `https`.
    pub fn to(scheme: &str, broker: &Broker) -> Http {
        Http::at(scheme, broker.admin.port())
    }

    /// As [`Http::to`], for a port on loopback.
    pub fn at(scheme: &str, port: u16) -> Http {
        Http {
            origin: format!("{scheme}://127.0.0.1:{port}"),
            prefix: "/api/v1",
            headers: Vec::new(),
            authorities: Vec::new(),
            identity: None,
        }
    }

    /// The same caller with a header such as `Origin: null`. It replaces one of the same name.
    #[must_use]
    pub fn header(&self, line: &str) -> Http {
        let (name, value) = line.split_once(": ").unwrap();
        let mut http = self.clone();
        http.headers.retain(|(other, _)| other != name);
        http.headers.push((name.to_owned(), value.to_owned()));
        http
    }

    /// The same caller with a password.
    #[must_use]
    pub fn login(&self, user: &str, password: &str) -> Http {
        let proof = STANDARD.encode(format!("{user}:{password}"));
        self.header(&format!("Authorization: Basic {proof}"))
    }

    /// The same caller, who trusts the authority in this file.
    #[must_use]
    pub fn trusting(&self, ca_file: &Path) -> Http {
        Http {
            authorities: vec![certificate(ca_file)],
            ..self.clone()
        }
    }

    /// The same caller with a client certificate.
    #[must_use]
    pub fn certified(&self, cert_file: &Path, key_file: &Path) -> Http {
        let key = PrivateKey::from_pem(&std::fs::read(key_file).unwrap()).unwrap();
        Http {
            identity: Some(ClientCert::new_with_certs(&[certificate(cert_file)], key)),
            ..self.clone()
        }
    }

    /// The same caller for paths that do not begin with `/api/v1`.
    #[must_use]
    pub fn outside_the_api(&self) -> Http {
        Http {
            prefix: "",
            ..self.clone()
        }
    }

    fn agent(&self) -> Agent {
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::new_with_certs(&self.authorities))
            .client_cert(self.identity.clone())
            .unversioned_rustls_crypto_provider(Ciphers::default().provider());
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_global(Some(CALL_TIMEOUT));
        config.build().into()
    }

    /// Sends a line such as `GET /topics`, and returns when the head of the answer is there. A null
    /// body is none.
    pub fn send(&self, line: &str, body: &Value) -> Result<Response<Body>, ureq::Error> {
        let (method, path) = line.split_once(' ').unwrap();
        let url = format!("{}{}{path}", self.origin, self.prefix);
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let mut text = String::new();
        if !body.is_null() {
            text = body.to_string();
            request = request.header("Content-Type", "application/json");
        } else if !["POST", "PUT", "PATCH"].contains(&method) {
            return self.agent().run(request.body(()).expect(line));
        }
        if text.len() > EAGER_BODY_BYTES_MAX {
            request = request.header("Expect", "100-continue");
        }
        self.agent().run(request.body(text).expect(line))
    }

    /// The status and the text of an answer. Without a whole answer, they are 0 and the reason.
    pub fn text(&self, line: &str, body: &Value) -> (u16, String) {
        let answer = self.send(line, body).and_then(|answer| {
            let status = answer.status().as_u16();
            let mut bytes = Vec::new();
            answer.into_body().into_reader().read_to_end(&mut bytes)?;
            Ok((status, String::from_utf8_lossy(&bytes).into_owned()))
        });
        answer.unwrap_or_else(|error| (0, error.to_string()))
    }

    /// As [`Http::text`], with the answer as JSON. Other text becomes a string.
    pub fn call(&self, line: &str, body: &Value) -> (u16, Value) {
        let (status, text) = self.text(line, body);
        (status, text.parse().unwrap_or_else(|_| text.into()))
    }

    /// The body of a call that must have this status.
    #[track_caller]
    pub fn expect(&self, status: u16, line: &str, body: &Value) -> Value {
        let (found, answer) = self.call(line, body);
        assert_eq!(found, status, "{line}: {answer}");
        let error = &answer["error"];
        assert_eq!(
            status >= 400,
            error["code"].is_string() && error["message"].is_string(),
            "{answer}"
        );
        answer
    }

    /// The body of a call without one, which must have this status.
    #[track_caller]
    pub fn bare(&self, status: u16, line: &str) -> Value {
        self.expect(status, line, &Value::Null)
    }

    /// The body of a `GET` that must succeed.
    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.bare(200, &format!("GET {path}"))
    }

    /// Waits until a part of an answer has this value.
    pub fn until(&self, path: &str, pointer: &str, value: &Value) {
        eventually(&format!("{path} has {value} at {pointer}"), || {
            let (_, answer) = self.call(&format!("GET {path}"), &Value::Null);
            answer.pointer(pointer) == Some(value)
        });
    }

    /// Opens a stream of server-sent events, which must succeed.
    #[track_caller]
    pub fn events(&self, path: &str) -> EventStream {
        let answer = self.send(&format!("GET {path}"), &Value::Null).unwrap();
        let status = answer.status();
        let mut body = answer.into_body();
        assert_eq!(status, 200, "{path}: {:?}", body.read_to_string());
        EventStream(BufReader::new(body.into_reader()).lines())
    }
}

/// The data of each server-sent event. A stream that breaks off fails the test.
pub struct EventStream(Lines<BufReader<BodyReader<'static>>>);

impl Iterator for EventStream {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        self.0
            .find_map(|line| line.unwrap().strip_prefix("data: ")?.parse().ok())
    }
}

fn certificate(file: &Path) -> Certificate<'static> {
    Certificate::from_pem(&std::fs::read(file).unwrap()).unwrap()
}

/// One field of each item of a page.
pub fn column(page: &Value, field: &str) -> Value {
    let items = page["items"].as_array().unwrap().iter();
    items.map(|item| item[field].clone()).collect()
}

/// A text as one part of a path or a query.
pub fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
