//! The transactions that span a border between objects. A failback that removes a marker must also
//! remove the objects that rely on it.

use std::collections::BTreeMap;

use streambus_metadata::codec::{Bytes, put_length};
use streambus_proto::ids::{Offset, ProducerId};
use streambus_proto::records::BatchView;

use crate::entry::{put_numbers, take_offset};

/// The transactions that are open at some offset: a list of producer i64, first offset i64.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenTransactions(BTreeMap<ProducerId, Offset>);

impl OpenTransactions {
    /// Moves behind the next batch.
    pub fn pass(&mut self, batch: &BatchView<'_>) {
        let Some(producer) = batch.producer_id() else {
            return;
        };
        if batch.attributes().is_control() {
            self.0.remove(&producer);
        } else if batch.attributes().is_transactional() {
            self.0.entry(producer).or_insert(batch.base_offset());
        }
    }

    /// Where the oldest one begins.
    pub fn first_offset(&self) -> Option<Offset> {
        self.0.values().copied().min()
    }

    /// Forgets those of other producers. An unclean election may have dropped their markers.
    pub fn retain(&mut self, is_known: impl Fn(ProducerId) -> bool) {
        self.0.retain(|producer, _| is_known(*producer));
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_length(out, self.0.len());
        for (producer, first) in &self.0 {
            put_numbers(out, &[producer.0, first.0]);
        }
    }

    pub(crate) fn take(input: &mut Bytes<'_>) -> Option<OpenTransactions> {
        let pairs = input.many(|input| Some((ProducerId(input.i64()?), take_offset(input)?)))?;
        Some(OpenTransactions(pairs.into_iter().collect()))
    }
}
