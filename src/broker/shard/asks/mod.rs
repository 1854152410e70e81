//! The requests that one core may send to another, one file each.
//!
//! An ask is a type that travels to another core and runs there. Its answer is a type of its own.
//! Both own their data and are `Send`. Record bytes travel as reference-counted slices, so a hop
//! copies none. To add an ask, write its file and add its line to [`asks!`].

mod absorb;
mod append;
mod append_mirrored;
mod await_records;
mod coordinate;
mod count_connections;
mod delete_records;
mod describe_tier;
mod disk_rooms;
mod dropping_topics;
mod find_epoch_end;
mod find_former_replicas;
mod find_keys;
mod find_offset;
mod find_transactions;
mod list_producers;
mod look_at_disks;
mod messenger;
mod owners;
mod partition_sizes;
mod pass_throttle;
mod read;
mod read_for_move;
mod renew_lease;
mod serve_peer;
mod settle_mirror;
mod share;
mod stop;
mod submit;
mod transact;
mod write_markers;

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use streambus_shards::Traffic;

use super::Shard;
use super::quotas::messages::ExchangeQuotas;
use super::remote_asks::{AboutMember, CutStep, WatchShares};
pub use crate::reader::SearchFailure;
pub use crate::views::{ViewCounts, ViewRead};
pub use crate::waiters::{ChangedWatches, FetchEntry};
pub use absorb::Absorb;
pub use append::append;
pub use append::{
    Acks, Append, AppendItem, AppendOrigin, AppendOutcome, AppendReceipt, AppendRefusal,
    ConnectionKey, PendingAppends, TransactionalWriter,
};
pub use append_mirrored::MirrorWriter;
pub use append_mirrored::append_mirrored;
pub use append_mirrored::{AppendMirrored, MirrorOutcome, MirrorPosition, MirroredBatches};
pub use await_records::await_records;
pub use await_records::{AwaitItem, AwaitRecords};
pub use coordinate::{Coordinate, CoordinatorRequest};
pub use count_connections::CountConnections;
pub use delete_records::DeleteRecords;
pub use describe_tier::DescribeTier;
pub use disk_rooms::disk_rooms;
pub use disk_rooms::{DiskRoom, DiskRooms};
pub use dropping_topics::DroppingTopics;
pub use find_epoch_end::FindEpochEnd;
pub use find_former_replicas::{FindFormerReplicas, FoundReplica};
pub use find_keys::{FindKeys, FoundKeys, RecordKeys};
pub use find_offset::{EARLIEST, FindOffset, FoundOffset, LATEST};
pub use find_transactions::{DescribeTransaction, ListTransactions};
pub use find_transactions::{describe_transaction, list_transactions};
pub use list_producers::ListProducers;
pub use look_at_disks::{DiskTimes, LookAtDisks};
pub use messenger::{Messenger, RemoteAnswer};
pub use owners::Question;
pub use partition_sizes::{PartitionSize, PartitionSizes};
pub(super) use pass_throttle::NodeThrottle;
pub use pass_throttle::{PassThrottle, THROTTLE_CORE};
pub use read::Fetcher;
pub(super) use read::VisibleRecords;
pub use read::read;
pub use read::{Read, ReadEnd, ReadFrom, ReadItem, ReadOutcome};
pub use read_for_move::{MoveObstacle, MovedBatches, ReadForMove};
pub use renew_lease::RenewLease;
pub use serve_peer::ServePeer;
pub use serve_peer::pass_connection;
pub use settle_mirror::SettleLeaders;
pub use share::{AwaitShares, ShareExchange, ShareItem, ShareOutcome, ShareTerms};
pub use share::{await_shares, exchange_shares};
pub use stop::{AwaitStart, BeginStop, ConnectionsClosed};
pub use submit::{CONTROLLER_CORE, SubmitCommand};
pub use transact::TransactionLink;
pub use transact::transact;
pub use transact::{PendingListings, Transact, TransactOutcome, TransactionService};
pub(super) use write_markers::MarkerWriter;
pub use write_markers::write_markers_here;
pub use write_markers::{MarkerOutcome, MarkerPlace, WriteMarkers};

/// Work that a core does for another core, or for itself.
pub trait Ask: Send + 'static {
    /// The result.
    type Answer: Send + 'static;

    /// The kind of traffic. Each kind has its own limit of asks in flight, its tickets, so that
    /// asks that wait long can't block the others.
    const TRAFFIC: Traffic = Traffic::Work;

    /// Does the work on the core that was asked. Asks from one core start in order: what this does
    /// before its first `.await` happens in that order. The work is dropped if the asking core no
    /// longer waits for the answer.
    fn run(self, shard: Rc<Shard>) -> impl Future<Output = Self::Answer> + 'static;
}

/// An ask that is in the list of [`asks!`], so that it can travel.
pub trait MeshAsk: Ask {
    /// Wraps the ask for the mesh.
    fn wrap(self) -> AnyAsk;

    /// Unwraps its answer.
    fn unwrap(answer: AnyAnswer) -> Self::Answer;
}

macro_rules! asks {
    ($($name:ident($ask:ty),)*) => {
        /// An ask on its way to another core.
        pub enum AnyAsk {
            $(#[doc = "See the type."] $name($ask),)*
        }

        /// The answer to the ask of the same name.
        pub enum AnyAnswer {
            $(#[doc = "See the type."] $name(<$ask as Ask>::Answer),)*
        }

        $(impl MeshAsk for $ask {
            fn wrap(self) -> AnyAsk {
                AnyAsk::$name(self)
            }

            fn unwrap(answer: AnyAnswer) -> Self::Answer {
                match answer {
                    AnyAnswer::$name(answer) => answer,
                    _ => unreachable!("an ask is answered by its own `run`"),
                }
            }
        })*

        impl AnyAsk {
            fn run(self, shard: Rc<Shard>) -> Pin<Box<dyn Future<Output = AnyAnswer>>> {
                match self {
                    $(AnyAsk::$name(ask) => Box::pin(async move {
                        AnyAnswer::$name(ask.run(shard).await)
                    }),)*
                }
            }
        }
    };
}

asks! {
    AboutMember(Box<AboutMember>),
    Absorb(Absorb),
    Append(Append),
    AppendMirrored(AppendMirrored),
    AwaitRecords(AwaitRecords),
    AwaitShares(Box<AwaitShares>),
    BeginStop(BeginStop),
    ConnectionsClosed(ConnectionsClosed),
    Coordinate(Coordinate),
    CountConnections(CountConnections),
    CutStep(Box<CutStep>),
    DeleteRecords(Vec<DeleteRecords>),
    DescribeTier(Vec<DescribeTier>),
    DescribeTransaction(DescribeTransaction),
    DiskRooms(DiskRooms),
    DroppingTopics(DroppingTopics),
    ExchangeQuotas(Box<ExchangeQuotas>),
    FindEpochEnd(Vec<FindEpochEnd>),
    FindFormerReplicas(FindFormerReplicas),
    FindKeys(Vec<FindKeys>),
    FindOffset(Vec<FindOffset>),
    AwaitStart(AwaitStart),
    ListProducers(Vec<ListProducers>),
    ListTransactions(ListTransactions),
    LookAtDisks(LookAtDisks),
    PartitionSizes(PartitionSizes),
    PassThrottle(Box<PassThrottle>),
    Read(Read),
    ReadForMove(Box<ReadForMove>),
    RenewLease(RenewLease),
    ServePeer(ServePeer),
    SettleLeaders(SettleLeaders),
    ShareExchange(Box<ShareExchange>),
    Submit(SubmitCommand),
    Transact(Transact),
    WatchShares(Box<WatchShares>),
    WriteMarkers(WriteMarkers),
}

/// Each slot of a ring is as large as the largest ask or answer, and each hop copies it twice.
/// Large asks and answers must box their content.
const _: () = assert!(size_of::<AnyAsk>() <= 48 && size_of::<AnyAnswer>() <= 48);

impl Shard {
    /// Serves asks from other cores until this core stops. Behind a pointer, the loop is compiled
    /// in this crate, for speed.
    pub fn serve_mesh(self: Rc<Self>) -> Pin<Box<dyn Future<Output = ()>>> {
        let mesh = self.mesh.clone();
        Box::pin(async move {
            mesh.serve(move |_, ask: AnyAsk| ask.run(Rc::clone(&self)))
                .await;
        })
    }
}
