//! The files of tiered storage. Nothing here reads or writes one: see [`ObjectStore`].
//!
//! ```text
//! clusters/CLUSTER                                            says whose the prefix is
//! claims/NODE-INCARNATION-LOCK-BEAT-STATE                     says that a node runs
//! CLUSTER/manifests/TOPIC.ERA/PARTITION/GENERATION-RANDOM     a manifest
//! CLUSTER/data/TOPIC.ERA/PARTITION/END-GENERATION-RANDOM      an object or a page
//! ```
//!
//! An **object** has consecutive batches of a partition, and an index. A **manifest** lists the
//! objects, the older ones through a tree of **pages**. Each change writes a manifest of the next
//! **generation**, which counts once the partition's head in the metadata names it. No such file
//! changes, and no name is used twice. Each file has the checksums of those that it names.
//!
//! Numbers are little-endian. A list or a text begins with its length in four bytes.

#![forbid(unsafe_code)]

mod claims;
mod entry;
mod manifest;
mod names;
mod object;
mod store;
#[cfg(test)]
mod tests;
mod transactions;

pub use claims::{CLAIMS, claim_name, parse_claim};
pub use entry::{Entry, Extent};
pub use manifest::{Manifest, TopicFacts};
pub use names::{CLUSTERS, FileId, ListedFile, PartitionFolder, TopicFolder, marker_of};
pub use object::{Block, ObjectIndex, ObjectWriter};
pub use store::{Listing, ObjectStore, StoreCall};
pub use transactions::OpenTransactions;
