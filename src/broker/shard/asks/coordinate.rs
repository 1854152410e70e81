//! Passes a request to a coordinator on another core.

use std::rc::Rc;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_rules::groups::Answer;
use streambus_shards::Traffic;

use super::Ask;
use crate::Shard;

/// A client's request for a coordinator, as sent between cores.
#[derive(Debug, Clone)]
pub struct CoordinatorRequest {
    /// The topic in which coordinators of this kind keep their state.
    pub topic: &'static str,
    /// The group that the request is about. Empty if it concerns all groups of a core.
    pub subject: Box<str>,
    /// The version of the response.
    pub version: i16,
    /// The client's id.
    pub client_id: Box<str>,
    /// The client's address.
    pub client_host: Box<str>,
    /// The client's library.
    pub software: Box<str>,
    /// The API of the message.
    pub api: ApiKey,
    /// The version in which the message is encoded.
    pub message_version: i16,
    /// The message.
    pub message: Box<[u8]>,
}

/// A request for a coordinator of another core.
#[derive(Debug, Clone)]
pub struct Coordinate(pub Box<CoordinatorRequest>);

impl Ask for Coordinate {
    /// The response. The error is for the client if the core has no such coordinator, or is still
    /// loading it.
    type Answer = Result<Box<Answer>, ErrorCode>;

    const TRAFFIC: Traffic = Traffic::Groups;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        match shard.coordinators.observers.of(self.0.topic).pop() {
            Some(coordinator) => coordinator.handle(self.0).await.map(Box::new),
            None => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }
}
