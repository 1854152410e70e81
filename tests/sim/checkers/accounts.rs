//! A replica of a compacted log shows the last committed balance of each account, and no other.

use std::collections::{BTreeMap, BTreeSet};

use super::replicas::Replica;
use super::{Breach, Rule};

/// One record. Its key is the account, and its value begins with the balance, both big-endian.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// Its number.
    pub account: u32,
    /// `None` closes the account.
    pub balance: Option<u32>,
}

/// The balances that each account may have. Any other account does not exist.
#[derive(Debug, Clone, Default)]
pub struct Balances(BTreeMap<u32, BTreeSet<Option<u32>>>);

impl Balances {
    /// Notes a transaction that is committed, or may be.
    pub fn note(&mut self, entries: &[Entry], is_certain: bool) {
        for entry in entries {
            let possible = self.0.entry(entry.account).or_insert_with(|| [None].into());
            if is_certain {
                possible.clear();
            }
            possible.insert(entry.balance);
        }
    }

    /// Checks what a replica shows a reader of committed records.
    pub fn check(&self, replica: &Replica) -> Option<Breach> {
        let number = |bytes: &[u8]| bytes.first_chunk().copied().map(u32::from_be_bytes);
        let mut shown = BTreeMap::new();
        for (key, latest) in &replica.keys {
            let balance = latest.and_then(|value| number(&value.head));
            shown.insert(number(key)?, balance);
        }
        let never_opened = [None].into();
        let mut accounts = shown.keys().chain(self.0.keys());
        accounts.find_map(|account| {
            let found = shown.get(account).copied().flatten();
            let possible = self.0.get(account).unwrap_or(&never_opened);
            let rule = match found {
                _ if possible.contains(&found) => return None,
                _ if !self.0.contains_key(account) => Rule::AbortedRead,
                Some(_) if possible.contains(&None) => Rule::Resurrected,
                _ => Rule::LostWrite,
            };
            let broker = replica.broker;
            let what =
                format!("broker {broker} has {found:?} in account {account}, not {possible:?}");
            Some(Breach::new(rule, what))
        })
    }
}
