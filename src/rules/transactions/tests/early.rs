//! Partitions that are added while the markers of the last transaction travel.

use super::*;

/// A rig whose first transaction is decided, and the producer after that.
fn decided(version: TransactionVersion) -> (Rig, ProducerIdAndEpoch) {
    let mut rig = Rig::new();
    rig.init(None);
    rig.begin(producer(1, 0), version);
    let TransactionAnswer::Producer(next) = rig.ask(end(producer(1, 0), true, version)) else {
        panic!("it commits");
    };
    (rig, next)
}

#[test]
fn the_next_transaction_needs_no_record_after_the_markers() {
    for version in [V1, V2] {
        let (mut rig, next) = decided(version);
        let records = rig.log.len();
        let tickets = [1, 1].map(|index| rig.send(add(next, &[index], version)));
        assert_eq!((rig.log.len(), rig.answers.len()), (records + 1, 0));
        rig.write_markers();
        assert_eq!(rig.log.len(), records + 1);
        assert!(
            tickets
                .iter()
                .all(|one| rig.answers[one] == TransactionAnswer::Added)
        );
        assert_eq!(
            rig.coordinator.describe(ID).unwrap().partitions,
            partitions(&[1])
        );
        rig.pass(Duration::from_secs(61));
        assert_eq!(rig.state(), TransactionState::PrepareAbort);
    }
}

#[test]
fn a_new_coordinator_repeats_the_same_decision_and_knows_the_next_transaction() {
    for version in [V1, V2] {
        let (mut rig, next) = decided(version);
        let first = rig.markers.clone().unwrap();
        rig.send(add(next, &[1], version));
        rig.write_markers();
        rig.coordinator = rig.reloaded(LeaderEpoch(1));
        let abort = rig.send(end(next, false, version));
        let again = rig.markers.clone().unwrap();
        assert_eq!(again.end.marker.decision, first.end.marker.decision);
        assert_eq!(again.partitions, partitions(&[0]));
        rig.write_markers();
        assert!(matches!(
            rig.answers[&abort],
            TransactionAnswer::Producer(_)
        ));
        let last = rig.markers.unwrap();
        assert_eq!(
            (last.end.marker.kind, last.partitions),
            (ControlKind::Abort, partitions(&[1]))
        );
    }
}

#[test]
fn slow_markers_do_not_use_up_the_next_timeout() {
    let (mut rig, next) = decided(V2);
    rig.send(add(next, &[1], V2));
    rig.pass(Duration::from_secs(59));
    rig.write_markers();
    rig.pass(Duration::from_secs(59));
    assert_eq!(rig.state(), TransactionState::Ongoing);
}

#[test]
fn the_record_with_early_partitions_has_golden_bytes() {
    let (mut rig, next) = decided(V2);
    let records = rig.log.len();
    rig.send(add(next, &[1], V2));
    let value = rig.log[records].2.iter().flatten();
    let golden = [
        "0001",
        "0000000000000001",
        "0001",
        "0000ea60",
        "02",
        // The partitions of the decision, and the two times.
        "02076f72646572730200000000",
        "00",
        "0000018bcfe57b88",
        "0000018bcfe57b88",
        // Five tagged fields: Kafka's two, the next partitions, and the place of the decision.
        "05",
        "00080000000000000001",
        "02020002",
        "904e0e02076f7264657273020000000100",
        "914e0400000000",
        "924e080000000000000002",
    ];
    let hex: Vec<_> = value.map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex.concat(), golden.concat());
}
