//! Commits that wait for a cut.

use super::*;

fn topics(name: &str) -> CutTopics {
    Arc::new([name.to_owned()].into())
}

/// Begins a hold. Returns what [`Transactions::is_drained`] says then.
fn hold(rig: &mut Rig, cut: u64, topic: &str) -> Option<bool> {
    rig.event(|transactions, moment| {
        transactions.hold(cut, &topics(topic), moment);
        TransactionOutcome::default()
    });
    rig.coordinator.is_drained(cut)
}

fn open(version: TransactionVersion) -> Rig {
    let mut rig = Rig::new();
    rig.init(None);
    rig.begin(producer(1, 0), version);
    rig
}

#[test]
fn a_hold_delays_only_the_commits_of_its_topics() {
    for version in [V1, V2] {
        for (topic, commits, waits) in [
            ("orders", true, true),
            ("orders", false, false),
            ("shop/orders", true, false),
        ] {
            let mut rig = open(version);
            assert_eq!(hold(&mut rig, 1, topic), Some(true));
            let ticket = rig.send(end(producer(1, 0), commits, version));
            assert_eq!(rig.answers.contains_key(&ticket), !waits);
            assert_eq!(rig.markers.is_some(), !waits);
            assert!(rig.coordinator.release(1));
            rig.pass(Duration::from_micros(1));
            let answer = &rig.answers[&ticket];
            assert!(matches!(answer, TransactionAnswer::Producer(_)));
            assert_eq!(rig.state().commits(), Some(commits));
        }
    }
}

#[test]
fn a_hold_is_drained_once_earlier_commits_have_their_markers() {
    let mut rig = open(V1);
    rig.ask(end(producer(1, 0), true, V1));
    assert_eq!(hold(&mut rig, 1, "orders"), Some(false));
    assert_eq!(hold(&mut rig, 2, "other"), Some(true));
    rig.write_markers();
    assert_eq!(rig.coordinator.is_drained(1), Some(true));
    rig.begin(producer(1, 0), V1);
    rig.send(end(producer(1, 0), true, V1));
    assert_eq!(rig.state(), TransactionState::Ongoing);
}

#[test]
fn a_hold_ends_by_itself_and_its_owner_learns_that() {
    let mut rig = open(V2);
    hold(&mut rig, 1, "orders");
    let ticket = rig.send(end(producer(1, 0), true, V2));
    rig.pass(HOLD_MAX);
    assert_eq!(rig.answers[&ticket], is(1, 1));
    assert!(!rig.coordinator.release(1));

    hold(&mut rig, 2, "other");
    assert!(!rig.reloaded(LeaderEpoch(1)).release(2));
}

#[test]
fn no_hold_begins_behind_a_commit_that_waits_or_is_stuck() {
    let mut rig = open(V1);
    hold(&mut rig, 1, "orders");
    rig.send(end(producer(1, 0), true, V1));
    assert_eq!(hold(&mut rig, 2, "orders"), None);
    assert_eq!(hold(&mut rig, 3, "other"), Some(true));
    rig.coordinator.release(1);
    rig.pass(Duration::from_micros(1));
    assert_eq!(rig.state(), TransactionState::PrepareCommit);
    rig.pass(HOLD_MAX);
    assert_eq!(hold(&mut rig, 4, "orders"), None);
    rig.write_markers();
    assert_eq!(hold(&mut rig, 5, "orders"), Some(true));
}
