//! One unary call of gRPC, on a connection that is kept.

use std::error::Error;
use std::sync::Arc;

use axum::http::{HeaderMap, Request};
use bytes::Bytes;
use h2::client::SendRequest;
use streambus_auth::rustls::ClientConfig;
use streambus_auth::rustls::pki_types::ServerName;
use streambus_auth::tls::client_from_files;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

use super::collector::Collector;

type CallResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// A connection, which ends when this is dropped.
struct Connection {
    requests: SendRequest<Bytes>,
    driver: JoinHandle<Result<(), h2::Error>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

pub(super) struct GrpcSender {
    collector: Collector,
    tls: Option<Arc<ClientConfig>>,
    connection: Option<Connection>,
    runtime: Runtime,
}

impl GrpcSender {
    pub(super) fn new(collector: Collector) -> Result<GrpcSender, String> {
        let mut tls = None;
        if collector.url.scheme_str() == Some("https") {
            let config = client_from_files(collector.ca_file.as_deref(), None);
            let mut config = config.map_err(|reason| format!("tracing.ca_file: {reason}"))?;
            Arc::make_mut(&mut config).alpn_protocols = vec![b"h2".to_vec()];
            tls = Some(config);
        }
        // One thread looks up names, however long that takes.
        let runtime = (Builder::new_current_thread()
            .max_blocking_threads(1)
            .enable_all())
        .build();
        Ok(GrpcSender {
            collector,
            tls,
            connection: None,
            runtime: runtime.map_err(|error| format!("spans can't be exported: {error}"))?,
        })
    }

    pub(super) fn send(&mut self, message: &[u8]) -> Result<(), String> {
        let collector = &self.collector;
        let tls = &self.tls;
        let kept = &mut self.connection;
        let sending = async {
            // The collector may have closed a kept connection, so a new one gets a second try.
            if let Some(mut connection) = kept.take()
                && let Ok(status) = call(&mut connection, collector, message).await
            {
                *kept = Some(connection);
                return Ok(status);
            }
            let mut connection = connect(collector, tls.clone()).await?;
            let status = call(&mut connection, collector, message).await?;
            *kept = Some(connection);
            CallResult::Ok(status)
        };
        let limited = async { tokio::time::timeout(collector.timeout, sending).await? };
        let status = self.runtime.block_on(limited);
        status.map_err(|error| error.to_string())?
    }
}

async fn connect(collector: &Collector, tls: Option<Arc<ClientConfig>>) -> CallResult<Connection> {
    let host = collector.url.host().unwrap_or_default();
    let host = host.trim_matches(['[', ']']);
    let usual_port = if tls.is_some() { 443 } else { 80 };
    let port = collector.url.port_u16().unwrap_or(usual_port);
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    let Some(tls) = tls else {
        return handshake(stream).await;
    };
    let name = ServerName::try_from(host.to_owned())?;
    handshake(TlsConnector::from(tls).connect(name, stream).await?).await
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> CallResult<Connection> {
    let (requests, connection) = h2::client::handshake(stream).await?;
    let driver = tokio::spawn(connection);
    Ok(Connection { requests, driver })
}

/// The outer error is one of the connection, the inner one the collector's answer.
async fn call(
    connection: &mut Connection,
    collector: &Collector,
    message: &[u8],
) -> CallResult<Result<(), String>> {
    let mut request = Request::post(&collector.url)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    request.headers_mut().extend(collector.headers.clone());
    let mut requests = connection.requests.clone().ready().await?;
    let (response, mut body) = requests.send_request(request, false)?;
    // A message begins with a flag for compression, and its length.
    let length = u32::try_from(message.len())?.to_be_bytes();
    body.send_data([&[0], &length[..], message].concat().into(), true)?;
    let (head, mut body) = response.await?.into_parts();
    if let Some(status) = status(&head.headers) {
        return Ok(status);
    }
    while let Some(part) = body.data().await {
        body.flow_control().release_capacity(part?.len())?;
    }
    let status = body.trailers().await?.as_ref().and_then(status);
    let no_grpc = || Err(format!("the collector answers {}, not gRPC", head.status));
    Ok(status.unwrap_or_else(no_grpc))
}

fn status(headers: &HeaderMap) -> Option<Result<(), String>> {
    let text = |name| headers.get(name)?.to_str().ok();
    Some(match text("grpc-status")? {
        "0" => Ok(()),
        code => {
            let message = text("grpc-message").unwrap_or_default();
            Err(format!(
                "the collector answers with status {code}: {message:.200}"
            ))
        }
    })
}
