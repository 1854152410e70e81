//! Asks to cores of other nodes, with a derived encoding. CONTRIBUTING.md has the steps to add one.

mod compacted_ends;
mod cut_steps;
mod log_starts;
mod share_members;
mod shares;
mod tenant_connections;
#[cfg(any(test, feature = "testing"))]
mod testing;
mod usage;

use std::pin::Pin;
use std::rc::Rc;

use streambus_metadata::derived::Derived;

use super::Shard;
use super::quotas::messages;
pub use cut_steps::{CutEnd, CutFindings, CutOffset, TopicList};
pub use log_starts::log_starts;
pub use share_members::SessionEvent;
pub use share_members::{BacklogMark, SessionAdvice};
pub(super) use shares::append_dead_letters;
pub use shares::{open_shares, sync_share_progress};
pub use tenant_connections::tenant_connections;
pub use usage::cluster_usage;

/// A message to a core of another node, which answers it.
pub trait RemoteAsk: Into<AnyRemoteAsk> {
    /// What the other core sends back.
    type Answer: Derived;

    /// Runs on the other core.
    fn answer(self, shard: Rc<Shard>) -> impl Future<Output = Self::Answer>;
}

/// Generates [`AnyRemoteAsk`], its dispatch, and a golden test of each answer, from a list of asks.
macro_rules! remote_asks {
    ($($(#[$when:meta])* $number:literal => $module:ident::$name:ident since $version:literal;)*) => {
        $($(#[$when])* pub use $module::$name;)*

        streambus_metadata::derived_enum! {
            /// Any [`RemoteAsk`].
            pub enum AnyRemoteAsk {
                $($(#[$when])* $number => $name($name) since $version;)*
            }
        }

        impl AnyRemoteAsk {
            /// Runs the ask on this core, and returns the encoded answer. The future is boxed, so
            /// that only this crate compiles it.
            pub fn answer(self, shard: Rc<Shard>) -> Pin<Box<dyn Future<Output = Vec<u8>>>> {
                match self {
                    $($(#[$when])* Self::$name(ask) => Box::pin(async move {
                        (*ask).answer(shard).await.to_archive()
                    }),)*
                }
            }
        }

        #[cfg(test)]
        #[allow(non_snake_case, reason = "a test has the name of its ask")]
        mod golden_answers {
            use streambus_metadata::derived::{Golden, assert_golden};

            use super::*;

            $(
                $(#[$when])*
                #[test]
                fn $name() {
                    type Answer = <super::$name as RemoteAsk>::Answer;
                    let bytes = <Answer as Golden>::sample().to_archive();
                    assert_golden("the answer", &bytes, <Answer as Golden>::BYTES);
                    assert!(Answer::from_archive(&bytes).is_some());
                    streambus_shards::sim::mutated(&[bytes], |bytes| {
                        let _ = Answer::from_archive(bytes);
                    });
                }
            )*
        }
    };
}

// Each line has the ask's number on the wire, and the first cluster version that sends the ask. The
// number of a removed ask is never used again.
remote_asks! {
    50 => tenant_connections::CountNodeConnections since 2;
    60 => messages::ExchangeQuotas since 2;
    200 => log_starts::FindLogStarts since 3;
    210 => shares::SyncShares since 3;
    211 => shares::AppendDeadLetters since 3;
    212 => shares::OpenShares since 3;
    213 => share_members::AboutMember since 4;
    214 => share_members::WatchShares since 4;
    220 => usage::WeighNode since 4;
    230 => compacted_ends::FindCompactedEnds since 6;
    245 => cut_steps::CutStep since 6;
    #[cfg(any(test, feature = "testing"))]
    65_535 => testing::CountPartitions since 2;
}
