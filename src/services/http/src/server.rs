//! Accepts connections, and passes their requests to a router.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{ConnectInfo, Request};
use axum::http::header::{CONNECTION, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use streambus_runtime::{StopSignal, Stopper, catch_async};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::Peer;
use crate::admission::{Admission, Place};
use crate::http::{error, is_probe};
use crate::stream::TimedStream;

/// Returns the settings of TLS for the next connection. They change when a certificate does.
pub type CurrentTls = Box<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// The pause after an accept failed because file descriptors or memory ran out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The longest head of a request: 64 KiB of URL, 32 KiB of token, and the other headers.
const HEAD_BYTES_MAX: usize = 128 << 10;

/// A connection with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

/// What the connections of one port share.
pub(crate) struct Server {
    pub(crate) router: Router,
    pub(crate) tls: Option<CurrentTls>,
    pub(crate) admission: Arc<Admission>,
    /// At this signal, connections close after their current request.
    pub(crate) stop: StopSignal,
    /// Dropped after the last connection.
    pub(crate) _serving: Stopper,
}

impl Server {
    /// Accepts connections until the future is dropped.
    pub(crate) async fn accept(self: &Arc<Self>, listener: &TcpListener) -> Result<(), String> {
        loop {
            match listener.accept().await {
                Ok((stream, address)) => {
                    let (place, evicted) = self.admission.admit().await;
                    let serving = Box::pin(Arc::clone(self).serve(stream, address, place));
                    tokio::spawn(async move { evicted.unless_set(serving).await });
                    // An evicted connection closes its socket before the next one is accepted.
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "an HTTP connection was not accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn serve(self: Arc<Self>, stream: TcpStream, address: SocketAddr, place: Arc<Place>) {
        let server_address = stream.local_addr().ok().map(|it| it.ip().to_canonical());
        let stream = TimedStream::new(stream, Arc::clone(&place));
        let mut peer = Peer {
            address,
            server_address,
            has_tls: self.tls.is_some(),
            certificate: None,
            shares: self.admission.shares.clone(),
        };
        let socket: Box<dyn Socket> = if let Some(tls) = &self.tls {
            let handshake = TlsAcceptor::from(tls()).accept(stream);
            let Some(Ok(secured)) = self.stop.unless_set(handshake).await else {
                return;
            };
            let chain = secured.get_ref().1.peer_certificates().unwrap_or_default();
            peer.certificate = chain.first().map(|own| own.as_ref().into());
            Box::new(secured)
        } else {
            Box::new(stream)
        };
        let server = Arc::clone(&self);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(ConnectInfo(peer.clone()));
            Arc::clone(&server).answer(request, Arc::clone(&place))
        });
        // With `writev`, the connection makes no copy of an answer.
        let connection = http1::Builder::new()
            .max_buf_size(HEAD_BYTES_MAX)
            .writev(true)
            .serve_connection(TokioIo::new(socket), service);
        let mut connection = pin!(connection);
        if self.stop.unless_set(&mut connection).await.is_none() {
            connection.as_mut().graceful_shutdown();
            // An error means that the client has gone.
            let _ = connection.await;
        }
    }

    async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
        place: Arc<Place>,
    ) -> Result<Response, Infallible> {
        place.touch();
        let mut response = if is_probe(request.uri().path()) {
            self.route(request).await
        } else if let Some(call) = place.begin_call() {
            holding(self.route(request).await, call)
        } else {
            let calls = self.admission.calls_max;
            let message = format!("this port serves {calls} calls; try again, or ask another node");
            error(StatusCode::TOO_MANY_REQUESTS, "busy", &message)
        };
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            let retry_after = response.headers_mut().entry(RETRY_AFTER);
            retry_after.or_insert(HeaderValue::from_static("1"));
        }
        if self.admission.is_crowded() {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        Ok(response)
    }

    async fn route(&self, request: Request<Incoming>) -> Response {
        let routing = TowerToHyperService::new(self.router.clone()).call(request);
        match catch_async(routing).await {
            Ok(Ok(response)) => response,
            Err(bug) => error(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal",
                &bug.to_string(),
            ),
        }
    }
}

/// Keeps a value until the body of the response has ended.
pub fn holding(response: Response, held: impl Send + Unpin + 'static) -> Response {
    response.map(|body| Body::new(HoldingBody { body, _held: held }))
}

struct HoldingBody<T> {
    body: Body,
    _held: T,
}

impl<T: Unpin> HttpBody for HoldingBody<T> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
