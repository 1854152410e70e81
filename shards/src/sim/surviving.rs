//! The memory of a host that survives its processes. A power failure clears it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};

use super::disk;
use super::world::WorldState;

type Regions = RefCell<BTreeMap<u64, Rc<Region>>>;

/// All surviving memory of one host.
#[derive(Debug, Default)]
pub(crate) struct Tmpfs {
    regions: Rc<Regions>,
    /// Whether it refuses new memory.
    pub(crate) is_full: bool,
}

impl Tmpfs {
    pub(crate) fn clear(&self) {
        self.regions.borrow_mut().clear();
    }

    pub(crate) fn used_bytes(&self) -> usize {
        let regions = self.regions.borrow();
        regions.values().map(|it| it.bytes.borrow().len()).sum()
    }
}

#[derive(Debug)]
struct Region {
    owner: PathBuf,
    bytes: RefCell<Vec<u8>>,
}

/// A process's access to one region.
#[derive(Debug)]
pub(crate) struct SimMemory {
    id: u64,
    region: Rc<Region>,
    regions: Weak<Regions>,
}

impl SimMemory {
    pub(crate) fn with<T>(&self, access: impl FnOnce(&mut [u8]) -> T) -> T {
        access(&mut self.region.bytes.borrow_mut())
    }

    pub(crate) fn is_linked(&self) -> bool {
        let regions = self.regions.upgrade();
        regions.is_some_and(|regions| regions.borrow().contains_key(&self.id))
    }

    pub(crate) fn remove(self) {
        if let Some(regions) = self.regions.upgrade() {
            regions.borrow_mut().remove(&self.id);
        }
    }
}

fn regions_here(world: &WorldState) -> Rc<Regions> {
    Rc::clone(
        &world.hosts.borrow()[world.place().host.index()]
            .tmpfs
            .regions,
    )
}

pub(crate) fn create(
    world: &WorldState,
    id: u64,
    owner: &Path,
    bytes: usize,
) -> io::Result<SimMemory> {
    if world.hosts.borrow()[world.place().host.index()]
        .tmpfs
        .is_full
    {
        return Err(io::Error::from_raw_os_error(libc::ENOSPC));
    }
    let region = Region {
        owner: owner.to_owned(),
        bytes: RefCell::new(vec![0; bytes]),
    };
    let before = regions_here(world).borrow_mut().insert(id, Rc::new(region));
    assert!(before.is_none(), "memory {id} is created twice");
    Ok(find(world, id).expect("just created"))
}

pub(crate) fn find(world: &WorldState, id: u64) -> Option<SimMemory> {
    let regions = regions_here(world);
    let region = Rc::clone(regions.borrow().get(&id)?);
    Some(SimMemory {
        id,
        region,
        regions: Rc::downgrade(&regions),
    })
}

/// Memory that a process still uses stays, as its lock protects a real file. One core may create
/// memory while another calls this, and before the owner exists.
pub(crate) fn remove_orphans(world: &WorldState) {
    let regions = regions_here(world);
    let mut regions = regions.borrow_mut();
    regions.retain(|_, region| Rc::strong_count(region) > 1 || disk::exists(world, &region.owner));
}
