//! How a call uses a connection, and how it tries again.
//!
//! These are macros, because the compiler cannot prove that the future of an async closure is
//! `Send`. The body of each looks like a closure and may `.await`.

use std::time::Duration;

use super::AsyncClient;
use crate::retry::Retry;

/// Works with the connection to a broker (`None`: to any), and forgets the connection if it fails.
macro_rules! on_link {
    ($client:expr, $broker:expr, |$link:ident| $work:expr) => {{
        let client = &mut *$client;
        let broker = $broker;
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
        let retry = $crate::retry::Retry::within($patience);
        let $client = &mut *$owner;
        loop {
            let tried: Result<_, ClientError> = async { $attempt }.await;
            let Some(pause) = tried.as_ref().err().and_then(|it| retry.pause_after(it)) else {
                break tried;
            };
            drop(tried);
            $client.pause_for_retry(pause).await;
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
    /// The attempts of a call that begins now.
    pub(crate) fn retry(&self) -> Retry {
        Retry::within(self.config.patience)
    }

    /// Between two tries the metadata is taken for doubtful.
    pub(crate) async fn pause_for_retry(&mut self, pause: Duration) {
        self.router.suspect();
        self.sleep(pause).await;
    }
}
