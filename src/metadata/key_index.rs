//! The controller's part of `key.index`. A node of an earlier release does not know the setting,
//! and would neither keep the index nor serve it.

use streambus_settings::key_index::KEY_INDEX;

use crate::{Change, Image, Refusal, SIXTH_VERSION};

/// Refuses changes that give a topic the setting before the cluster has its version.
pub(crate) fn enforce(image: &Image, changes: &[Change]) -> Result<(), Refusal> {
    for change in changes {
        if let Change::TopicCreated { configs, .. } | Change::TopicConfigsSet { configs, .. } =
            change
            && configs.contains_key(KEY_INDEX)
        {
            image.require_version(SIXTH_VERSION)?;
        }
    }
    Ok(())
}
