//! The HTTP API of a cluster's nodes.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use http::{Method, Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject as _};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::error::Error;
use crate::kubernetes::{Object as _, escaped};

/// Longer than a change of the metadata waits for a controller by default.
const ANSWER_WITHIN: Duration = Duration::from_secs(15);
/// The longest answer names each of 200,000 partitions a few times.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// A cluster holds up to 250,000 ACLs, and a page has 1,000.
const PAGES_MAX: usize = 250;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// How the operator trusts the nodes, and logs in.
#[derive(Clone, Default)]
pub(crate) struct Credentials {
    tls: Option<TlsConnector>,
    authorization: Option<String>,
}

impl Credentials {
    /// Uses TLS, and trusts only the authorities in this PEM text.
    pub(crate) fn trust(&mut self, pem: &str) -> Result<(), Error> {
        let mut roots = rustls::RootCertStore::empty();
        let pem = pem.trim_start_matches('\u{feff}');
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
        if roots.is_empty() {
            let message =
                "ca.crt of the TLS Secret has no certificate; put the authority there, as PEM";
            return Err(Error::Invalid(message.to_owned()));
        }
        #[expect(
            deprecated,
            reason = "kube uses ring too; aws-lc would add minutes to each build"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring has them")
            .with_root_certificates(roots);
        self.tls = Some(TlsConnector::from(Arc::new(config.with_no_client_auth())));
        Ok(())
    }

    pub(crate) fn log_in(&mut self, user: &str, password: &str) {
        let pair = base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"));
        self.authorization = Some(format!("Basic {pair}"));
    }
}

/// The admin port of one node.
#[derive(Clone)]
pub(crate) struct Broker {
    /// The Pod's own address, because DNS may still name the previous Pod's.
    pub(crate) address: SocketAddr,
    /// The name in the node's certificate.
    pub(crate) host: String,
    pub(crate) credentials: Credentials,
}

impl Broker {
    pub(crate) async fn get(&self, path: &str) -> Result<Value, Error> {
        self.send(Method::GET, path, None).await
    }

    /// As `send`, with `None` for what does not exist.
    pub(crate) async fn find(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Option<Value>, Error> {
        match self.send(method, path, body).await {
            Err(Error::Refused { status: 404, .. }) => Ok(None),
            other => other.map(Some),
        }
    }

    /// All items of a list. `path` ends with `?` or `&`.
    pub(crate) async fn list(&self, path: &str) -> Result<Vec<Value>, Error> {
        let (mut found, mut cursor) = (Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let page = self.get(&format!("{path}limit=1000{cursor}")).await?;
            found.extend_from_slice(page.items("/items"));
            match page["next_cursor"].as_str() {
                Some(next) => cursor = format!("&cursor={}", escaped(next)),
                None => return Ok(found),
            }
        }
        Err(Error::Unreachable(format!(
            "{path} has more than {PAGES_MAX} pages"
        )))
    }

    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, Error> {
        let unreachable =
            |why: String| Error::Unreachable(format!("cannot ask {}: {why}", self.host));
        let answer = timeout(
            ANSWER_WITHIN,
            Box::pin(self.call(method.clone(), path, body)),
        )
        .await;
        let answer = answer.map_err(|_| unreachable("it did not answer in time".to_owned()))?;
        let (status, bytes) = answer.map_err(|error| unreachable(error.to_string()))?;
        let answer = serde_json::from_slice::<Value>(&bytes);
        if (200..300).contains(&status) {
            return answer.map_err(|_| unreachable("its answer is not JSON".to_owned()));
        }
        // The registry has Confluent's shape of errors.
        let answer = answer.unwrap_or_default();
        let said = answer["error"]["message"]
            .as_str()
            .or(answer["message"].as_str());
        let what = path.split('?').next().unwrap_or(path);
        let message = format!(
            "{method} {what}: {status}: {}",
            said.unwrap_or("no reason given")
        );
        Err(Error::Refused { status, message })
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Bytes), Failure> {
        let mut request = Request::builder().method(method).uri(path);
        request = request.header(
            header::HOST,
            format!("{}:{}", self.host, self.address.port()),
        );
        if let Some(authorization) = &self.credentials.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(Full::from(body.map_or_default(Value::to_string)))?;
        let stream = TcpStream::connect(self.address).await?;
        match &self.credentials.tls {
            Some(tls) => {
                let name = ServerName::try_from(self.host.clone())?;
                exchange(tls.connect(name, stream).await?, request).await
            }
            None => exchange(stream, request).await,
        }
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> Result<(u16, Bytes), Failure> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut answer = pin!(async {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?;
        Ok((head.status.as_u16(), body.to_bytes()))
    });
    tokio::select! {
        answer = &mut answer => answer,
        // The connection may end with the answer's last byte. If it failed, so does the answer.
        _ = connection => answer.await,
    }
}
