use streambus_settings::tiering::{COPY_DISABLE, DELETE_ON_DISABLE, ENABLE, SYSTEM_ENABLE};

use super::HeadChange::{Adopt, Cut, Extend, Trim};
use super::*;
use crate::commands::ForgetTierFolder;
use crate::derived::Golden;
use crate::tables::TierFolder;
use crate::test_cluster::{KEY, TestCluster, auto, given};
use crate::{Alteration, Command, ConfigScope, Edit};

const ON: (&str, &str) = (ENABLE, "true");

fn head(generation: u64, start: i64, end: i64) -> TierHead {
    TierHead {
        generation,
        manifest: 2,
        first_generation: 1,
        start: Offset(start),
        end: Offset(end),
        last_epoch: Some(LeaderEpoch(6)),
        bytes: 7,
        max_timestamp: 8,
        newest_ms: 9,
    }
}

fn requests(era: u64, leader_epoch: i32, changes: &[HeadChange]) -> ChangeTierHeads {
    let key = KEY;
    let leader_epoch = LeaderEpoch(leader_epoch);
    ChangeTierHeads(
        changes
            .iter()
            .map(|&change| HeadRequest {
                key,
                era,
                leader_epoch,
                change,
            })
            .collect(),
    )
}

impl Golden for Edit<TierHead> {
    const BYTES: &'static [u8] = b"\xdd\x00Z\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x01\x03\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01\x06\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        Edit {
            key: KEY,
            record: Some(head(3, 4, 5)),
        }
    }
}

impl Golden for Edit<TierFolder> {
    const BYTES: &'static [u8] = b"\xdc\x00\x1a\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x00\x00\x00\x00\x01\x01";

    fn sample() -> Self {
        Edit {
            key: (KEY.topic, 2),
            record: Some(TierFolder { is_retired: true }),
        }
    }
}

impl Golden for ChangeTierHeads {
    const BYTES: &'static [u8] = b"x\x00\xd4\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x03\x03\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x01\x06\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x004\xff\xff\xff\x02\x00\x00\x00";

    fn sample() -> Self {
        requests(1, 2, &[Trim(Offset(3)), Adopt(head(3, 4, 5))])
    }
}

impl Golden for ForgetTierFolder {
    const BYTES: &'static [u8] = b"y\x00\x18\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\x00\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        ForgetTierFolder((KEY.topic, 2))
    }
}

fn tiered() -> (TestCluster, u64) {
    let mut cluster = TestCluster::new(5, 1, &[(SYSTEM_ENABLE, "true")]);
    cluster.create(auto(1), &[ON]).unwrap();
    let era = cluster.0.tier_era(KEY.topic).unwrap();
    (cluster, era)
}

fn alter(cluster: &mut TestCluster, own: &[(&str, &str)]) -> Result<(), Refusal> {
    let topic = cluster.0.topic_by_id(KEY.topic).unwrap().name.to_string();
    cluster.decide(&Command::AlterTopicConfig {
        topic,
        alteration: Alteration::Replace(given(own)),
    })
}

#[test]
fn a_change_must_fit_the_head() {
    for (change, is_cutting, expected) in [
        (Trim(Offset(30)), false, Some((3, 1, 30, 20))),
        (Trim(Offset(9)), false, None),
        (Trim(Offset(30)), true, None),
        (Extend(head(4, 5, 25)), false, Some((4, 1, 10, 25))),
        (Extend(head(3, 10, 25)), false, None),
        (Extend(head(5, 10, 25)), false, None),
        (Extend(head(4, 10, 19)), false, None),
        (Extend(head(4, 10, 25)), true, None),
        (Cut(head(4, 5, 5)), true, Some((4, 4, 5, 5))),
        (Cut(head(4, 10, 15)), false, None),
        (Adopt(head(9, 5, 90)), false, Some((9, 9, 10, 90))),
        (Adopt(head(3, 10, 90)), false, None),
    ] {
        let new = change.applied(head(3, 10, 20), is_cutting);
        let new = new.map(|it| (it.generation, it.first_generation, it.start.0, it.end.0));
        assert_eq!(new, expected, "{change:?}");
    }
}

#[test]
fn only_the_current_leader_changes_a_head() {
    let end_after = |era_behind: u64| {
        let (mut cluster, era) = tiered();
        cluster
            .decide(&requests(era - era_behind, 0, &[Adopt(head(2, 0, 10))]).into())
            .unwrap();
        cluster
            .decide(&requests(era, 0, &[Extend(head(3, 0, 99))]).into())
            .unwrap();
        let both = [Trim(Offset(4)), Extend(head(3, 0, 20))];
        cluster.decide(&requests(era, 7, &both).into()).unwrap();
        let head = cluster.0.tier_head(KEY);
        (head.start.0, head.end.0)
    };
    assert_eq!([end_after(0), end_after(1)], [(4, 20), (0, 0)]);
    planted::plant(Some("tier-trusts-an-old-leader"));
    let found = end_after(0);
    planted::plant(None);
    assert_eq!(found, (4, 99));
}

#[test]
fn tiering_is_refused_with_the_reason() {
    let store = [(SYSTEM_ENABLE, "true")];
    for (file, own, reason) in [
        (&[][..], &[ON][..], "tiering.url"),
        (
            &store,
            &[ON, ("cleanup.policy", "compact,delete")],
            "compacted",
        ),
        (
            &store,
            &[ON, ("local.retention.ms", "-1")],
            "more than retention.ms=604800000",
        ),
        (
            &store,
            &[ON, ("local.retention.bytes", "9"), ("retention.bytes", "8")],
            "more than",
        ),
        (
            &store,
            &[ON, ("local.retention.bytes", "9"), (COPY_DISABLE, "true")],
            "must equal",
        ),
    ] {
        let refusal = TestCluster::new(5, 1, file)
            .create(auto(1), own)
            .unwrap_err();
        assert!(refusal.message.contains(reason), "{refusal}");
    }
    let (mut cluster, _) = tiered();
    let name = "_audit".to_owned();
    let id = TopicId([9; 16]);
    let internal = Command::CreateTopic {
        name,
        id,
        layout: auto(1),
        configs: given(&[ON]),
    };
    assert!(
        cluster
            .decide(&internal)
            .unwrap_err()
            .message
            .contains("internal")
    );
}

#[test]
fn a_tiered_topic_inherits_no_default_that_it_could_not_set() {
    let mut cluster = TestCluster::new(5, 1, &[(SYSTEM_ENABLE, "true")]);
    let own = [ON, ("local.retention.ms", "60000")];
    cluster.create(auto(1), &own).unwrap();
    for scope in [ConfigScope::Cluster, ConfigScope::Node(crate::NodeId(0))] {
        for (default, reason) in [
            (("log.cleanup.policy", "compact"), "topic t would inherit"),
            (("log.retention.ms", "59999"), "more than retention.ms"),
            (("log.remote.copy.lag.ms", "60001"), "the local retention"),
            (("log.retention.ms", "60000"), ""),
        ] {
            let alteration = Alteration::Replace(given(&[default]));
            match cluster.decide(&Command::AlterBrokerConfig { scope, alteration }) {
                Ok(()) => assert_eq!(reason, "", "{default:?}"),
                Err(it) => assert!(!reason.is_empty() && it.message.contains(reason), "{it}"),
            }
        }
    }
    let lagging = [own[0], own[1], ("remote.copy.lag.ms", "60001")];
    assert!(alter(&mut cluster, &lagging).is_err());
    alter(&mut cluster, &[ON, ("cleanup.policy", "delete")]).unwrap();
    cluster.set(ConfigScope::Cluster, &[("log.cleanup.policy", "compact")]);
}

#[test]
fn a_default_in_the_file_compacts_no_tiered_topic() {
    let (cluster, _) = tiered();
    let compacting = TestCluster::new(5, 1, &[("log.cleanup.policy", "compact")]);
    let identity = crate::Identity {
        cluster_id: String::new(),
        node: crate::NodeId(0),
    };
    let view = crate::NodeView::new((*cluster.0).clone(), identity, compacting.0.file().clone());
    let topic = view.topic_by_id(KEY.topic).unwrap();
    assert!(!view.topic_settings(topic).cleanup_policy.compact);
}

#[test]
fn a_folder_outlasts_its_topic_until_it_is_forgotten() {
    let (mut cluster, era) = tiered();
    cluster
        .decide(&requests(era, 0, &[Extend(head(1, 0, 9))]).into())
        .unwrap();
    cluster
        .decide(&ForgetTierFolder((KEY.topic, era)).into())
        .unwrap();
    assert!(
        alter(&mut cluster, &[])
            .unwrap_err()
            .message
            .contains(DELETE_ON_DISABLE)
    );
    alter(&mut cluster, &[(DELETE_ON_DISABLE, "true")]).unwrap();
    alter(&mut cluster, &[ON]).unwrap();
    assert!(cluster.0.tier_era(KEY.topic) > Some(era));
    assert_eq!(cluster.0.tier_head(KEY), TierHead::default());
    cluster
        .decide(&Command::DeleteTopic { id: KEY.topic })
        .unwrap();
    cluster
        .decide(&ForgetTierFolder((KEY.topic, era)).into())
        .unwrap();
    let left: Vec<_> = cluster
        .0
        .table::<TierFolder>()
        .values()
        .map(|it| it.is_retired)
        .collect();
    assert_eq!(left, [true]);
}
