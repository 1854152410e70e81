//! Checks transactions that copy numbered items to several logs and commit their position.
//!
//! A transaction appends the next items of its transactional id, each to any log, and commits the
//! position after them as its group's offset. So readers with `read_committed` must find each item
//! exactly once, in order, up to the committed offset, whatever happened to the producers.
//!
//! The last pass over all logs says what is committed. All earlier reads must agree with it. In the
//! terms of Adya and Elle, these are errors: an aborted read (G1a), an intermediate read (G1b), and
//! writes of one transactional id in different orders (G0). Allowed, as in Kafka: writes of
//! different ids interleave in any order, and a reader may see a committed transaction in one log
//! earlier than in another, because each log has its own marker.
//!
//! Circular information flow (G1c) needs no check. No transaction reads these logs, and
//! [`Rule::Undecided`] forbids a read before the decision, so no write-read cycle can form.

use std::collections::BTreeMap;

use streambus_proto::ids::Offset;

use super::{Breach, Rule};
use crate::history::{
    History, Log, ProgressRead, Read, ReadValue, Transaction, TransactionEnd, Value,
};

/// Checks a history of logs to which only such transactions write, and from which clients read only
/// committed records.
pub fn check(history: &History) -> Vec<Breach> {
    let mut breaches: Vec<Breach> = { history.reads.iter() }
        .filter_map(|read| early_or_foreign(history, read))
        .collect();
    breaches.extend({ history.progress.iter() }.filter_map(|read| progress(history, read)));
    breaches.extend(marker_twice(history));
    let is_passed = |log| history.passes.iter().any(|pass| pass.log == log);
    if !breaches.is_empty() || !history.live_logs().all(is_passed) {
        // Without a complete last pass there is nothing to compare with.
        return breaches;
    }
    let found = found(history);
    breaches.extend(seen_before(history, &found));
    let copies = copies(&found);
    for (number, transaction) in (0_u32..).zip(&history.transactions) {
        breaches.extend(outcome(number, transaction, &copies));
    }
    breaches.extend(orders(history, &found));
    breaches.extend(exactly_once(history, &copies));
    breaches
}

/// The transaction that wrote this record to this log.
fn transaction_of(history: &History, log: Log, value: Value) -> Option<&Transaction> {
    let transaction = history.transactions.get(value.producer as usize)?;
    let place = value.sequence.checked_sub(transaction.first)?;
    let there = transaction.items.get(place as usize)?;
    (*there == log).then_some(transaction)
}

/// A record that no transaction wrote to this log, or that was read before its producer asked for
/// the commit.
fn early_or_foreign(history: &History, read: &Read) -> Option<Breach> {
    let Read { log, offset, .. } = *read;
    let ReadValue::Value(value) = read.seen else {
        let what = format!("reader {} found garbage at {offset} of {log}", read.reader);
        return Some(Breach::new(Rule::Garbage, what));
    };
    let Some(transaction) = transaction_of(history, log, value) else {
        let what = format!("{value} at {offset} of {log} was never sent there");
        return Some(Breach::new(Rule::Phantom, what));
    };
    let asked = transaction.commit_invoked;
    let what = || {
        format!(
            "reader {} saw {value} at {offset} of {log} at {:?}; its commit was requested at {asked:?}",
            read.reader, read.at
        )
    };
    match asked {
        None => Some(Breach::new(Rule::AbortedRead, what())),
        Some(asked) if read.at < asked => Some(Breach::new(Rule::Undecided, what())),
        Some(_) => None,
    }
}

/// Two markers of one decision in one log: the second could end the producer's next transaction.
fn marker_twice(history: &History) -> Option<Breach> {
    let mut known = BTreeMap::new();
    history.markers.iter().find_map(|marker| {
        let log = marker.log;
        let offset = marker.offset;
        let decision = (marker.producer_id, marker.decision?);
        let other = *known.entry((log, decision)).or_insert(offset);
        let what = || format!("{decision:?} has markers at {other} and {offset} of {log}");
        (other != offset).then(|| Breach::new(Rule::MarkerTwice, what()))
    })
}

type ValuesByLog = BTreeMap<Log, BTreeMap<Offset, Value>>;

/// The records that the last pass read.
fn found(history: &History) -> ValuesByLog {
    let mut found = ValuesByLog::new();
    for pass in &history.passes {
        let own = history.reads.iter();
        let own = own.filter(|read| read.reader == pass.reader && read.log == pass.log);
        let records = own.filter_map(|read| match read.seen {
            ReadValue::Value(value) => Some((read.offset, value)),
            ReadValue::Garbage => None,
        });
        found.insert(pass.log, records.collect());
    }
    found
}

/// A reader that saw other records than the last pass, or skipped some that were committed later.
fn seen_before(history: &History, found: &ValuesByLog) -> Option<Breach> {
    let mut last: BTreeMap<(u32, Log), Offset> = BTreeMap::new();
    for read in &history.reads {
        let Read { log, offset, .. } = *read;
        let there = found.get(&log)?;
        let before = last.insert((read.reader, log), offset);
        if there.get(&offset).map(|value| ReadValue::Value(*value)) != Some(read.seen) {
            let what = format!(
                "reader {} saw {:?} at {offset} of {log} at {:?}; the last pass found {:?}",
                read.reader,
                read.seen,
                read.at,
                there.get(&offset)
            );
            return Some(Breach::new(Rule::Undecided, what));
        }
        let Some(before) = before.filter(|_| !read.repositioned) else {
            continue;
        };
        let next = there.range(before.next()..).next().map(|(next, _)| *next);
        if next != Some(offset) {
            let what = format!(
                "reader {} of {log} went from {before} to {offset} at {:?}, and skipped {next:?}",
                read.reader, read.at
            );
            return Some(Breach::new(Rule::Undecided, what));
        }
    }
    None
}

/// The places of each record.
fn copies(found: &ValuesByLog) -> BTreeMap<Value, Vec<(Log, Offset)>> {
    let mut copies: BTreeMap<Value, Vec<(Log, Offset)>> = BTreeMap::new();
    for (log, records) in found {
        for (offset, value) in records {
            copies.entry(*value).or_default().push((*log, *offset));
        }
    }
    copies
}

/// Either all records of a transaction are there, once each, or none. The producer's response, if
/// it got one, says which.
fn outcome(
    number: u32,
    transaction: &Transaction,
    copies: &BTreeMap<Value, Vec<(Log, Offset)>>,
) -> Option<Breach> {
    let value = |sequence| Value {
        producer: number,
        sequence,
    };
    let first = transaction.first;
    let next = transaction.next();
    let mut present = 0;
    for (value, places) in copies.range(value(first)..value(next)) {
        if places.len() > 1 {
            let what = format!("{value} is at {places:?}");
            return Some(Breach::new(Rule::Duplicate, what));
        }
        present += 1;
    }
    let all = transaction.items.len();
    let rule = match transaction.known_end() {
        Some(TransactionEnd::Committed) if present < all => Rule::LostWrite,
        Some(TransactionEnd::Aborted) if present > 0 => Rule::AbortedRead,
        _ if present > 0 && present < all => Rule::OneOutcome,
        _ => return None,
    };
    let what = format!(
        "{present} of {all} records of transaction {number} are there (id {}, first item {first}): {:?}",
        transaction.id, transaction.end
    );
    Some(Breach::new(rule, what))
}

/// In each log, the items of a transactional id are in order.
fn orders(history: &History, found: &ValuesByLog) -> Option<Breach> {
    for (log, records) in found {
        let mut last: BTreeMap<u32, (u32, Offset)> = BTreeMap::new();
        for (offset, value) in records {
            let id = history.transactions.get(value.producer as usize)?.id;
            let before = last.insert(id, (value.sequence, *offset));
            if let Some((item, at)) = before
                && item >= value.sequence
            {
                let what = format!(
                    "item {} of id {id} is at {offset} of {log}, after item {item} at {at}",
                    value.sequence
                );
                return Some(Breach::new(Rule::ProducerOrder, what));
            }
        }
    }
    None
}

/// Each item from 0 up to the committed offset was copied exactly once. The newest read of that
/// offset counts.
fn exactly_once(history: &History, copies: &BTreeMap<Value, Vec<(Log, Offset)>>) -> Option<Breach> {
    let mut by_id: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for value in copies.keys() {
        let id = history.transactions.get(value.producer as usize)?.id;
        by_id.entry(id).or_default().push(value.sequence);
    }
    for (id, items) in &mut by_id {
        items.sort_unstable();
        let wrong = (0_u32..).zip(&*items).find(|(place, item)| place != *item);
        if let Some((place, item)) = wrong {
            let what = format!("copy {place} of id {id} is item {item}");
            return Some(Breach::new(Rule::ExactlyOnce, what));
        }
    }
    let last: BTreeMap<u32, u32> = { history.progress.iter() }
        .map(|read| (read.id, read.next))
        .collect();
    last.into_iter().find_map(|(id, next)| {
        let items = by_id.get(&id).map_or(0, Vec::len);
        let what = || format!("id {id} has copied {items} items, but committed offset {next}");
        (items != next as usize).then(|| Breach::new(Rule::ExactlyOnce, what()))
    })
}

/// A committed offset is that of the newest committed transaction, or of one that may be committed.
fn progress(history: &History, read: &ProgressRead) -> Option<Breach> {
    let own = || {
        let transactions = history.transactions.iter();
        transactions.filter(|transaction| transaction.id == read.id)
    };
    let known = own().filter(|transaction| {
        matches!(transaction.end, Some((at, TransactionEnd::Committed)) if at <= read.invoked)
    });
    let newest = known.map(Transaction::next).max().unwrap_or(0);
    if read.stable && read.next < newest {
        let what = format!(
            "id {} has offset {} at {:?}, after {newest} was committed",
            read.id, read.next, read.invoked
        );
        return Some(Breach::new(Rule::LostCommit, what));
    }
    let may_be = read.next == 0
        || own().any(|transaction| {
            transaction.next() == read.next
                && transaction.known_end() != Some(TransactionEnd::Aborted)
                && { transaction.commit_invoked }.is_some_and(|asked| asked <= read.completed)
        });
    let what = || {
        format!(
            "id {} has offset {} at {:?}, which no transaction has committed",
            read.id, read.next, read.completed
        )
    };
    (!may_be).then(|| Breach::new(Rule::PendingOffset, what()))
}
