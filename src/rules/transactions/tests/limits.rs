//! What a client can make large.

use super::*;

fn refusal(rig: &mut Rig, id: &str, request: TransactionRequest) -> Option<Refusal> {
    rig.event(|all, moment| all.ask(Ticket(0), id, request, moment));
    match rig.answers.remove(&Ticket(0)).unwrap() {
        TransactionAnswer::Refused(refusal) => Some(refusal),
        _ => None,
    }
}

#[test]
fn ids_and_partitions_are_limited_by_the_bytes_of_the_core() {
    let long = "x".repeat(ID_BYTES_MAX + 1);
    let more = || add(producer(1, 0), &[1], V1);
    for (bytes, id, request, expected) in [
        (0, &long[1..], init(None), None),
        (0, &long[..], init(None), Some(Refusal::InvalidId)),
        (NEW_IDS_BYTES_MAX, "new", init(None), Some(Refusal::TooMany)),
        (NEW_IDS_BYTES_MAX, ID, more(), None),
        (BYTES_MAX, ID, more(), Some(Refusal::TooMany)),
        (BYTES_MAX, ID, end(producer(1, 0), true, V1), None),
    ] {
        let mut rig = Rig::new();
        let core = CoreMemory::default();
        rig.coordinator = rig.coordinator.sharing(&core);
        rig.init(None);
        rig.begin(producer(1, 0), V1);
        let mut other = Rig::new().coordinator.sharing(&core);
        other.memory.resize(0, bytes);
        assert_eq!(refusal(&mut rig, id, request), expected, "{bytes} {id}");
    }
}

#[test]
fn memory_is_counted_again_after_a_load_and_freed_at_the_end() {
    let mut rig = Rig::new();
    let bytes = |rig: &Rig| rig.coordinator.memory.core_bytes();
    rig.init(None);
    let idle = bytes(&rig);
    rig.begin(producer(1, 0), V1);
    assert!(bytes(&rig) > idle);
    assert_eq!(
        rig.reloaded(LeaderEpoch(0)).memory.core_bytes(),
        bytes(&rig)
    );
    rig.ask(end(producer(1, 0), true, V1));
    rig.write_markers();
    assert_eq!(bytes(&rig), idle);
    rig.pass(Duration::from_hours(8 * 24));
    assert_eq!(bytes(&rig), 0);
}

#[test]
fn a_costly_pattern_shortens_the_steps_of_a_list() {
    let mut rig = Rig::new();
    for number in 0..3 {
        assert_eq!(
            refusal(&mut rig, &format!("{number:0100}"), init(None)),
            None
        );
    }
    for (expression, expected) in [(".*", (3, false)), ("(.?){200}", (1, true))] {
        let filter = TransactionFilter {
            pattern: Some(Pattern::parse(expression).unwrap()),
            ..TransactionFilter::default()
        };
        let (listed, last) = rig.coordinator.list(&filter, None, 0);
        assert_eq!((listed.len(), last.is_some()), expected, "{expression}");
    }
}
