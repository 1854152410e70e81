//! How a call uses a connection, and how it tries again.
//!
//! These are macros, because the compiler cannot prove that the future of an async closure is
//! `Send`. The body of each looks like a closure and may `.await`.

use std::time::Duration;

use super::{AsyncClient, RETRY_PAUSE};
use crate::error::ClientError;
use crate::member::GroupError;
use crate::reaction::{Reaction, reaction};
use crate::transactional::TransactionError;

/// Works with the connection to a broker (`None`: to any), and forgets the connection if it fails.
macro_rules! on_link {
    ($client:expr, $broker:expr, |$link:ident| $work:expr) => {{
        let (client, broker) = (&mut *$client, $broker);
        let linked = client.link(broker).await;
        match linked {
            Ok($link) => {
                let worked: Result<_, ClientError> = async { $work }.await;
                if worked.as_ref().is_err_and(ClientError::ends_connection) {
                    client.drop_link(broker);
                }
                worked
            }
            Err(error) => Err(error),
        }
    }};
}

/// Tries until it works, fails for good, or patience ends; at least once. Without a patience of its
/// own, it has that of the client.
macro_rules! patiently {
    ($owner:expr, |$client:ident| $attempt:expr) => {
        patiently!($owner, $owner.config.patience, |$client| $attempt)
    };
    ($owner:expr, $patience:expr, |$client:ident| $attempt:expr) => {{
        let end_ms = $owner.after_ms($patience);
        let $client = &mut *$owner;
        loop {
            let tried: Result<_, ClientError> = async { $attempt }.await;
            match tried {
                Err(error) if $client.may_retry(&error, end_ms) => {}
                ended => break ended,
            }
            $client.pause_for_retry().await;
        }
    }};
}

/// Asks the broker that looks after a group, looking for it anew if that changed.
macro_rules! ask_coordinator {
    ($owner:expr, $group:expr, |$client:ident, $coordinator:ident| $ask:expr) => {
        patiently!($owner, |$client| {
            let $coordinator = $client
                .find_coordinator(CoordinatorOf::Group, $group)
                .await?;
            $ask
        })
    };
}

impl AsyncClient {
    /// The client's time after `patience`.
    pub(super) fn after_ms(&self, patience: Duration) -> u64 {
        let patience_ms = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX);
        self.now_ms().saturating_add(patience_ms)
    }

    /// Whether another try may succeed, and there is time for it.
    pub(super) fn may_retry(&self, error: &ClientError, end_ms: u64) -> bool {
        let passes = match error {
            ClientError::Transport(_)
            | ClientError::Transaction(TransactionError::Retriable(_))
            | ClientError::Group(GroupError::Retriable(_)) => true,
            ClientError::Refused { refusal, .. } => reaction(refusal.code) != Reaction::GiveUp,
            _ => false,
        };
        passes && self.now_ms() < end_ms
    }

    /// Between two tries the metadata is taken for doubtful.
    pub(super) async fn pause_for_retry(&mut self) {
        self.router.suspect();
        self.sleep(RETRY_PAUSE).await;
    }
}
