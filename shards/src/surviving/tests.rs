//! Tests surviving memory on a real tmpfs.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::PathBuf;

use tempfile::TempDir;

use super::label::{DirectoryId, Label};
use super::*;
use crate::run_alone;

const ID: u64 = 0xab;
const NAME: &str = "streambus-00000000000000ab";

/// A folder for memory, and a data directory.
struct Machine {
    tmpfs: TempDir,
    disk: TempDir,
}

impl Machine {
    fn new() -> Machine {
        let machine = Machine {
            tmpfs: tempfile::tempdir_in("/dev/shm").unwrap(),
            disk: tempfile::tempdir().unwrap(),
        };
        fs::create_dir(machine.disk.path().join("data")).unwrap();
        machine
    }

    fn owner(&self) -> PathBuf {
        self.disk.path().join("data/owner")
    }

    fn file(&self) -> PathBuf {
        self.tmpfs.path().join(NAME)
    }

    /// Creates memory with the word 7, and its owner.
    fn create(&self) -> Result<SurvivingMemory, SurvivalError> {
        let memory = real::create(Some(self.tmpfs.path()), ID, &self.owner(), 4_096)?;
        let mut memory = SurvivingMemory(MemoryHandle::Real(memory));
        memory.publish(8, 7);
        fs::write(self.owner(), "").unwrap();
        Ok(memory)
    }

    fn find(&self, owner: &Path) -> Option<SurvivingMemory> {
        SurvivingMemory::find(Some(self.tmpfs.path()), ID, owner).unwrap()
    }

    fn is_kept(&self) -> bool {
        SurvivingMemory::remove_orphans(Some(self.tmpfs.path()));
        self.file().exists()
    }
}

#[test]
fn surviving_memory_is_private_and_stays_until_it_is_removed() {
    let machine = Machine::new();
    drop(machine.create().unwrap());
    assert_eq!(machine.file().metadata().unwrap().mode() & 0o777, 0o600);
    let memory = machine.find(&machine.owner()).unwrap();
    assert_eq!((memory.size(), memory.word(8)), (4_096, 7));
    assert!(memory.is_findable());
    run_alone(memory.remove()).unwrap();
    assert!(machine.find(&machine.owner()).is_none());

    let memory = machine.create().unwrap();
    fs::remove_file(machine.file()).unwrap();
    assert!(!memory.is_findable());
}

#[test]
fn surviving_memory_is_not_swapped_out() {
    let machine = Machine::new();
    let _memory = machine.create().unwrap();
    let maps = fs::read_to_string("/proc/self/smaps").unwrap();
    let (_, own) = maps.split_once(machine.file().to_str().unwrap()).unwrap();
    let flags = own
        .lines()
        .find(|line| line.starts_with("VmFlags:"))
        .unwrap();
    assert!(flags.split(' ').any(|flag| flag == "lo"), "{flags}");
}

#[test]
fn surviving_memory_follows_no_link() {
    let machine = Machine::new();
    drop(machine.create().unwrap());
    let target = machine.tmpfs.path().join("target");
    fs::rename(machine.file(), &target).unwrap();
    symlink(&target, machine.file()).unwrap();
    let before = fs::read(&target).unwrap();
    assert!(machine.find(&machine.owner()).is_none());
    assert!(machine.create().is_err());
    fs::remove_file(machine.owner()).unwrap();
    assert!(machine.is_kept());
    assert_eq!(fs::read(&target).unwrap(), before);
}

#[test]
fn a_copy_of_the_owner_gets_a_copy_of_surviving_memory_that_nobody_uses() {
    let machine = Machine::new();
    let copy = machine.disk.path().join("owner");
    let running = machine.create().unwrap();
    assert!(machine.find(&copy).is_none());
    // The owner does not wait for the lock of its killed predecessor.
    assert!(machine.find(&machine.owner()).is_some());
    drop(running);
    let mut copied = machine.find(&copy).unwrap();
    assert_eq!(copied.word(8), 7);
    copied.publish(8, 9);
    drop(copied);
    // The copy has its changes after a second kill, also while the original runs.
    let original = machine.find(&machine.owner()).unwrap();
    assert_eq!(original.word(8), 7);
    assert_eq!(machine.find(&copy).map(|it| it.word(8)), Some(9));
    // The copy's owner does not exist, so only the original stays.
    assert!(machine.is_kept());
    assert_eq!(fs::read_dir(machine.tmpfs.path()).unwrap().count(), 1);
}

#[test]
fn surviving_memory_outlasts_a_link_to_its_owner() {
    let machine = Machine::new();
    let link = machine.disk.path().join("link");
    symlink("data", &link).unwrap();
    fs::write(machine.owner(), "").unwrap();
    let label = Label::new(&link.join("owner")).unwrap();
    fs::remove_file(link).unwrap();
    assert!(!label.is_orphan());
}

#[test]
fn only_surviving_memory_whose_owner_is_gone_is_an_orphan() {
    let machine = Machine::new();
    drop(machine.create().unwrap());
    assert!(machine.is_kept());
    let running = machine.find(&machine.owner()).unwrap();
    let label = Label::new(&machine.owner()).unwrap();
    fs::remove_dir_all(machine.disk.path().join("data")).unwrap();
    assert!(machine.is_kept());
    drop(running);
    assert!(!machine.is_kept());

    let other = DirectoryId {
        device: u64::MAX,
        inode: 1,
    };
    let with = |root, directory| Label {
        root,
        directory,
        owner: label.owner.clone(),
    };
    assert!(
        !with(other, label.directory).is_orphan(),
        "another container"
    );
    assert!(!with(label.root, other).is_orphan(), "an unmounted disk");
}

#[test]
fn surviving_memory_needs_a_tmpfs_that_outlasts_the_process() {
    let refused = real::create(Some(Path::new("/proc")), ID, Path::new("/owner"), 8);
    assert!(matches!(refused, Err(SurvivalError::NoTmpfs { .. })));
    let of_host = "tmpfs /dev/shm tmpfs rw 0 0\n";
    let of_runtime = "proc /proc proc rw 0 0\nshm /dev/shm tmpfs rw,size=65536k 0 0\n";
    for (mounts, is_in_pod, ends) in [
        (of_host, false, false),
        (of_runtime, false, true),
        (of_runtime, true, false),
        (&format!("{of_runtime}{of_host}"), false, false),
    ] {
        assert_eq!(
            real::ends_with_container(mounts, is_in_pod),
            ends,
            "{mounts}"
        );
    }
}

#[test]
fn the_label_of_surviving_memory_keeps_its_bytes_and_no_bytes_are_too_much() {
    let id = |device, inode| DirectoryId { device, inode };
    let label = Label {
        root: id(1, 2),
        directory: id(3, 4),
        owner: "/d/o".into(),
    };
    let golden =
        b"SBSM0001\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0/d/o\0";
    assert!(label.encode().starts_with(golden));
    assert_eq!(Label::decode(golden), Some(label));
    crate::sim::mutated(&[golden.to_vec()], |bytes| {
        assert!(Label::decode(bytes).is_none() || bytes.starts_with(b"SBSM0001"));
    });
}
