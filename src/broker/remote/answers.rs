//! Answers the requests of other nodes' cores.

use std::cell::RefCell;
use std::rc::Rc;

use streambus_broker_peers::{Frame, Frames};
use streambus_broker_shard::Shard;
use streambus_broker_shard::remote::{Request, answer_remote};
use streambus_broker_shard::remote_asks::AnyRemoteAsk;

use super::wire::{put_answer, put_derived_answer, take_derived_ask, take_request};

/// A request of another core, with the number that its answer must have.
pub enum RemoteRequest {
    /// One about transactions or high watermarks.
    Partitions(u64, Box<Request>),
    /// Any other.
    Derived(u64, Box<AnyRemoteAsk>),
}

impl RemoteRequest {
    /// `None` if the frame is not one, or is malformed.
    pub fn take(frame: &Frame) -> Option<RemoteRequest> {
        if let Some((number, request)) = take_request(frame) {
            return Some(RemoteRequest::Partitions(number, Box::new(request)));
        }
        let (number, ask) = take_derived_ask(frame)?;
        Some(RemoteRequest::Derived(number, Box::new(ask)))
    }

    /// Does what it asks for, and adds the answer to `frames`.
    pub async fn answer(self, shard: &Rc<Shard>, frames: &RefCell<Frames>) {
        match self {
            RemoteRequest::Partitions(number, request) => {
                let transactions = &shard.coordinators.transactions;
                let results = answer_remote(transactions, &shard.messenger, *request).await;
                put_answer(&mut frames.borrow_mut(), number, &results);
            }
            RemoteRequest::Derived(number, ask) => {
                let answer = ask.answer(Rc::clone(shard)).await;
                put_derived_answer(&mut frames.borrow_mut(), number, &answer);
            }
        }
    }
}
