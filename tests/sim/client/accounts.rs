//! Opens, changes and closes accounts in a compacted topic, in transactions.
//!
//! The key of an account is never used again once it is closed, and an aborted transaction has
//! keys of its own. So no later record hides a lost tombstone or a lost marker.

use std::rc::Rc;

use streambus_client::partition::TopicPartition;
use streambus_client::transactional::TransactionError;
use streambus_client::versions::TransactionVersion;

use super::{Client, Transactional};
use crate::checkers::accounts::{Balances, Entry};

const TRANSACTIONAL_ID: &str = "accountant";
const TIMEOUT_MS: i32 = 3_000;
/// A few hundred records are more than one request of a leader to its follower.
const VALUE_BYTES: usize = 1_400;

/// The only writer of a partition.
pub struct Accountant {
    client: Rc<Client>,
    to: TopicPartition,
    producer: Option<Transactional>,
    /// The last number that was an account or a balance.
    serial: u32,
    /// The accounts that it has tried to open, and not to close. Oldest first.
    pub open: Vec<u32>,
    /// What a reader may find.
    pub balances: Balances,
}

impl Accountant {
    /// One that has written nothing.
    pub fn new(client: Rc<Client>, to: TopicPartition) -> Accountant {
        Accountant {
            client,
            to,
            producer: None,
            serial: 0,
            open: Vec::new(),
            balances: Balances::default(),
        }
    }

    /// An entry that gives an account a new balance, or opens one.
    pub fn change(&mut self, account: Option<u32>) -> Entry {
        self.serial += 1;
        Entry {
            account: account.unwrap_or(self.serial),
            balance: Some(self.serial),
        }
    }

    /// Opens new accounts, and closes the oldest ones. Returns whether that is committed.
    pub async fn open_and_close(&mut self, opened: usize, closed: usize) -> bool {
        let closed = self.open.drain(..closed.min(self.open.len()));
        let balance = None;
        let mut entries: Vec<_> = closed.map(|account| Entry { account, balance }).collect();
        for _ in 0..opened {
            let entry = self.change(None);
            self.open.push(entry.account);
            entries.push(entry);
        }
        self.commit(&entries).await
    }

    /// Returns whether the entries are known to be committed.
    pub async fn commit(&mut self, entries: &[Entry]) -> bool {
        let Ok(mut producer) = self.write(entries).await else {
            return false;
        };
        let is_committed = producer.commit().await.is_ok();
        self.balances.note(entries, is_committed);
        self.producer = is_committed.then_some(producer);
        is_committed
    }

    /// Opens accounts in a transaction that it aborts.
    pub async fn abort(&mut self, count: usize) {
        let entries: Vec<_> = (0..count).map(|_| self.change(None)).collect();
        if let Ok(mut producer) = self.write(&entries).await
            && producer.abort().await.is_ok()
        {
            self.producer = Some(producer);
        }
    }

    /// After an error, the next instance of the producer aborts the transaction.
    async fn write(&mut self, entries: &[Entry]) -> Result<Transactional, TransactionError> {
        let mut producer = if let Some(producer) = self.producer.take() {
            producer
        } else {
            let client = Rc::clone(&self.client);
            let version = TransactionVersion::V2;
            Transactional::start(client, TRANSACTIONAL_ID, version, TIMEOUT_MS).await?
        };
        producer.begin().await?;
        let records = entries.iter().map(|entry| {
            let value = entry.balance.map(|balance| {
                let mut value = balance.to_be_bytes().to_vec();
                value.resize(VALUE_BYTES, 0);
                value
            });
            (entry.account.to_be_bytes().to_vec(), value)
        });
        producer.write_keyed(&self.to, records).await?;
        Ok(producer)
    }
}
