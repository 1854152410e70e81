//! What carries the bytes of a connection.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;

use streambus_shards::{BufMut, Stream, yield_if_needed};

use super::pipe::PipeEnd;

/// Clones share the connection, so that one task can read while another writes.
#[derive(Debug, Clone)]
pub(super) enum Socket {
    Tcp(Stream),
    /// To a service of this node.
    InProcess(Rc<PipeEnd>),
}

impl Socket {
    /// See [`Stream::read`].
    pub(super) async fn read(&self, mut buf: BufMut) -> (io::Result<usize>, BufMut) {
        match self {
            Socket::Tcp(stream) => stream.read(buf).await,
            Socket::InProcess(pipe) => {
                // A fast service always has more.
                yield_if_needed().await;
                let room = buf.remaining();
                let read =
                    poll_fn(|cx| pipe.poll_receive(cx, room, |bytes| buf.extend_from_slice(bytes)));
                (Ok(read.await), buf)
            }
        }
    }

    /// Closes both directions.
    pub(super) fn shutdown(&self) {
        match self {
            Socket::Tcp(stream) => stream.shutdown(),
            Socket::InProcess(pipe) => pipe.close(),
        }
    }
}
