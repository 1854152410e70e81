//! Handles many entries of a request at the same time.
//!
//! An entry often needs an answer of another core or of the disk. One after the other, each entry
//! would wait for a wake-up of its own.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::wire::{Array, ArrayBuilder, Element};

use super::response_room::ResponseRoom;

/// The most names of one request that are described at the same time.
const DESCRIBED_AT_ONCE: usize = 32;

/// The cost of a description that needs no other core, in entries of a request.
const STEPS_OF_A_DESCRIPTION: usize = 4;

/// Calls `handle` for each entry, for at most `at_once` entries at the same time. Returns the
/// results in the order of the entries.
pub(super) async fn together<T, F: Future>(
    at_once: usize,
    entries: impl IntoIterator<Item = T>,
    mut handle: impl FnMut(T) -> F,
) -> Vec<F::Output> {
    let mut entries = entries.into_iter();
    let mut results = Vec::with_capacity(entries.size_hint().0);
    let mut steps = Steps::default();
    loop {
        let batch: Vec<F> = entries.by_ref().take(at_once).map(&mut handle).collect();
        if batch.is_empty() {
            return results;
        }
        steps.take(batch.len()).await;
        results.extend(join_all(batch).await);
    }
}

/// Describes each name once, in the order of the request. `flexible_from` is the response's first
/// flexible version.
///
/// A description may be many times as long as its name. So once the response has reached its limit,
/// `describe` gets the error for the remaining names. It is one after which clients ask again.
pub(super) async fn describe_each<'a, T: Element<'a>, F: Future<Output = T>>(
    call: &Call,
    flexible_from: i16,
    names: impl IntoIterator<Item = Cow<'a, str>>,
    mut describe: impl FnMut(Cow<'a, str>, Result<(), ErrorCode>) -> F,
) -> Result<Array<'a, T>, CloseReason> {
    let room = ResponseRoom::new(call);
    let mut described = ArrayBuilder::new(call.version, flexible_from);
    let names = without_repeats(names).await;
    let mut steps = Steps::default();
    for names in names.chunks(DESCRIBED_AT_ONCE) {
        steps.take(STEPS_OF_A_DESCRIPTION * names.len()).await;
        let names = names.iter().cloned();
        let before = described.written_bytes();
        for one in together(DESCRIBED_AT_ONCE, names, |name| {
            describe(name, room.check())
        })
        .await
        {
            described.write(&one)?;
        }
        room.add(described.written_bytes() - before);
    }
    Ok(described.finish())
}

/// Leaves out names that came before.
pub(super) async fn without_repeats<'a>(
    names: impl IntoIterator<Item = Cow<'a, str>>,
) -> Vec<Cow<'a, str>> {
    let mut steps = Steps::default();
    let mut seen = BTreeSet::new();
    let mut kept = Vec::new();
    for name in names {
        steps.next().await;
        if seen.insert(name.clone()) {
            kept.push(name);
        }
    }
    Steps::default().free(seen).await;
    kept
}

/// Waits for all futures. Returns the results in the order of the futures.
async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut waiting: Vec<Pin<Box<F>>> = futures.into_iter().map(Box::pin).collect();
    let mut done: Vec<Option<F::Output>> = waiting.iter().map(|_| None).collect();
    poll_fn(move |cx| {
        let mut pending = false;
        for (future, output) in waiting.iter_mut().zip(&mut done) {
            if output.is_none() {
                match future.as_mut().poll(cx) {
                    Poll::Ready(value) => *output = Some(value),
                    Poll::Pending => pending = true,
                }
            }
        }
        if pending {
            return Poll::Pending;
        }
        Poll::Ready(done.iter_mut().filter_map(Option::take).collect())
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use streambus_shards::{run_alone, sleep};

    use super::*;

    #[test]
    fn repeated_names_are_left_out() {
        // Proves that the first of each name stays, in order.
        run_alone(async {
            let names = ["b", "a", "b", "", "a", ""].map(Cow::from);
            assert_eq!(without_repeats(names).await, ["b", "a", ""]);
        })
        .expect("an executor");
    }

    #[test]
    fn entries_are_handled_together_within_a_bound() {
        // Proves that the results keep the order of the entries, whichever finishes first, and that
        // the number of entries in progress stays within the bound.
        run_alone(async {
            let now = Cell::new(0);
            let most = Cell::new(0);
            let handle = |entry: u64| {
                let now = &now;
                let most = &most;
                async move {
                    now.set(now.get() + 1);
                    most.set(most.get().max(now.get()));
                    sleep(Duration::from_millis(3 - entry % 3)).await;
                    now.set(now.get() - 1);
                    entry
                }
            };
            let entries: Vec<u64> = (0..10).collect();
            assert_eq!(together(4, entries.clone(), handle).await, entries);
            assert_eq!(most.get(), 4);
            assert_eq!(together(4, [], handle).await, [0; 0]);
        })
        .expect("an executor");
    }
}
