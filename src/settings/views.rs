//! The topic settings that define a view: a read-only topic that shows some records of another.
//!
//! `streambus_rules::views` has the syntax and the limits of the filter. Kafka does not have these
//! settings, so only a view lists them.

use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

/// The setting that names the base, within the view's tenant.
pub const OF: &str = "view.of";
/// The setting with the keys that a view shows.
pub const KEYS: &str = "view.keys";
/// The setting with the prefixes of the keys that a view shows.
pub const KEY_PREFIXES: &str = "view.key.prefixes";
/// The setting with the name of the header that a view compares.
pub const HEADER: &str = "view.header";
/// The setting with the values of that header.
pub const HEADER_VALUES: &str = "view.header.values";
/// The setting with the user whose right to read the base a view depends on.
pub const OWNER: &str = "view.owner";
/// The setting with the IP address from which that user counts as reading.
pub const OWNER_ADDRESS: &str = "view.owner.address";
/// The setting that a view has while its owner counts as deleted.
pub const OWNER_DELETED: &str = "view.owner.deleted";
/// Whether this cluster has deleted the owner. A client can only ask for it by name.
pub const OWNER_DELETED_HERE: &str = "streambus.view.owner.deleted.here";
/// Whether the owner may read the base now. It is no setting: a client can only ask for it by name.
pub const OWNER_MAY_READ: &str = "streambus.view.owner.may.read";

const fn row(name: &'static str, kind: Kind, bound: Bound, description: &'static str) -> Setting {
    Setting {
        file: None,
        kind,
        bound,
        preset: Preset::Unset,
        scope: Scope::Topic(name, &[]),
        effect: Effect::Tested("a_view_is_created_described_and_changed_by_its_settings"),
        description,
    }
}

pub(crate) const SETTINGS: &[Setting] = &[
    row(
        OF,
        Kind::String,
        Bound::TextBytes(249),
        "Makes a new topic a read-only view of this topic, its base. A view has the partitions and offsets of its base, and shows the records that match its filter. It needs cluster version 6.",
    ),
    row(
        KEYS,
        Kind::List,
        Bound::Any,
        "The keys whose records a view shows. %XX stands for any byte, such as %2C for a comma.",
    ),
    row(
        KEY_PREFIXES,
        Kind::List,
        Bound::Any,
        "A view also shows the records whose keys begin with one of these.",
    ),
    row(
        HEADER,
        Kind::String,
        Bound::Any,
        "A view shows only records that have this header with one of view.header.values.",
    ),
    row(
        HEADER_VALUES,
        Kind::List,
        Bound::Any,
        "The values of view.header whose records a view shows.",
    ),
    row(
        OWNER,
        Kind::String,
        Bound::TextBytes(1_024),
        "A view serves nothing while this user may not read its base. It is the creator, unless a user who may alter the cluster names another.",
    ),
    row(
        OWNER_ADDRESS,
        Kind::String,
        Bound::TextBytes(64),
        "The IP address of view.owner, for ACLs that name a host. It is the address of the client that named the owner.",
    ),
    row(
        OWNER_DELETED,
        Kind::Boolean,
        Bound::Any,
        "The deletion of view.owner sets this, and the view then serves nothing. It ends when that user is created again, or the view gets another owner. Set it to false for a user who now logs in without a password.",
    ),
];

/// Whether the setting is one of a view.
pub fn is_setting(name: &str) -> bool {
    SETTINGS.iter().any(|row| row.own_name() == Some(name))
}
