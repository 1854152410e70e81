use streambus_proto::tenant::Quota;

use super::*;
use crate::derived::Golden;
use crate::tables::Tenant;
use crate::test_cluster::{ID, TestCluster, auto, given, map};
use crate::{Alteration, Command, ConfigEdit, ConfigOp, ConfigScope, Edit, NodeId};

type Pairs<'a> = &'a [(&'a str, &'a str)];

const OTHER: (&str, &str) = ("max.message.bytes", "5000");
const CACHING: (&str, &str) = ("write.caching", "true");
const CONDITIONS: (&str, &str) = ("append.conditions", "required");
const WEEK_MS: i64 = 604_800_000;

impl Golden for Edit<SafeDefaults> {
    const BYTES: &'static [u8] =
        b"q\0\x24\0\0\x000123456789abcdef\x01\x01\x02\0\0\0\x01\x03\0\0\0\x01\x04\0\0\0\0\0\0\0";

    fn sample() -> Self {
        Edit {
            key: TopicId(*b"0123456789abcdef"),
            record: Some(SafeDefaults {
                in_sync_min: Some(2),
                caching_in_sync_min: Some(3),
                retention_ms: Some(4),
            }),
        }
    }
}

impl TestCluster {
    fn topic(&self) -> &Topic {
        self.0.topic_by_id(ID).unwrap()
    }

    fn effective(&self) -> TopicSettings {
        TopicSettings::clone(&self.0.topic_settings(self.topic()))
    }

    fn alter(&mut self, alteration: Alteration) {
        let topic = self.topic().name.to_string();
        let command = Command::AlterTopicConfig { topic, alteration };
        self.decide(&command).unwrap();
    }

    fn declare(&mut self, own: Pairs<'_>) {
        self.alter(Alteration::Replace(given(own)));
    }

    fn unset(&mut self, name: &str) {
        self.alter(Alteration::Edit(vec![ConfigEdit {
            name: name.to_owned(),
            op: ConfigOp::Delete,
            value: None,
        }]));
    }

    fn finalize(&mut self) {
        self.absorb(Change::VersionFinalized { version: 6 });
    }

    fn limit_retention(&mut self, ms: i64) {
        let mut tenant = Tenant::default();
        tenant.quotas[Quota::RetentionMs] = ms;
        self.absorb(Change::put("a".to_owned(), tenant));
    }

    /// Its topic belongs to a tenant that may keep records for a minute.
    fn with_tenant(version: u8, file: Pairs<'_>, replicas: i16, own: Pairs<'_>) -> TestCluster {
        let mut cluster = TestCluster::new(version, 3, file);
        cluster.limit_retention(60_000);
        let command = Command::CreateTopic {
            name: "a/t".to_owned(),
            id: ID,
            layout: auto(replicas),
            configs: given(own),
        };
        cluster.decide(&command).unwrap();
        cluster
    }
}

#[test]
fn a_declared_topic_keeps_its_safe_defaults_at_each_version() {
    // Each row: the node's file, the replicas, the declaration, and `min.insync.replicas`.
    for (file, replicas, declared, least) in [
        (&[][..], 3, &[][..], 2),
        (&[], 3, &[OTHER], 2),
        (&[], 2, &[OTHER], 1),
        (&[(IN_SYNC_MIN, "1")], 3, &[OTHER], 1),
        (&[(IN_SYNC_MIN, "2")], 2, &[CACHING], 2),
        (&[(IN_SYNC_MIN, "3")], 3, &[CACHING], 3),
        (&[(UNCLEAN_ELECTION, "true")], 3, &[CONDITIONS], 2),
    ] {
        for (created_at, is_finalized) in [(5, false), (5, true), (6, true)] {
            let row = format!("{file:?} {replicas} {declared:?} {created_at} {is_finalized}");
            let mut cluster = TestCluster::with_tenant(created_at, file, replicas, declared);
            let stored = cluster.topic().configs.clone();
            assert_eq!(stored == map(declared), created_at == 6, "{row}");
            let expected = cluster.effective();
            assert_eq!(expected.min_insync_replicas, least, "{row}");
            assert_eq!(expected.retention_ms, 60_000, "{row}");
            assert!(!expected.unclean_leader_election_enable, "{row}");
            if is_finalized {
                cluster.finalize();
            }
            assert_eq!(cluster.topic().configs, stored, "{row}");
            let listed = if is_finalized { map(declared) } else { stored };
            let mut edited = TestCluster(cluster.0.clone());
            for _ in 0..2 {
                cluster.declare(declared);
                for name in [IN_SYNC_MIN, RETENTION_MS, UNCLEAN_ELECTION] {
                    edited.unset(name);
                }
                for one in [&cluster, &edited] {
                    assert_eq!(one.topic().configs, listed, "{row}");
                    assert_eq!(one.effective(), expected, "{row}");
                    assert_eq!(
                        crate::eligible::in_sync_min_of(&one.0, one.topic()),
                        least,
                        "{row}"
                    );
                }
            }
        }
    }
}

#[test]
fn an_alteration_can_name_the_value_that_it_would_remove() {
    let removal = ConfigEdit {
        name: IN_SYNC_MIN.to_owned(),
        op: ConfigOp::Delete,
        value: None,
    };
    assert!(!Alteration::Edit(Vec::new()).removes(IN_SYNC_MIN));
    for mut alteration in [
        Alteration::Replace(given(&[OTHER])),
        Alteration::Edit(vec![removal]),
    ] {
        assert!(alteration.removes(IN_SYNC_MIN));
        alteration.set(IN_SYNC_MIN, "3");
        assert!(!alteration.removes(IN_SYNC_MIN));
        let mut cluster = TestCluster::new(5, 3, &[]);
        cluster.create(auto(3), &[OTHER]).unwrap();
        cluster.alter(alteration);
        assert_eq!(cluster.topic().configs, map(&[OTHER, (IN_SYNC_MIN, "3")]));
    }
}

#[test]
fn a_given_value_wins_until_it_is_removed() {
    for version in [5, 6] {
        let own = [(IN_SYNC_MIN, "1"), (RETENTION_MS, "5")];
        let mut cluster = TestCluster::with_tenant(version, &[], 3, &own);
        let values = |it: TopicSettings| (it.min_insync_replicas, it.retention_ms);
        assert_eq!(values(cluster.effective()), (1, 5));
        let fallback = SafeDefaults::fallback(&cluster.0, cluster.0.file(), cluster.topic());
        assert_eq!(
            fallback.overrides(&cluster.0.layers(), &map(&own)),
            map(&[(IN_SYNC_MIN, "2"), (RETENTION_MS, "60000")])
        );
        cluster.declare(&[]);
        assert_eq!(values(cluster.effective()), (2, 60_000));
        cluster.declare(&own);
        assert_eq!(values(cluster.effective()), (1, 5));
        assert!(cluster.0.table::<SafeDefaults>().is_empty());
    }
}

#[test]
fn a_value_of_the_cluster_replaces_the_safe_minimum_while_it_is_set() {
    let mut cluster = TestCluster::new(6, 3, &[]);
    cluster.set(ConfigScope::Cluster, &[(IN_SYNC_MIN, "3")]);
    cluster.create(auto(3), &[]).unwrap();
    assert_eq!(cluster.in_sync_min(), 3);
    let node = ConfigScope::Node(NodeId(0));
    for (scope, configs, expected) in [
        (ConfigScope::Cluster, &[(IN_SYNC_MIN, "1")][..], 1),
        (ConfigScope::Cluster, &[], 2),
        (node, &[(IN_SYNC_MIN, "1")], 2),
        (node, &[(IN_SYNC_MIN, "3")], 3),
    ] {
        cluster.set(scope, configs);
        assert_eq!(cluster.in_sync_min(), expected, "{scope:?} {configs:?}");
    }
}

#[test]
fn an_older_topic_without_a_stored_value_stays_as_it_is() {
    let mut cluster = TestCluster::with_tenant(5, &[], 3, &[]);
    let configs = ConfigMap::new();
    cluster.absorb(Change::TopicConfigsSet { id: ID, configs });
    cluster.finalize();
    cluster.declare(&[OTHER]);
    cluster.unset(IN_SYNC_MIN);
    assert_eq!(cluster.effective().min_insync_replicas, 1);
    assert_eq!(cluster.effective().retention_ms, WEEK_MS);
}

#[test]
fn a_lowered_quota_shortens_no_retention() {
    for (created_at, finalized) in [(5, 5), (5, 6), (6, 6)] {
        let mut cluster = TestCluster::with_tenant(created_at, &[], 3, &[]);
        cluster.absorb(Change::VersionFinalized { version: finalized });
        cluster.limit_retention(1_000);
        cluster.declare(&[OTHER]);
        assert_eq!(cluster.effective().retention_ms, 60_000);
    }
}

#[test]
fn the_quota_applies_when_a_compacted_topic_begins_to_delete() {
    let mut cluster = TestCluster::with_tenant(6, &[], 3, &[("cleanup.policy", "compact")]);
    cluster.declare(&[]);
    assert_eq!(cluster.effective().retention_ms, 60_000);
    cluster.set(ConfigScope::Cluster, &[("log.retention.ms", "500")]);
    assert_eq!(cluster.effective().retention_ms, 500);
}

#[test]
fn eligible_replicas_stay_unless_the_effective_minimum_changes() {
    let mut cluster = TestCluster::new(5, 3, &[]);
    cluster.create(auto(3), &[]).unwrap();
    cluster.finalize();
    cluster.fence(2, true);
    cluster.fence(1, true);
    cluster.declare(&[]);
    cluster.set(ConfigScope::Cluster, &[(IN_SYNC_MIN, "2")]);
    assert_eq!(cluster.place().eligible_leaders, [NodeId(1)]);
    cluster.set(ConfigScope::Cluster, &[(IN_SYNC_MIN, "1")]);
    assert_eq!(cluster.place().eligible_leaders, []);
}

#[test]
fn a_grown_topic_gets_the_default_also_on_a_node_that_catches_up_by_a_snapshot() {
    let mut cluster = TestCluster::new(6, 2, &[]);
    cluster.create(auto(3), &[]).unwrap();
    assert_eq!(cluster.in_sync_min(), 1);
    let mut late = TestCluster(cluster.0.clone());
    cluster.add(2);
    cluster.decide(&Command::SpreadInternalTopics).unwrap();
    let difference = late.0.difference(&cluster.0);
    let alters = |change: &Change| matches!(change, Change::TopicConfigsSet { .. });
    assert!(difference.changes.iter().any(alters));
    late.0.absorb(&difference);
    for one in [&cluster, &late] {
        assert_eq!(one.in_sync_min(), 2);
        assert!(one.topic().configs.is_empty());
    }
    cluster.decide(&Command::DeleteTopic { id: ID }).unwrap();
    assert!(cluster.0.table::<SafeDefaults>().is_empty());
}
