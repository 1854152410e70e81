//! What a fetch does in addition if it names a view. The core of the partition does the filtering.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_shard::asks::{ReadOutcome, ViewRead};
use streambus_metadata::MetadataIndex;
use streambus_proto::error_code::ErrorCode;
use streambus_rules::views::Filter;

use crate::call::Call;
use crate::fetch_reads::FetchReads;
use crate::read_position::ReadPosition;

/// The most bytes of batches and decompressed records that one fetch scans on a core. After that it
/// is answered, with a marker if nothing has matched.
const SCAN_BYTES_MAX: usize = 16 << 20;
/// The longest wait of a fetch with a view. The hidden batches that it waits past stay decoded for
/// twice as long.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(30);

/// The read of a view. A client with a quota scans no more than it could fetch from the base.
pub(super) fn read_of(call: &Call, filter: &Arc<Filter>, first_bytes_max: usize) -> ViewRead {
    ViewRead {
        first_bytes_max,
        filter: Arc::clone(filter),
        scan_bytes_max: SCAN_BYTES_MAX.min(call.payments().fetch_bytes_max()),
    }
}

/// What these reads have scanned and not returned. Quotas count it like returned bytes.
pub(super) fn hidden_bytes(outcomes: &[ReadOutcome]) -> usize {
    let hidden = |it: &ReadOutcome| Some(it.view?.scanned_bytes.saturating_sub(it.bytes()));
    outcomes.iter().filter_map(hidden).sum()
}

/// Whether these reads must be repeated, because a view has changed, or because its first record
/// needs more memory than was reserved. Pays for their scans then.
pub(super) fn must_read_again(
    call: &Call,
    wanted: &[ReadPosition],
    reads: &mut FetchReads,
    index: MetadataIndex,
) -> bool {
    let counts = reads.outcomes.iter().filter_map(|outcome| outcome.view);
    let unreserved_bytes = counts.map(|it| it.unreserved_bytes).max().unwrap_or(0);
    reads.view_record_bytes = reads.view_record_bytes.max(unreserved_bytes);
    let is_repeated = unreserved_bytes > 0 || are_outdated(call, wanted, reads, index);
    if is_repeated {
        call.payments().pay_fetch(hidden_bytes(&reads.outcomes));
    }
    is_repeated
}

/// Whether a view of these reads has changed its filter, or may no longer be read. A long scan
/// must not return a key that was revoked while it ran. `index` names the metadata before the scan.
fn are_outdated(
    call: &Call,
    wanted: &[ReadPosition],
    reads: &mut FetchReads,
    index: MetadataIndex,
) -> bool {
    if call.fetches().metadata_index() == index {
        return false;
    }
    let resolved = wanted
        .iter()
        .zip(&reads.keys)
        .filter(|(_, key)| key.is_ok());
    resolved.zip(&reads.items).any(|((wanted, _), item)| {
        item.view.as_ref().is_some_and(|view| {
            let topic = call.resolve_to_read(&wanted.topic, &mut reads.topic);
            !topic
                .is_ok_and(|it| it.id == item.key.topic && it.filter.as_ref() == Some(&view.filter))
        })
    })
}

/// Makes the waits for views count only records that match.
pub(super) fn filter_waits(reads: &mut FetchReads) {
    let counts = reads.outcomes.iter().filter_map(|outcome| outcome.view);
    let scanned_bytes: usize = counts.map(|counts| counts.scanned_bytes).sum();
    let resolved = reads.keys.iter().zip(&reads.outcomes);
    let outcomes = resolved.filter(|(key, _)| key.is_ok());
    for ((wait, item), (_, outcome)) in reads.waits.iter_mut().zip(&reads.items).zip(outcomes) {
        // After an error, any change of the partition is a reason to read again.
        let view = item.view.as_ref();
        let view = view.filter(|_| outcome.error == ErrorCode::None);
        wait.view = view.map(|view| ViewRead {
            scan_bytes_max: view.scan_bytes_max.saturating_sub(scanned_bytes),
            ..view.clone()
        });
    }
}

/// Waits until the metadata are newer than `index`, if the fetch has views. A view may then have
/// another filter, or be gone, without any change of its partitions.
pub(super) async fn changed(call: &Call, has_views: bool, index: MetadataIndex) {
    if has_views {
        // Boxed, so that the future of every fetch does not grow by it.
        Box::pin(call.fetches().metadata_changed(index)).await;
    } else {
        pending::<()>().await;
    }
}
