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

#[cfg(test)]
mod tests {
    use streambus_proto::error_code::ErrorCode;

    use super::*;
    use crate::test_cluster::{ID, TestCluster, given};
    use crate::{Alteration, Command, Layout};

    #[test]
    fn the_key_index_needs_the_sixth_version() {
        let create = |pairs| Command::CreateTopic {
            name: "t".to_owned(),
            id: ID,
            layout: Layout::Auto {
                partitions: 1,
                replication_factor: 1,
            },
            configs: given(pairs),
        };
        let alter = Command::AlterTopicConfig {
            topic: "t".to_owned(),
            alteration: Alteration::Replace(given(&[(KEY_INDEX, "true")])),
        };
        for (version, expected) in [(5, Some(ErrorCode::UnsupportedVersion)), (6, None)] {
            let mut cluster = TestCluster::new(version, 1, &[]);
            let created = cluster.decide(&create(&[(KEY_INDEX, "true")]));
            assert_eq!(created.err().map(|it| it.code), expected);
            let mut cluster = TestCluster::new(version, 1, &[]);
            cluster.decide(&create(&[])).unwrap();
            assert_eq!(cluster.decide(&alter).err().map(|it| it.code), expected);
        }
    }
}
