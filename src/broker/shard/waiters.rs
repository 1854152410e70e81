//! The requests that wait for a partition, ordered by offset.
//!
//! Every request that waits for a partition to reach an offset waits here: produce requests for
//! their commit, fetches for the next record, coordinators for their own records. This does the job
//! of Kafka's purgatory. A commit wakes the requests whose offset it has reached and touches no
//! others, however many wait. Dropping the future ends the wait.
//!
//! A fetch with a larger `fetch.min.bytes` can't know which offset brings enough bytes. So each of
//! its partitions counts new bytes for it.
//!
//! A **watch** is the wait of a consumer that outlasts its fetch: see [`ChangedWatches`].
//!
//! Fetches are woken last, so a commit answers its producers first.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use streambus_proto::ids::Offset;
use streambus_rules::partition::Isolation;
use streambus_shards::wake_last;

/// An end of a partition that a request waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The high watermark: everything before it is committed.
    HighWatermark,
    /// The last stable offset: no transaction before it is open.
    LastStable,
    /// The durable end: everything before it is on the disk of this node.
    Durable,
}

impl End {
    /// The end up to which a consumer sees records.
    pub(super) fn seen_by(isolation: Isolation) -> End {
        match isolation {
            Isolation::ReadUncommitted => End::HighWatermark,
            Isolation::ReadCommitted => End::LastStable,
        }
    }
}

/// A request that waits for an offset.
#[derive(Debug)]
enum Waiter {
    /// A task that waits for a commit.
    Task(Waker),
    /// A fetch that any new record satisfies.
    Fetch(Rc<FetchWait>),
    /// A watch, and its token.
    Watch(Rc<ChangedWatches>, u64),
}

impl Waiter {
    fn wake(self) {
        match self {
            Waiter::Task(waker) => waker.wake(),
            Waiter::Fetch(fetch) => fetch.wake(),
            Waiter::Watch(changed, token) => changed.add(token),
        }
    }
}

/// A fetch that waits for a number of bytes.
#[derive(Debug)]
struct ByteWaiter {
    fetch: Rc<FetchWait>,
    /// How many more bytes of this partition count, because the response has a limit per partition.
    bytes_left: usize,
}

/// The requests that wait for one of the ends.
#[derive(Debug, Default)]
struct EndQueue {
    /// Ordered by offset, then by arrival.
    by_offset: RefCell<BTreeMap<(Offset, u64), Waiter>>,
    /// The fetches that count bytes, ordered by arrival.
    by_bytes: RefCell<BTreeMap<u64, ByteWaiter>>,
}

/// The requests that wait for one partition.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    high_watermark: EndQueue,
    last_stable: EndQueue,
    durable: EndQueue,
    next_id: Cell<u64>,
}

impl Waiters {
    fn queue(&self, end: End) -> &EndQueue {
        match end {
            End::HighWatermark => &self.high_watermark,
            End::LastStable => &self.last_stable,
            End::Durable => &self.durable,
        }
    }

    fn allocate_id(&self) -> u64 {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        id
    }

    /// Waits until an end has reached `offset`. The wait also ends after [`Waiters::wake_all`] or
    /// [`Waiters::wake_writers`], so the caller must check the end again.
    pub(super) fn reach(self: &Rc<Self>, end: End, offset: Offset) -> OffsetWait {
        OffsetWait {
            waiters: Rc::clone(self),
            end,
            offset,
            id: None,
        }
    }

    /// Lets a fetch wait for records after `seen`, until the entry is dropped. At most `bytes_max`
    /// bytes of this partition count for it.
    pub(super) fn add_fetch(
        self: &Rc<Self>,
        fetch: &Rc<FetchWait>,
        end: End,
        seen: Offset,
        bytes_max: usize,
    ) -> FetchEntry {
        let queue = self.queue(end);
        let id = self.allocate_id();
        let fetch = Rc::clone(fetch);
        // If any record is enough, the fetch waits for the next offset, and no bytes are counted.
        let wants_any = fetch.missing_bytes.get() <= 1 && bytes_max > 0;
        let offset = wants_any.then(|| seen.next());
        if let Some(offset) = offset {
            let mut by_offset = queue.by_offset.borrow_mut();
            by_offset.insert((offset, id), Waiter::Fetch(fetch));
        } else {
            let waiter = ByteWaiter {
                fetch,
                bytes_left: bytes_max,
            };
            queue.by_bytes.borrow_mut().insert(id, waiter);
        }
        FetchEntry {
            waiters: Rc::clone(self),
            end,
            offset,
            id,
        }
    }

    /// Adds `token` to `changed` when an end passes `seen`, unless the entry is dropped before.
    pub(super) fn add_watch(
        self: &Rc<Self>,
        changed: &Rc<ChangedWatches>,
        token: u64,
        end: End,
        seen: Offset,
    ) -> FetchEntry {
        let id = self.allocate_id();
        let waiter = Waiter::Watch(Rc::clone(changed), token);
        let mut by_offset = self.queue(end).by_offset.borrow_mut();
        by_offset.insert((seen.next(), id), waiter);
        FetchEntry {
            waiters: Rc::clone(self),
            end,
            offset: Some(seen.next()),
            id,
        }
    }

    /// Wakes the requests that are satisfied now that an end has reached `offset`. `new_bytes`
    /// returns the size of the records that the end has passed. It is called only if a fetch counts
    /// bytes.
    pub(super) fn wake_up_to(&self, end: End, offset: Offset, new_bytes: impl FnOnce() -> usize) {
        let queue = self.queue(end);
        loop {
            let waiter = match queue.by_offset.borrow_mut().first_entry() {
                Some(first) if first.key().0 <= offset => first.remove(),
                _ => break,
            };
            waiter.wake();
        }
        let mut by_bytes = queue.by_bytes.borrow_mut();
        if by_bytes.is_empty() {
            return;
        }
        let bytes = new_bytes();
        by_bytes.retain(|_, waiter| {
            let useful = bytes.min(waiter.bytes_left);
            waiter.bytes_left -= useful;
            let has_enough = waiter.fetch.count_bytes(useful);
            !has_enough
        });
    }

    /// Wakes the requests that wait for a commit, because that commit may never happen. Fetches
    /// keep waiting.
    pub(super) fn wake_writers(&self) {
        for queue in [&self.high_watermark, &self.durable] {
            let mut by_offset = queue.by_offset.borrow_mut();
            by_offset.retain(|_, waiter| match waiter {
                Waiter::Task(waker) => {
                    waker.wake_by_ref();
                    false
                }
                Waiter::Fetch(_) | Waiter::Watch(..) => true,
            });
        }
    }

    /// Wakes all requests: the partition has a new role, or was moved or deleted.
    pub(super) fn wake_all(&self) {
        for queue in [&self.high_watermark, &self.last_stable, &self.durable] {
            // One delta may change the roles of very many partitions, and most are idle.
            if queue.by_offset.borrow().is_empty() && queue.by_bytes.borrow().is_empty() {
                continue;
            }
            for waiter in queue.by_offset.take().into_values() {
                waiter.wake();
            }
            for waiter in queue.by_bytes.take().into_values() {
                waiter.fetch.wake();
            }
        }
    }

    /// The number of waiting requests.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn len(&self) -> usize {
        let queues = [&self.high_watermark, &self.last_stable, &self.durable].into_iter();
        let lens =
            queues.map(|queue| queue.by_offset.borrow().len() + queue.by_bytes.borrow().len());
        lens.sum()
    }
}

/// The future of [`Waiters::reach`]. The first poll adds an entry to the queue, and the future is
/// ready once a wake has removed that entry.
#[derive(Debug)]
pub(super) struct OffsetWait {
    waiters: Rc<Waiters>,
    end: End,
    offset: Offset,
    /// The id of the entry. `None` before the first poll.
    id: Option<u64>,
}

impl Future for OffsetWait {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let waiters = Rc::clone(&self.waiters);
        let mut by_offset = waiters.queue(self.end).by_offset.borrow_mut();
        if let Some(id) = self.id {
            let Some(Waiter::Task(waker)) = by_offset.get_mut(&(self.offset, id)) else {
                return Poll::Ready(());
            };
            waker.clone_from(cx.waker());
        } else {
            let id = waiters.allocate_id();
            by_offset.insert((self.offset, id), Waiter::Task(cx.waker().clone()));
            self.id = Some(id);
        }
        Poll::Pending
    }
}

impl Drop for OffsetWait {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let mut by_offset = self.waiters.queue(self.end).by_offset.borrow_mut();
            by_offset.remove(&(self.offset, id));
        }
    }
}

/// A fetch that waits for a number of bytes from all its partitions together. So a fetch that needs
/// much is not woken by each small commit.
#[derive(Debug)]
pub(super) struct FetchWait {
    /// The bytes that must still become readable.
    missing_bytes: Cell<usize>,
    is_woken: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl FetchWait {
    /// A wait for this many bytes.
    pub(super) fn new(missing_bytes: usize) -> Rc<FetchWait> {
        Rc::new(FetchWait {
            missing_bytes: Cell::new(missing_bytes),
            is_woken: Cell::new(false),
            waker: RefCell::new(None),
        })
    }

    /// Counts bytes that have become readable. Wakes the fetch and returns `true` if that is
    /// enough.
    pub(super) fn count_bytes(&self, bytes: usize) -> bool {
        let missing = self.missing_bytes.get().saturating_sub(bytes);
        self.missing_bytes.set(missing);
        if missing == 0 {
            self.wake();
        }
        missing == 0
    }

    fn wake(&self) {
        self.is_woken.set(true);
        let waker = self.waker.take();
        if let Some(waker) = waker {
            wake_last(waker);
        }
    }

    /// Waits until there are enough bytes, or the fetch is woken for another reason.
    pub(super) async fn woken(&self) {
        poll_fn(|cx| {
            if self.is_woken.get() {
                return Poll::Ready(());
            }
            *self.waker.borrow_mut() = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

/// The watches of one consumer whose partitions may have changed. The consumer names each watch by
/// a token. So it learns which partitions to read, and the others keep their watches.
#[derive(Debug, Default)]
pub struct ChangedWatches {
    tokens: RefCell<Vec<u64>>,
    waker: RefCell<Option<Waker>>,
}

impl ChangedWatches {
    /// Adds a watch, and wakes the task that waits for one.
    pub fn add(&self, token: u64) {
        self.tokens.borrow_mut().push(token);
        if let Some(waker) = self.waker.take() {
            wake_last(waker);
        }
    }

    /// Removes one of the watches.
    pub fn pop(&self) -> Option<u64> {
        self.tokens.borrow_mut().pop()
    }

    /// Ready while there is a watch. Only the last task that has polled is woken.
    pub fn poll_any(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.tokens.borrow().is_empty() {
            return Poll::Ready(());
        }
        self.waker.replace(Some(cx.waker().clone()));
        Poll::Pending
    }
}

/// The entry of a fetch or a watch in the waiters of one partition. Dropping it removes it from
/// there.
#[derive(Debug)]
pub struct FetchEntry {
    waiters: Rc<Waiters>,
    end: End,
    /// `None` if bytes are counted for the fetch.
    offset: Option<Offset>,
    id: u64,
}

impl Drop for FetchEntry {
    fn drop(&mut self) {
        let queue = self.waiters.queue(self.end);
        match self.offset {
            Some(offset) => drop(queue.by_offset.borrow_mut().remove(&(offset, self.id))),
            None => drop(queue.by_bytes.borrow_mut().remove(&self.id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn is_woken(fetch: &FetchWait) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        pin!(fetch.woken()).poll(&mut cx).is_ready()
    }

    #[test]
    fn a_commit_wakes_those_that_it_reaches_and_no_others() {
        // Proves which requests the high watermarks 5, 6 and 9 wake, that two requests can wait for
        // the same offset, that a cancelled one is not woken, and that all are woken when nothing
        // is written any more.
        let waiters = Rc::new(Waiters::default());
        let woken = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut cx = Context::from_waker(&waker);
        let ends = [9, 3, 5, 5, 7, 20];
        let wait = |end| waiters.reach(End::HighWatermark, Offset(end));
        let mut waits: Vec<OffsetWait> = ends.map(wait).into();
        for wait in &mut waits {
            assert!(Pin::new(wait).poll(&mut cx).is_pending());
        }
        let mut left = |waits: &mut Vec<OffsetWait>| {
            waits.retain_mut(|wait| Pin::new(wait).poll(&mut cx).is_pending());
            waits.len()
        };
        let committed = |end| {
            waiters.wake_up_to(End::HighWatermark, Offset(end), || {
                unreachable!("none counts")
            });
            woken.0.load(Ordering::Relaxed)
        };
        assert_eq!((committed(5), left(&mut waits)), (3, 3));
        assert_eq!((committed(6), left(&mut waits)), (3, 3));
        waits.remove(1);
        assert_eq!((committed(9), left(&mut waits)), (4, 1));
        waiters.wake_writers();
        assert_eq!((woken.0.load(Ordering::Relaxed), left(&mut waits)), (5, 0));
        assert_eq!(waiters.len(), 0);
    }

    #[test]
    fn a_fetch_is_woken_by_the_bytes_that_it_misses_and_no_sooner() {
        // Proves the count over two partitions. Each row: missing bytes, the limit of each
        // partition, the new bytes in order, and after how many of these the fetch is woken.
        let any = (1, [9, 9], &[(1, 1)][..], Some(1));
        let together = (10, [100, 100], &[(0, 4), (1, 5), (0, 1)][..], Some(3));
        let limited = (
            10,
            [4, 100],
            &[(0, 50), (1, 5), (0, 50), (1, 1)][..],
            Some(4),
        );
        let a_byte_of_one = (5, [1, 100], &[(0, 50), (0, 50), (1, 4)][..], Some(3));
        let too_little = (10, [4, 5], &[(0, 50), (1, 50), (1, 50)][..], None);
        for (missing, bytes_max, growth, woken_after) in
            [any, together, limited, a_byte_of_one, too_little]
        {
            let partitions = [(); 2].map(|()| Rc::new(Waiters::default()));
            let fetch = FetchWait::new(missing);
            let add = |(partition, bytes_max): (&Rc<Waiters>, usize)| {
                partition.add_fetch(&fetch, End::LastStable, Offset(0), bytes_max)
            };
            let entries: Vec<_> = partitions.iter().zip(bytes_max).map(add).collect();
            let mut woken = None;
            for (step, (partition, bytes)) in (1..).zip(growth) {
                partitions[*partition].wake_up_to(End::LastStable, Offset(step), || *bytes);
                if woken.is_none() && is_woken(&fetch) {
                    woken = Some(step);
                }
            }
            assert_eq!(woken, woken_after, "{missing} bytes of {growth:?}");
            drop(entries);
            assert!(partitions.iter().all(|partition| partition.len() == 0));
        }
    }

    #[test]
    fn a_commit_wakes_its_producers_before_the_fetches_that_waited_longer() {
        let commit = async {
            let partitions = [(); 2].map(|()| Rc::new(Waiters::default()));
            let order = Rc::new(RefCell::new(Vec::new()));
            let noted = |name, wait: Pin<Box<dyn Future<Output = ()>>>| {
                let order = Rc::clone(&order);
                streambus_shards::spawn(async move {
                    wait.await;
                    order.borrow_mut().push(name);
                })
            };
            let end = End::HighWatermark;
            let fetch = FetchWait::new(1);
            let changed = Rc::<ChangedWatches>::default();
            let _fetch = partitions[0].add_fetch(&fetch, end, Offset(0), 1);
            let _watch = partitions[0].add_watch(&changed, 7, end, Offset(0));
            let tasks = [
                noted("fetch", Box::pin(async move { fetch.woken().await })),
                noted("watch", Box::pin(poll_fn(move |cx| changed.poll_any(cx)))),
                noted("produce", Box::pin(partitions[1].reach(end, Offset(5)))),
            ];
            streambus_shards::yield_now().await;
            for partition in &partitions {
                partition.wake_up_to(end, Offset(5), || 1);
            }
            for task in tasks {
                task.await;
            }
            order.take()
        };
        let order = streambus_shards::run_alone(commit).expect("an executor");
        assert_eq!(order, ["produce", "fetch", "watch"]);
    }

    #[test]
    fn a_fetch_waits_for_the_end_that_it_may_see() {
        // Proves that a reader of committed transactions is woken by the last stable offset and not
        // by the high watermark, and that a record which the fetch has seen does not wake it.
        let waiters = Rc::new(Waiters::default());
        let fetches = [Isolation::ReadUncommitted, Isolation::ReadCommitted].map(|isolation| {
            let fetch = FetchWait::new(1);
            let entry = waiters.add_fetch(&fetch, End::seen_by(isolation), Offset(7), 100);
            (fetch, entry)
        });
        let woken = || fetches.each_ref().map(|(fetch, _)| is_woken(fetch));
        waiters.wake_up_to(End::HighWatermark, Offset(7), || 1);
        assert_eq!(woken(), [false, false]);
        waiters.wake_up_to(End::HighWatermark, Offset(8), || 1);
        assert_eq!(woken(), [true, false]);
        waiters.wake_up_to(End::LastStable, Offset(9), || 1);
        assert_eq!(woken(), [true, true]);
    }
}
