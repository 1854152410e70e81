//! Which version a cluster has, and what its nodes write.

use std::rc::Rc;

use crate::rig::{Rig, of_releases, rigged};

impl Rig {
    /// Whether the cluster has left version 1. Asking for that version again changes nothing.
    async fn is_past_version_1(&self) -> bool {
        let refusal = self.finalize(1).await;
        refusal.is_some_and(|text| text.contains("has finalized version 2"))
    }
}

#[test]
fn a_cluster_begins_with_the_newest_version_that_all_founders_know() {
    for (newest, expected) in [
        ([2, 2, 2], true),
        ([1, 2, 2], false),
        ([2, 2, 1], false),
        ([2, 3, 3], true),
    ] {
        let is_past = of_releases(0, newest, async |rig: Rc<Rig>| {
            assert_eq!(rig.produce(30, 30_000).await, 30);
            rig.same_metadata();
            rig.is_past_version_1().await
        });
        assert_eq!(is_past, expected, "{newest:?}");
    }
}

#[test]
fn a_new_node_leaves_an_old_cluster_at_its_version() {
    of_releases(0, [1; 3], async |rig: Rc<Rig>| {
        let last = &rig.others[1];
        last.configure(|config| "/other".clone_into(&mut config.data.dir));
        assert_eq!(rig.install(last, 1, 2).await, Ok(()), "it joins");
        assert!(!rig.is_past_version_1().await);
        assert_eq!(rig.install(last, 1, 1).await, Ok(()), "it can go back");
        rig.verify().await;
        rig.same_metadata();
    });
}

#[test]
fn a_node_that_is_alone_finalizes_by_itself() {
    rigged(0, async |rig: Rc<Rig>| {
        assert!(rig.is_past_version_1().await);
        assert_eq!(rig.install(&rig.node, 1, 3).await, Ok(()));
        let refusal = rig.finalize(2).await.unwrap();
        assert!(refusal.contains("has finalized version 3"), "{refusal}");
    });
}
