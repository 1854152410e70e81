//! Simulated disks.
//!
//! The model itself is pure. [`pages`] and [`content`] decide what a file holds, now and after a
//! power failure. [`names`] decides which name leads to it. [`file_system`] provides the kernel's
//! operations, [`faults`] decides what goes wrong, and [`operation`] carries out one operation.
//! This file adds time: an operation takes effect after a delay, whether or not anyone still waits
//! for it.
//!
//! The model is stricter than a real file system in one way: a synced file may disappear if its
//! directory was not synced. It is kinder in two: sectors are never torn, and operations on one
//! name keep their order.

mod atlas;
mod content;
mod faults;
mod file_system;
mod handle;
mod names;
mod operation;
mod pages;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

pub use atlas::Atlas;
pub use handle::{Backup, DiskFaults};

use super::host::{HostId, Kill};
use super::stream::RandomStream;
use super::world::{EventKey, Location, WorldState, current};
use crate::buffer::{Buf, BufMut};
use crate::disk::OpenOptions;
use file_system::{Descriptor, errno};
use operation::{Disk, Operation, Outcome};

/// Draws a random number below its argument, which must not be 0.
type Draw<'a> = &'a mut dyn FnMut(u64) -> u64;

/// An operation that has not taken effect yet.
struct PendingOperation {
    event: EventKey,
    operation: Operation,
    /// Whether the device holds this write, so that it outlives its process.
    is_held: bool,
}

#[derive(Default)]
struct HostDisk {
    disk: Disk,
    /// By number. Bounded by the number of tasks on the host.
    under_way: BTreeMap<u64, PendingOperation>,
    operations: u64,
}

/// The disks of all hosts.
#[derive(Default)]
pub(crate) struct Disks(RefCell<BTreeMap<HostId, HostDisk>>);

impl Disks {
    /// Calls `act` with a host's disk. `act` may draw random numbers, but must not call the world
    /// otherwise.
    fn with<T>(
        &self,
        world: &WorldState,
        host: HostId,
        act: impl FnOnce(&mut Disk, Draw<'_>) -> T,
    ) -> T {
        let (result, notes) = {
            let mut disks = self.0.borrow_mut();
            let disk = &mut disks.entry(host).or_default().disk;
            let result = act(disk, &mut |end| world.below(RandomStream::Disk, end));
            (result, std::mem::take(&mut disk.notes))
        };
        for note in notes {
            world.note(format!("host {} disk: {note}", host.0));
        }
        result
    }

    /// Called when a host was killed. Its pending operations take effect or not. Writes that the
    /// device holds stay pending, unless the power has failed.
    pub(crate) fn killed(&self, world: &Rc<WorldState>, host: HostId, how: Kill) {
        let under_way: Vec<_> = {
            let mut disks = self.0.borrow_mut();
            let pending = &mut disks.entry(host).or_default().under_way;
            let ending = pending.extract_if(.., |_, one| how == Kill::Power || !one.is_held);
            ending.collect()
        };
        let mut operations = Vec::with_capacity(under_way.len());
        for (
            _,
            PendingOperation {
                event, operation, ..
            },
        ) in under_way
        {
            world.forget(event);
            operations.push(operation);
        }
        self.with(world, host, |disk, draw| {
            disk.end_life(operations, how == Kill::Power, draw);
        });
    }

    /// Starts an operation, which takes effect later.
    fn begin(
        &self,
        world: &Rc<WorldState>,
        place: Location,
        operation: Operation,
    ) -> OperationFuture {
        let waiter: Rc<RefCell<Waiter>> = Rc::default();
        let kind = operation.kind();
        let (shortest, longer) = operation.length_ns();
        let slowness = self.with(world, place.host, |disk, _| {
            if disk.faults.is_empty() {
                return 1;
            }
            disk.faults.slowness(&disk.path_of(&operation))
        });
        let length = (shortest + world.below(RandomStream::Disk, longer)).saturating_mul(slowness);
        let (number, held_ns) = {
            let mut disks = self.0.borrow_mut();
            let disk = disks.entry(place.host).or_default();
            disk.operations += 1;
            (
                disk.operations,
                disk.disk.holds_for_ns(&operation, world.now_ns()),
            )
        };
        let to_wake = Rc::clone(&waiter);
        let event = world.after(length.saturating_add(held_ns), move |world| {
            world.disks.happen(world, place, number, kind, &to_wake);
        });
        let mut disks = self.0.borrow_mut();
        let disk = disks.entry(place.host).or_default();
        let pending = PendingOperation {
            event,
            operation,
            is_held: held_ns > 0,
        };
        disk.under_way.insert(number, pending);
        OperationFuture { waiter, place }
    }

    fn happen(
        &self,
        world: &Rc<WorldState>,
        place: Location,
        number: u64,
        kind: u64,
        waiter: &RefCell<Waiter>,
    ) {
        let operation = {
            let mut disks = self.0.borrow_mut();
            let disk = disks.entry(place.host).or_default();
            disk.under_way.remove(&number)
        };
        let Some(PendingOperation { operation, .. }) = operation else {
            return;
        };
        let outcome = self.with(world, place.host, |disk, draw| {
            let outcome = disk.perform(operation, draw);
            if let (Ok(Outcome::Opened(descriptor)), true) = (&outcome, waiter.borrow().gone) {
                disk.files.close(*descriptor);
            }
            outcome
        });
        world.trace(kind << 32 | u64::from(outcome.is_err()));
        let waker = {
            let mut waiter = waiter.borrow_mut();
            waiter.outcome = Some(outcome);
            waiter.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A task that waits for an operation.
#[derive(Default)]
struct Waiter {
    outcome: Option<io::Result<Outcome>>,
    waker: Option<Waker>,
    gone: bool,
}

/// Resolves when the operation has taken effect. Never resolves if the host was killed before.
struct OperationFuture {
    waiter: Rc<RefCell<Waiter>>,
    place: Location,
}

impl Future for OperationFuture {
    type Output = io::Result<Outcome>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut waiter = self.waiter.borrow_mut();
        if let Some(outcome) = waiter.outcome.take() {
            return Poll::Ready(outcome);
        }
        waiter.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for OperationFuture {
    fn drop(&mut self) {
        let outcome = {
            let mut waiter = self.waiter.borrow_mut();
            waiter.gone = true;
            waiter.outcome.take()
        };
        if let Some(Ok(Outcome::Opened(descriptor))) = outcome {
            close(self.place, descriptor);
        }
    }
}

fn close(place: Location, descriptor: Descriptor) {
    if let Some(world) = current().filter(|world| world.lives(place)) {
        world.disks.with(&world, place.host, |disk, _| {
            disk.files.close(descriptor);
        });
    }
}

/// Calls `act` with the disk of the current task's host. Fails if that life of the host has ended.
fn here<T>(
    world: &WorldState,
    act: impl FnOnce(&mut Disk, Location) -> io::Result<T>,
) -> io::Result<T> {
    let place = world.place();
    if !world.lives(place) {
        return Err(errno(libc::EIO));
    }
    world
        .disks
        .with(world, place.host, |disk, _| act(disk, place))
}

/// Carries out an operation for the current task. Never returns if that life of the host has ended.
async fn run(world: Rc<WorldState>, operation: Operation) -> io::Result<Outcome> {
    let place = world.place();
    run_at(world, place, operation).await
}

async fn run_at(
    world: Rc<WorldState>,
    place: Location,
    operation: Operation,
) -> io::Result<Outcome> {
    if !world.lives(place) {
        return std::future::pending().await;
    }
    let waiting = world.disks.begin(&world, place, operation);
    drop(world);
    waiting.await
}

/// An open simulated file. Dropping it closes the file, unless its host was killed.
#[derive(Debug)]
pub(crate) struct SimFile {
    place: Location,
    descriptor: Descriptor,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        close(self.place, self.descriptor);
    }
}

impl SimFile {
    pub(crate) async fn open(
        world: Rc<WorldState>,
        path: &Path,
        options: OpenOptions,
    ) -> io::Result<SimFile> {
        let place = world.place();
        let path = path.to_path_buf();
        match run(world, Operation::Open { path, options }).await? {
            Outcome::Opened(descriptor) => Ok(SimFile { place, descriptor }),
            other => unreachable!("opening gave {other:?}"),
        }
    }

    /// Calls `act` with the disk and the open file. Fails if the life that opened the file has
    /// ended.
    fn with<T>(
        &self,
        act: impl FnOnce(&mut Disk, file_system::Open) -> io::Result<T>,
    ) -> io::Result<T> {
        let world = current().filter(|world| world.lives(self.place));
        let world = world.ok_or_else(|| errno(libc::EBADF))?;
        world.disks.with(&world, self.place.host, |disk, _| {
            let open = disk.files.opened(self.descriptor)?.clone();
            act(disk, open)
        })
    }

    async fn run(
        &self,
        operation: impl FnOnce(&mut Disk, file_system::Open) -> io::Result<Operation>,
    ) -> io::Result<Outcome> {
        let operation = self.with(operation)?;
        let world = current().expect("it was there just now");
        run_at(world, self.place, operation).await
    }

    pub(crate) async fn read(
        &self,
        position: u64,
        len: usize,
        mut buf: BufMut,
    ) -> (io::Result<usize>, BufMut) {
        let read = self.run(|_, open| {
            Ok(Operation::Read {
                open,
                position,
                len,
            })
        });
        match read.await {
            Ok(Outcome::Read(bytes)) => {
                buf.spare_mut()[..bytes.len()].copy_from_slice(&bytes);
                (Ok(bytes.len()), buf)
            }
            Ok(other) => unreachable!("reading gave {other:?}"),
            Err(error) => (Err(error), buf),
        }
    }

    pub(crate) async fn write(&self, position: u64, bytes: Buf) -> io::Result<usize> {
        let write = self.run(|_, open| {
            Ok(Operation::Write {
                open,
                position,
                bytes,
            })
        });
        match write.await? {
            Outcome::Written(count) => Ok(count),
            other => unreachable!("writing gave {other:?}"),
        }
    }

    pub(crate) async fn datasync(&self) -> io::Result<()> {
        let sync = self.run(|disk, open| {
            let covers = disk.files.begin_sync(open.node)?;
            Ok(Operation::Sync { open, covers })
        });
        sync.await.map(drop)
    }

    pub(crate) async fn allocate(&self, len: u64) -> io::Result<()> {
        let allocate = self.run(|_, open| Ok(Operation::Allocate { open, len }));
        allocate.await.map(drop)
    }

    pub(crate) fn len(&self) -> io::Result<u64> {
        self.with(|disk, open| disk.files.len(open.node))
    }

    pub(crate) fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|disk, open| disk.files.set_len(open.node, len))
    }
}

pub(crate) async fn remove_file(world: Rc<WorldState>, path: &Path) -> io::Result<()> {
    let path = path.to_path_buf();
    run(world, Operation::Remove { path }).await.map(drop)
}

pub(crate) async fn rename(world: Rc<WorldState>, from: &Path, to: &Path) -> io::Result<()> {
    let from = from.to_path_buf();
    let to = to.to_path_buf();
    run(world, Operation::Rename { from, to }).await.map(drop)
}

pub(crate) async fn sync_dir(world: Rc<WorldState>, path: &Path) -> io::Result<()> {
    let covers = here(&world, |disk, _| disk.files.begin_sync_dir(path))?;
    let path = path.to_path_buf();
    let sync = Operation::SyncDir { path, covers };
    run(world, sync).await.map(drop)
}

pub(crate) fn create_dir_all(world: &WorldState, path: &Path) -> io::Result<()> {
    here(world, |disk, _| disk.files.create_dir_all(path))
}

pub(crate) fn list(world: &WorldState, path: &Path) -> io::Result<Vec<String>> {
    here(world, |disk, _| disk.files.list(path))
}

pub(crate) fn exists(world: &WorldState, path: &Path) -> bool {
    here(world, |disk, _| disk.files.find(path)).is_ok()
}

/// Whether the device holds a write to the file.
pub(crate) fn has_late_write(world: &WorldState, path: &Path) -> bool {
    let Ok((node, place)) = here(world, |disk, place| Ok((disk.files.find(path)?, place))) else {
        return false;
    };
    let disks = world.disks.0.borrow();
    let mut held = disks[&place.host]
        .under_way
        .values()
        .filter(|one| one.is_held);
    held.any(|one| matches!(&one.operation, Operation::Write { open, .. } if open.node == node))
}

pub(crate) fn space(world: &WorldState, path: &Path) -> io::Result<(u64, u64)> {
    here(world, |disk, _| disk.files.space(path))
}

/// A locked directory. The lock ends when this is dropped or its host is killed.
#[derive(Debug)]
pub(crate) struct SimLock {
    place: Location,
    directory: names::NodeId,
    file: names::NodeId,
}

impl SimLock {
    /// The host and the lock file.
    pub(crate) fn identity(&self) -> (u64, u64) {
        (self.place.host.0.into(), self.file)
    }
}

/// Locks a directory through its file `name`, which is created if necessary. If another life of the
/// host holds the lock, the inner error is its number.
pub(crate) fn lock(
    world: &WorldState,
    directory: &Path,
    name: &str,
) -> io::Result<Result<SimLock, u32>> {
    here(world, |disk, place| {
        let options = OpenOptions {
            write: true,
            create: true,
            ..OpenOptions::default()
        };
        let descriptor = disk.files.open(&directory.join(name), options)?;
        disk.files.close(descriptor);
        let file = disk.files.find(&directory.join(name))?;
        let directory = disk.files.find(directory)?;
        if let Some(life) = disk.locks.get(&directory) {
            return Ok(Err(*life));
        }
        disk.locks.insert(directory, place.life);
        Ok(Ok(SimLock {
            place,
            directory,
            file,
        }))
    })
}

impl Drop for SimLock {
    fn drop(&mut self) {
        if let Some(world) = current().filter(|world| world.lives(self.place)) {
            world.disks.with(&world, self.place.host, |disk, _| {
                disk.locks.remove(&self.directory);
            });
        }
    }
}
