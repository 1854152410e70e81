//! The version of a cluster: which formats its nodes write, on disk and to each other.
//!
//! A release knows a range of versions, and writes only what the cluster's version allows. So nodes
//! are upgraded one by one, and can go back, until an operator finalizes the new version (KIP-584).
//!
//! A cluster below that range is migrated to the start of the range before any node serves. So the
//! rules never see an older version. Only readers of stored metadata do.

use std::fmt;

use streambus_proto::error_code::ErrorCode;

use super::codec::Bytes;
use super::command::Refusal;
use super::delta::Change;
use super::image::Image;

/// The version of stored metadata that name none.
pub const FIRST_VERSION: u8 = 1;
/// The version with the formats of release 0.5.
pub const FIFTH_VERSION: u8 = 5;
/// The version with the formats of release 0.6.
pub const SIXTH_VERSION: u8 = 6;

/// The versions of a cluster that a release can take part in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    /// The first of them.
    pub oldest: u8,
    /// The last of them.
    pub newest: u8,
}

/// Those of the first release.
impl Default for Versions {
    fn default() -> Versions {
        Versions {
            oldest: FIRST_VERSION,
            newest: FIRST_VERSION,
        }
    }
}

impl Versions {
    /// Those of this release. A release with a new format raises `newest`. `oldest` is the newest
    /// version of the previous release.
    pub const OWN: Versions = Versions {
        oldest: FIFTH_VERSION,
        newest: SIXTH_VERSION,
    };

    /// The two ways from an older cluster to [`Versions::OWN`].
    pub const WAYS_TO_UPGRADE: &str = "stop all nodes and start them with this release, or upgrade them one by one to release 0.5 and run `streambus cluster upgrade finalize` there";

    /// Whether `version` is one of them.
    pub fn has(self, version: u8) -> bool {
        (self.oldest..=self.newest).contains(&version)
    }

    /// Checks that a node with these versions may run in a cluster of `version`.
    ///
    /// # Errors
    /// The reason, and what to do.
    pub fn check(self, version: u8) -> Result<(), Refusal> {
        let remedy = match version {
            _ if self.has(version) => return Ok(()),
            _ if version > self.newest => {
                "start a later release, because a finalized upgrade can't be undone"
            }
            _ => Versions::WAYS_TO_UPGRADE,
        };
        let message =
            format!("the cluster has version {version}, and this release knows {self}; {remedy}");
        Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
    }

    /// Appends their bytes to `out`.
    pub fn encode(self, out: &mut Vec<u8>) {
        out.extend([self.oldest, self.newest]);
    }

    /// Decodes them. `None` if the bytes are too few.
    pub fn take(bytes: &mut Bytes<'_>) -> Option<Versions> {
        Some(Versions {
            oldest: bytes.u8()?,
            newest: bytes.u8()?,
        })
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            return write!(f, "only version {}", self.oldest);
        }
        write!(f, "versions {} to {}", self.oldest, self.newest)
    }
}

impl Image {
    /// The empty metadata of a cluster with this version.
    pub fn of_version(version: u8) -> Image {
        let mut bytes = Vec::new();
        Change::VersionFinalized { version }.encode(&mut bytes);
        let mut image = Image::default();
        let restored = image.restore(image.index(), &bytes);
        restored.expect("an empty image accepts any version");
        image
    }

    /// Checks that the cluster has finalized this version. Every feature with a new format asks.
    ///
    /// # Errors
    /// The refusal to send to the client.
    pub fn require_version(&self, version: u8) -> Result<(), Refusal> {
        if self.version() >= version {
            return Ok(());
        }
        let message = format!(
            "this needs cluster version {version}: run streambus cluster upgrade finalize once all nodes are upgraded"
        );
        Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
    }
}

/// Refuses changes for which the cluster's version has no format.
pub(super) fn check_formats(image: &Image, changes: &[Change]) -> Result<(), Refusal> {
    let mut versions = changes.iter().map(Change::version);
    versions.try_for_each(|version| image.require_version(version))
}

/// Raises the cluster's version, if every node knew the new one at its latest start.
pub(super) fn finalize(image: &Image, version: u8) -> Result<Vec<Change>, Refusal> {
    let refused = |message: String| Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
    let present = image.version();
    if version < present {
        return refused(format!(
            "the cluster has finalized version {present}, and can't go back to {version}"
        ));
    }
    if let Some((node, old)) = image.nodes().find(|(_, one)| !one.versions.has(version)) {
        return refused(format!(
            "node {} knows {}, not {version}; upgrade it, or remove it",
            node.0, old.versions
        ));
    }
    // A founder that has not started yet may have an earlier release.
    let mut voters = image.voters().iter();
    let unknown = voters.find(|voter| image.registration(voter.node).is_none());
    if let Some(voter) = unknown.filter(|_| version > present) {
        return refused(format!(
            "node {} has never registered, so its release is unknown; start it, or remove it",
            voter.node.0
        ));
    }
    let obstacle = super::admission::obstacle_to_finalize(image);
    if let Some(obstacle) = obstacle.filter(|_| version > present) {
        return refused(obstacle);
    }
    Ok(Vec::from_iter(
        (version > present).then_some(Change::VersionFinalized { version }),
    ))
}
