//! What the broker knows of stored SQL queries. The service that keeps them implements
//! [`QueryService`] and the broker calls it, so neither depends on the other.

use std::pin::Pin;

use crate::in_process::Caller;
use crate::recovery::InternalTopic;

/// The topic of the stored queries. Each record names the user that its query acts as, so no ACL
/// gives access to it.
pub const CATALOGUE_TOPIC: &str = InternalTopic::QUERIES.name();
/// The topic of the workers' reports. No ACL gives access to it either.
pub const REPORTS_TOPIC: &str = InternalTopic::QUERY_REPORTS.name();
/// What the groups of workers end with. They have short sessions.
pub const GROUP_SUFFIX: &str = ".query-workers";
/// The largest body of a `CallQueries` request. A core copies it in one step.
pub const BODY_BYTES_MAX: usize = 1 << 20;

/// Whether only services and super users may use this topic.
pub fn is_reserved_topic(name: &str) -> bool {
    name == CATALOGUE_TOPIC || name == REPORTS_TOPIC
}

/// The service of a node. Data cores call it, so its methods must not block.
pub trait QueryService: Send + Sync {
    /// Says that [`CATALOGUE_TOPIC`] exists. Until the first call, the service only sleeps.
    fn wake(&self);

    /// Answers the body of a `CallQueries` request on another thread. `None` if too many wait.
    fn call(
        &self,
        caller: Caller,
        body: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send>>;
}
