//! Links to other clusters. Only the mirror service interprets their options.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::mirror::MirrorState;

use super::mirror_topics::MirrorTopic;
use super::users::SecretBytes;
use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// The maximum number of links. Each core holds all of them, 20 MiB at worst.
const LINKS_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 64;
/// The maximum size of a link's options, with room for a bundle of certificates.
pub const LINK_OPTIONS_BYTES_MAX: usize = 256 << 10;
/// The maximum number of options of a link.
pub const LINK_OPTIONS_MAX: usize = 256;
/// The maximum size of a link's secret, with room for a password and a private key.
pub const LINK_SECRET_BYTES_MAX: usize = 64 << 10;

/// A link, by name.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorLink {
    /// The metadata index of the link's last change.
    pub revision: i64,
    /// Names and values that may be shown.
    pub options: Vec<(String, String)>,
    /// The credentials, which only the mirror service may read. Empty if there are none.
    pub secret: SecretBytes,
}

impl Record for MirrorLink {
    type Key = String;
}

/// Creates, replaces or deletes a link.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AlterMirrorLink {
    /// The link's name.
    pub name: String,
    /// The revision that the link must have, or 0 if it must not exist. `None` accepts any.
    pub expected_revision: Option<i64>,
    /// The new options. `None` deletes the link, and stops its mirrors.
    pub options: Option<Vec<(String, String)>>,
    /// The new secret. `None` keeps the present one.
    pub secret: Option<SecretBytes>,
}

impl AlterMirrorLink {
    /// Checks the name and the sizes, so that no oversized command travels to the controller.
    ///
    /// # Errors
    /// The refusal for the client.
    pub fn check(&self) -> Result<(), Refusal> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let options = self.options.as_deref().unwrap_or_default();
        let bytes: usize = options
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum();
        let secret_bytes = self.secret.as_ref().map_or(0, |secret| secret.0.len());
        let is_sized = (1..=NAME_BYTES_MAX).contains(&self.name.len());
        let message = if !is_sized || !self.name.chars().all(is_allowed) {
            format!("a link's name has 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-'")
        } else if options.len() > LINK_OPTIONS_MAX || bytes > LINK_OPTIONS_BYTES_MAX {
            format!(
                "a link has at most {LINK_OPTIONS_MAX} options of {LINK_OPTIONS_BYTES_MAX} bytes in all"
            )
        } else if secret_bytes > LINK_SECRET_BYTES_MAX {
            format!("a link's secret has at most {LINK_SECRET_BYTES_MAX} bytes")
        } else {
            return Ok(());
        };
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    }

    fn delete(&self, image: &Image) -> Vec<Change> {
        let topics = image.table::<MirrorTopic>().iter();
        let running = topics.filter(|(_, topic)| {
            let runs = matches!(topic.state(), MirrorState::Mirroring | MirrorState::Paused);
            runs && topic.source.link == self.name
        });
        let stopped = running.map(|(id, topic)| Change::put(*id, topic.without_link()));
        let removed = Change::remove::<MirrorLink>(self.name.clone());
        stopped.chain([removed]).collect()
    }
}

impl Decide for AlterMirrorLink {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        self.check()?;
        let name = &self.name;
        let links = image.table::<MirrorLink>();
        let before = links.get(name);
        let must_exist = self.options.is_none() || self.expected_revision > Some(0);
        if before.is_none() && must_exist {
            let message = format!("there is no link {name}");
            return Err(Refusal::new(ErrorCode::ResourceNotFound, message));
        }
        if let (Some(link), Some(expected)) = (before, self.expected_revision)
            && link.revision != expected
        {
            let message = match expected {
                0 => format!("link {name} exists already"),
                _ => format!("link {name} has changed meanwhile; try again"),
            };
            return Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
        }
        let Some(options) = self.options.clone() else {
            return Ok(self.delete(image));
        };
        if before.is_none() && links.len() >= LINKS_MAX {
            let message = format!("the cluster has {LINKS_MAX} links, which is its limit");
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        let secret = self.secret.as_ref().or(before.map(|link| &link.secret));
        let link = MirrorLink {
            revision: image.index().next().0.cast_signed(),
            options,
            secret: secret.cloned().unwrap_or(SecretBytes(Vec::new())),
        };
        Ok(vec![Change::put(name.clone(), link)])
    }
}
