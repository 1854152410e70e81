//! The names of a lane's files.
//!
//! ```text
//! MANIFEST                   the list of tables; replaced by rename
//! wal-<epoch, 16 hex>.log    a WAL file with its epoch; renamed when it is reused
//! table-<id, 16 hex>.tbl     a sorted table; never changes once it has this name
//! catalog-<id, 16 hex>.lst   the tables that the manifest does not repeat
//! index-<id, 16 hex>.idx     the merged index of some tables; may be deleted
//! *.new                      incomplete, unless it is a table that the manifest names
//! RESERVE                    space for the manifest that allows deleting tables on a full disk
//! quarantine/                files that do not belong to the lane
//! lost+found/                belongs to the file system, if the lane's directory is its root
//! ```

/// The name of the manifest.
pub(crate) const MANIFEST: &str = "MANIFEST";
/// The name of the next manifest while it is being written.
pub(crate) const MANIFEST_NEW: &str = "MANIFEST.new";
/// The name of the folder for files that do not belong to the lane.
pub(crate) const QUARANTINE: &str = "quarantine";

/// The name of a folder that file systems create in their root.
const LOST_AND_FOUND: &str = "lost+found";

/// The name of the file that reserves space for a manifest on a full disk.
pub(crate) const RESERVE: &str = "RESERVE";

/// What a file in the lane's directory is, by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    Manifest,
    Wal {
        epoch: u64,
    },
    Table {
        id: u64,
    },
    Catalog {
        id: u64,
    },
    Index {
        id: u64,
    },
    /// The process ended before it renamed the file. Nothing refers to it.
    Incomplete,
    Quarantine,
    Reserve,
    /// Belongs to the file system. It must not be moved.
    LostAndFound,
    Unknown,
}

impl FileKind {
    pub(crate) fn of(name: &str) -> FileKind {
        match name {
            MANIFEST => FileKind::Manifest,
            MANIFEST_NEW => FileKind::Incomplete,
            QUARANTINE => FileKind::Quarantine,
            RESERVE => FileKind::Reserve,
            LOST_AND_FOUND => FileKind::LostAndFound,
            _ => FileKind::of_numbered(name),
        }
    }

    fn of_numbered(name: &str) -> FileKind {
        if let Some(epoch) = number(name, "wal-", ".log") {
            FileKind::Wal { epoch }
        } else if let Some(id) = number(name, "table-", ".tbl") {
            FileKind::Table { id }
        } else if let Some(id) = number(name, "catalog-", ".lst") {
            FileKind::Catalog { id }
        } else if let Some(id) = number(name, "index-", ".idx") {
            FileKind::Index { id }
        } else if number(name, "wal-", ".new")
            .or(number(name, "table-", ".new"))
            .is_some()
        {
            FileKind::Incomplete
        } else {
            FileKind::Unknown
        }
    }
}

pub(crate) fn wal(epoch: u64) -> String {
    format!("wal-{epoch:016x}.log")
}

pub(crate) fn wal_new(epoch: u64) -> String {
    format!("wal-{epoch:016x}.new")
}

pub(crate) fn table(id: u64) -> String {
    format!("table-{id:016x}.tbl")
}

pub(crate) fn table_new(id: u64) -> String {
    format!("table-{id:016x}.new")
}

pub(crate) fn catalog(id: u64) -> String {
    format!("catalog-{id:016x}.lst")
}

pub(crate) fn index(id: u64) -> String {
    format!("index-{id:016x}.idx")
}

fn number(name: &str, prefix: &str, suffix: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
    let lower_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    if digits.len() != 16 || !digits.bytes().all(lower_hex) {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_are_written() {
        // Proves that each name is recognized, and that similar names are unknown.
        assert_eq!(FileKind::of(&wal(0x12ab)), FileKind::Wal { epoch: 0x12ab });
        assert_eq!(
            FileKind::of(&table(u64::MAX)),
            FileKind::Table { id: u64::MAX }
        );
        assert_eq!(FileKind::of(&index(7)), FileKind::Index { id: 7 });
        assert_eq!(FileKind::of(MANIFEST), FileKind::Manifest);
        assert_eq!(FileKind::of(QUARANTINE), FileKind::Quarantine);
        assert_eq!(FileKind::of(RESERVE), FileKind::Reserve);
        assert_eq!(FileKind::of("lost+found"), FileKind::LostAndFound);
        for incomplete in [wal_new(1), table_new(1), MANIFEST_NEW.to_owned()] {
            assert_eq!(FileKind::of(&incomplete), FileKind::Incomplete);
        }
        let strange = [
            "wal-1.log",
            "wal-00000000000000AB.log",
            "table-0000000000000001.log",
        ];
        for name in strange
            .iter()
            .chain(&["", "notes.txt", "wal-+000000000000001.log"])
        {
            assert_eq!(FileKind::of(name), FileKind::Unknown, "{name}");
        }
    }
}
