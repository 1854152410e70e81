//! Tables of records: the one way to store a new fact of the cluster.
//!
//! Each kind of [`Record`] has a table in the image. One kind of change, [`Edit`], puts or removes
//! a record. The log, snapshots, differences and the hash handle every kind that [`crate::tables`]
//! lists. An edit touches one record, however large its table is.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_proto::recovery::StateKind;

use super::delta::{Change, Delta};
use super::derived::{AsPlain, Numbered, Plain};
use super::image::Image;
use super::node::NodeId;
use super::tables::{AnyEdit, Tables};

/// A kind of fact. The rules that put records of a kind must bound their number and size.
pub trait Record: Clone + Debug + Eq {
    /// What identifies a record in its table. The record does not repeat its key.
    type Key: Plain + Clone + Debug + Ord;

    /// The keys of the records that are removed together with a topic.
    fn of_topic(_: TopicId) -> Option<RangeInclusive<Self::Key>> {
        None
    }

    /// The keys of the records that are removed together with a node.
    fn of_node(_: NodeId) -> Option<RangeInclusive<Self::Key>> {
        None
    }

    /// The same change as earlier cluster versions write it, if they know this fact. A snapshot
    /// that is taken during a migration must stay readable for the old release.
    fn earlier_form(_: &Edit<Self>) -> Option<Change> {
        None
    }
}

/// All records of one kind.
pub type Table<R> = BTreeMap<<R as Record>::Key, R>;

/// A record is put into its table, or removed from it.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Edit<R: Record> {
    /// The record's key.
    #[rkyv(with = AsPlain)]
    pub key: R::Key,
    /// The record from now on. `None` if there is none.
    pub record: Option<R>,
}

/// A kind of record that is listed in [`crate::tables`]. The macro there implements this trait.
#[diagnostic::on_unimplemented(note = "add a line for `{Self}` to src/metadata/tables.rs")]
pub trait Listed: Record {
    /// The table of this kind.
    fn table(tables: &Tables) -> &Table<Self>;

    /// Wraps an edit of this kind into the enum of all kinds.
    fn into_any(edit: Edit<Self>) -> AnyEdit;

    /// The edit, if it is of this kind.
    fn from_any(edit: &AnyEdit) -> Option<&Edit<Self>>;
}

impl Change {
    /// Adds a record, or replaces the one with its key.
    pub fn put<R: Listed>(key: R::Key, record: R) -> Change {
        let record = Some(record);
        Change::Record(R::into_any(Edit { key, record }))
    }

    /// Removes the record with this key, if there is one.
    pub fn remove<R: Listed>(key: R::Key) -> Change {
        Change::Record(R::into_any(Edit { key, record: None }))
    }

    /// The edit in this change, if the change edits a record of kind `R`.
    pub fn edit<R: Listed>(&self) -> Option<&Edit<R>> {
        match self {
            Change::Record(edit) => R::from_any(edit),
            _ => None,
        }
    }

    /// The kind of state that the change touches, for backups and mirrors. The match has no
    /// wildcard arm, so that a new change must be classified.
    pub fn state_kind(&self) -> StateKind {
        match self {
            Change::TopicCreated { .. }
            | Change::TopicDeleted { .. }
            | Change::PartitionsAdded { .. }
            | Change::TopicConfigsSet { .. } => StateKind::Topics,
            Change::BrokerConfigsSet { .. } => StateKind::ClusterSettings,
            Change::GroupConfigsSet { .. } => StateKind::GroupSettings,
            Change::ProducerIdsAllocated { .. } => StateKind::Producers,
            Change::PartitionChanged { .. }
            | Change::DeletedTopicsSet { .. }
            | Change::NodeRegistered { .. }
            | Change::NodeFenced { .. }
            | Change::VotersSet { .. }
            | Change::ObserversSet { .. }
            | Change::ReassignmentSet { .. }
            | Change::VersionFinalized { .. }
            | Change::NodeRemoved { .. } => StateKind::Nodes,
            Change::Record(edit) => edit.state_kind(),
        }
    }

    /// The first cluster version that may write the change.
    pub(super) fn version(&self) -> u8 {
        match self {
            Change::Record(edit) => edit.version(),
            _ => super::versions::FIRST_VERSION,
        }
    }

    /// The change as a cluster of this version writes it. It stays as it is if it has no such form.
    pub(super) fn in_version(self, version: u8) -> Change {
        match &self {
            Change::Record(edit) if edit.version() > version => edit.earlier_form().unwrap_or(self),
            _ => self,
        }
    }
}

impl Delta {
    /// The edits of one kind, in order. A copy of [`Image::table`] that applies these edits stays
    /// equal to the table, even when the node catches up by a snapshot.
    pub fn edits<'a, R: Listed + 'a>(&'a self) -> impl Iterator<Item = &'a Edit<R>> {
        self.changes.iter().filter_map(Change::edit)
    }
}

impl Image {
    /// All records of one kind.
    pub fn table<R: Listed>(&self) -> &Table<R> {
        R::table(self.tables())
    }
}

pub(super) fn absorb<R: Record>(table: &mut Table<R>, edit: &Edit<R>) {
    match &edit.record {
        Some(record) => table.insert(edit.key.clone(), record.clone()),
        None => table.remove(&edit.key),
    };
}

/// The changes that turn one table into another.
pub(super) fn difference<'a, R: Listed>(
    older: Option<&'a Table<R>>,
    newer: &'a Table<R>,
) -> impl Iterator<Item = Change> {
    let keys = older.into_iter().flat_map(BTreeMap::keys);
    let gone = keys.filter(|key| !newer.contains_key(key));
    let is_new = move |(key, record): &(&R::Key, &R)| {
        older.and_then(|older| older.get(key)) != Some(*record)
    };
    let put = |(key, record): (&R::Key, &R)| Change::put(key.clone(), record.clone());
    let removed = gone.map(|key| Change::remove::<R>(key.clone()));
    removed.chain(newer.iter().filter(is_new).map(put))
}

/// Adds to `removals` the records of the topic or node that `change` deletes.
pub(super) fn orphans<R: Listed>(table: &Table<R>, change: &Change, removals: &mut Vec<Change>) {
    let keys = match change {
        Change::TopicDeleted { id } => R::of_topic(*id),
        Change::NodeRemoved { node } => R::of_node(*node),
        _ => None,
    };
    let records = keys.into_iter().flat_map(|keys| table.range(keys));
    removals.extend(records.map(|(key, _)| Change::remove::<R>(key.clone())));
}

/// Generates `AnyEdit`, `Tables` and each `Listed` from the list in `tables.rs`.
macro_rules! tables {
    ($($(#[$when:meta])* $number:literal => $module:ident::$name:ident since $version:literal as $kind:ident;)*) => {
        $($(#[$when])* pub use $module::$name;)*

        $crate::derived_enum! {
            /// An edit of any kind of record.
            pub enum AnyEdit {
                $($(#[$when])* $number => $name($crate::Edit<$name>) since $version;)*
            }
        }

        /// One table for each kind of record.
        #[derive(Clone, Debug, Default)]
        #[allow(non_snake_case, reason = "a table has the name of its kind")]
        pub struct Tables {
            $($(#[$when])* $name: $crate::Table<$name>,)*
        }

        $(
            const _: () = assert!($crate::record::FIRST_TABLE_TYPE.saturating_sub($number) == 0);

            $(#[$when])*
            #[allow(unreachable_patterns, clippy::match_wildcard_for_single_variants)]
            impl $crate::Listed for $name {
                fn table(tables: &Tables) -> &$crate::Table<$name> {
                    &tables.$name
                }

                fn into_any(edit: $crate::Edit<$name>) -> AnyEdit {
                    edit.into()
                }

                fn from_any(edit: &AnyEdit) -> Option<&$crate::Edit<$name>> {
                    match edit {
                        AnyEdit::$name(edit) => Some(edit),
                        _ => None,
                    }
                }
            }
        )*

        impl AnyEdit {
            #[allow(clippy::match_same_arms, reason = "one arm for each line")]
            pub(crate) fn state_kind(&self) -> streambus_proto::recovery::StateKind {
                match self {
                    $($(#[$when])* AnyEdit::$name(_) => streambus_proto::recovery::StateKind::$kind,)*
                }
            }

            /// See [`crate::Record::earlier_form`].
            pub(crate) fn earlier_form(&self) -> Option<$crate::Change> {
                match self {
                    $($(#[$when])* AnyEdit::$name(edit) => {
                        <$name as $crate::Record>::earlier_form(edit)
                    })*
                }
            }
        }

        impl Tables {
            pub(crate) fn absorb(&mut self, edit: &AnyEdit) {
                match edit {
                    $($(#[$when])* AnyEdit::$name(edit) => {
                        $crate::table::absorb::<$name>(&mut self.$name, edit);
                    })*
                }
            }

            /// The changes that lead to these tables from `older` ones, or from empty ones.
            pub(crate) fn since<'a>(
                &'a self,
                older: Option<&'a Tables>,
            ) -> impl Iterator<Item = $crate::Change> {
                // Boxed, or every future that holds the iterator would grow with each table.
                let tables: Vec<Box<dyn Iterator<Item = $crate::Change> + 'a>> = vec![$(
                    $(#[$when])*
                    Box::new($crate::table::difference::<$name>(
                        older.map(|older| &older.$name),
                        &self.$name,
                    )),
                )*];
                tables.into_iter().flatten()
            }

            /// The removals of the records of the topics and nodes that `changes` delete.
            pub(crate) fn orphans(&self, changes: &[$crate::Change]) -> Vec<$crate::Change> {
                let mut removals = Vec::new();
                for change in changes {
                    $($(#[$when])* $crate::table::orphans::<$name>(&self.$name, change, &mut removals);)*
                }
                removals
            }
        }
    };
}

pub(super) use tables;
