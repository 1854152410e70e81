//! Waits for the first of several connections.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use super::Link;
use crate::driver::transport::{Pending, Readiness, await_sockets};

/// How long each stream is waited for, if they must take turns.
const TURN: Duration = Duration::from_millis(2);

/// Returns when any link may have more bytes, or after `wait`, or earlier. Take all answers that
/// have come before this call. [`Link::wait_no_longer`] then has an answer or a failure.
pub(crate) fn await_any(mut links: Vec<&mut Link>, wait: Duration) -> Pending<'_, ()> {
    Box::pin(async move {
        let kinds = || links.iter().map(|link| link.stream.readiness());
        let sockets = kinds().map(|kind| match kind {
            Readiness::Socket(socket) => Some(socket),
            Readiness::Wakes | Readiness::Unknown => None,
        });
        if let Some(sockets) = sockets
            .collect::<Option<Vec<_>>>()
            .filter(|it| !it.is_empty())
        {
            let polls = links.iter().any(|link| link.polls);
            return await_sockets(&sockets, rustix::event::PollFlags::IN, wait, polls);
        }
        if links.len() == 1 || kinds().all(|kind| matches!(kind, Readiness::Wakes)) {
            let reads = links.into_iter().map(|link| Box::pin(link.listen(wait)));
            let mut reads: Vec<_> = reads.collect();
            return poll_fn(|cx| {
                let mut polls = reads.iter_mut().map(|read| read.as_mut().poll(cx));
                let first = polls.find(Poll::is_ready);
                first.unwrap_or(if reads.is_empty() {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                })
            })
            .await;
        }
        if let Some(link) = links.iter_mut().max_by_key(|link| link.heard_ms) {
            link.listen(wait.min(TURN)).await;
        }
    })
}
