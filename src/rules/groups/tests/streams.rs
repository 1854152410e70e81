//! Streams groups: topologies, tasks, and members that come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_planted::plant;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::StreamsGroupHeartbeatRequest;
use streambus_proto::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use streambus_proto::messages::streams_group_heartbeat_response::TaskIds as GivenTasks;
use streambus_proto::wire::Array;

use super::log::LogEntry;
use super::stage::{Commit, MemberJoin, Stage};
use crate::groups::dice::Dice;
use crate::groups::{GroupSettings, StreamsBeat, StreamsSettings};

type HeldTasks = BTreeSet<(String, i32)>;

fn settings(standbys: usize) -> GroupSettings {
    let streams = StreamsSettings {
        initial_delay: Duration::ZERO,
        assignment_interval: Duration::ZERO,
        standbys,
        ..StreamsSettings::default()
    };
    GroupSettings {
        streams,
        ..GroupSettings::default()
    }
}

/// Commas part subtopologies. A word is a source; `>` marks a sink, `<` a repartition source, which
/// may have `:PARTITIONS`, and `+` a changelog. `=` asks for copartitioning.
fn topology(text: &str) -> Topology<'static> {
    let part = |(place, words): (usize, &str)| {
        let marked = |mark| words.split(' ').filter_map(move |it| it.strip_prefix(mark));
        let managed = |word: &str| {
            let (name, partitions) = word.split_once(':').unwrap_or((word, "0"));
            TopicInfo {
                name: name.to_owned().into(),
                partitions: partitions.parse().unwrap(),
                ..TopicInfo::default()
            }
        };
        let sources = words
            .split(' ')
            .filter(|it| !it.starts_with(['>', '<', '+', '=']));
        let group = marked('=').map(|_| CopartitionGroup {
            source_topics: (0..).take(sources.clone().count()).collect(),
            repartition_source_topics: (0..).take(marked('<').count()).collect(),
            ..CopartitionGroup::default()
        });
        Subtopology {
            subtopology_id: place.to_string().into(),
            copartition_groups: group.collect(),
            source_topics: sources.map(|it| it.to_owned().into()).collect(),
            repartition_sink_topics: marked('>').map(|it| it.to_owned().into()).collect(),
            repartition_source_topics: marked('<').map(managed).collect(),
            state_changelog_topics: marked('+').map(managed).collect(),
            ..Subtopology::default()
        }
    };
    Topology {
        epoch: 0,
        subtopologies: text.split(", ").enumerate().map(part).collect(),
    }
}

/// A thread of an application. It gives tasks up only when the test lets it.
#[derive(Debug, Clone, Default)]
struct AppThread {
    id: String,
    process: String,
    instance: Option<String>,
    topology: String,
    epoch: i32,
    /// The active tasks and the standbys that it has, and that it should have.
    has: [HeldTasks; 2],
    granted: [HeldTasks; 2],
}

impl AppThread {
    /// The first letter of its id names its process.
    fn new(id: &str, topology: &str) -> AppThread {
        AppThread {
            id: id.to_owned(),
            process: id[..1].to_owned(),
            topology: topology.to_owned(),
            ..AppThread::default()
        }
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest<'static> {
        let ids = |(subtopology, partition): &(String, i32)| TaskIds {
            subtopology_id: subtopology.clone().into(),
            partitions: vec![*partition].into(),
        };
        let [active_tasks, standby_tasks] = self
            .has
            .each_ref()
            .map(|it| Some(it.iter().map(ids).collect()));
        StreamsGroupHeartbeatRequest {
            group_id: "group".into(),
            member_id: self.id.clone().into(),
            member_epoch: self.epoch,
            instance_id: self.instance.clone().map(Into::into),
            process_id: Some(self.process.clone().into()),
            rebalance_timeout_ms: 30_000,
            topology: (self.epoch == 0).then(|| topology(&self.topology)),
            active_tasks,
            standby_tasks,
            warmup_tasks: Some(Array::default()),
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    fn hear(&mut self, beat: &StreamsBeat) {
        let response = &beat.response;
        self.epoch = response.member_epoch;
        if response.error_code != 0 || self.epoch < 0 {
            (self.epoch, self.has, self.granted) = Default::default();
        }
        for (role, given) in [&response.active_tasks, &response.standby_tasks]
            .into_iter()
            .enumerate()
        {
            let tasks = |it: GivenTasks<'_>| {
                let own = it
                    .partitions
                    .iter()
                    .map(|index| (it.subtopology_id.to_string(), index));
                own.collect::<Vec<_>>()
            };
            if let Some(given) = given {
                self.granted[role] = given.iter().flat_map(tasks).collect();
                self.has[role].extend(self.granted[role].clone());
            }
        }
    }

    fn beat(&mut self, stage: &mut Stage) -> StreamsBeat {
        self.has = self.granted.clone();
        let beat = send(stage, &self.request());
        self.hear(&beat);
        beat
    }

    fn leave(&mut self, stage: &mut Stage, epoch: i32) {
        self.epoch = epoch;
        self.beat(stage);
    }
}

fn send(stage: &mut Stage, request: &StreamsGroupHeartbeatRequest<'_>) -> StreamsBeat {
    let ticket = stage.event(1, |groups, caller, context| {
        groups.streams_heartbeat(caller, request, context)
    });
    *Box::<StreamsBeat>::try_from(stage.answer(ticket).unwrap()).unwrap()
}

/// It has the topics `a` and `b` with 4 partitions, `c` with 6, and `big`.
fn stage(standbys: usize) -> Stage {
    let mut stage = Stage::new(settings(standbys));
    for (id, (name, partitions)) in (1..).zip([("a", 4), ("b", 4), ("c", 6), ("big", 5_000)]) {
        stage.create_topic(name, id, partitions);
    }
    stage
}

fn state(stage: &Stage) -> &'static str {
    stage.groups.summaries(None).next().unwrap().1
}

fn settle(stage: &mut Stage, threads: &mut [AppThread]) {
    for _ in 0..10 {
        for thread in threads.iter_mut() {
            thread.beat(stage);
        }
        stage.pass(1);
    }
    assert_eq!(state(stage), "Stable");
}

/// An error, or the statuses and the topics to create.
fn shown(beat: &StreamsBeat) -> String {
    let response = &beat.response;
    let error = response
        .error_message
        .iter()
        .map(|it| format!("{} {it}", response.error_code));
    let statuses = response
        .status
        .iter()
        .flatten()
        .map(|it| format!("{} {}", it.status_code, it.status_detail));
    let missing = beat
        .missing
        .iter()
        .map(|it| format!("{}={}", it.name, it.num_partitions));
    error
        .chain(statuses)
        .chain(missing)
        .collect::<Vec<_>>()
        .join("; ")
}

#[test]
fn a_topology_gives_its_topics_or_says_what_is_wrong() {
    let many = vec!["a"; 1_025].join(", ");
    for (text, expected) in [
        ("a +a", ""),
        (
            "a >r, <r +l",
            "3 Internal topics are missing: l, r; l=4; r=4",
        ),
        ("<s +l, <r >s, a >r, c >r", "l=6; r=6; s=6"),
        ("c >r, <r:2 >s, <s", "r=2; s=2"),
        ("a <r >r", "r=4"),
        ("c >r, a <r = +l", "l=4; r=4"),
        ("a >r, c >s, <r <s =", "r=6; s=6"),
        (
            "a c =",
            "2 Following topics do not have the same number of partitions: [{a=4, c=6}]",
        ),
        (
            "c >r, a <r:3 =",
            "2 Number of partitions [3] of repartition topic [r] doesn't match number of partitions [4] of the source topic.",
        ),
        ("a >r >s, <r:2 <s:3 =", "[{r=2, s=3}]"),
        // The topic `b` exists with 4 partitions.
        ("c >b, <b +b2", "b2=4"),
        ("c >b >r, <b <r =", "r=4"),
        ("a >b, c <b =", "expected 6, found 4"),
        ("c >b, <b:6", "expected 6, found 4"),
        (
            "a +c",
            "2 Existing topic c has different number of partitions: expected 4, found 6",
        ),
        ("y a x", "1 Source topics x, y are missing."),
        (
            "big, big, a",
            "2 The topology has 10004 tasks, and may have 10000.",
        ),
        (
            "<r >s, <s >r",
            "130 Failed to compute the number of partitions of r",
        ),
        (
            "a +l:3",
            "130 Changelog topic l must have an undefined partition count",
        ),
        ("+l", "130 No source topics found for subtopology 0"),
        ("__consumer_offsets", "130 Use of Kafka internal topics"),
        ("a +x/y", "130 Topic names x/y are not valid"),
        (&many, "130 The topology is too large"),
    ] {
        let mut stage = stage(0);
        let beat = AppThread::new("a1", text).beat(&mut stage);
        let found = shown(&beat);
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{text:.40}: {found}"
        );
        assert_eq!(
            stage.log.is_empty(),
            beat.response.error_code != 0,
            "{text:.40}"
        );
    }
}

#[test]
fn the_first_tasks_wait_for_topics_and_for_more_members() {
    let mut stage = stage(0);
    stage.groups.set_settings(GroupSettings::default());
    let mut thread = AppThread::new("a1", "a +l");
    assert!(shown(&thread.beat(&mut stage)).starts_with("5 Assignment delayed"));
    assert_eq!((thread.epoch, state(&stage)), (1, "NotReady"));
    stage.create_topic("l", 9, 4);
    thread.beat(&mut stage);
    assert_eq!((thread.has[0].len(), state(&stage)), (0, "Assigning"));
    stage.pass(3_000);
    assert_eq!(shown(&thread.beat(&mut stage)), "");
    assert_eq!((thread.has[0].len(), state(&stage)), (4, "Stable"));
    let other = AppThread::new("b1", "b").beat(&mut stage);
    assert!(shown(&other).starts_with("42 Topology updates"));
    thread.leave(&mut stage, -1);
    assert_eq!(
        AppThread::new("b1", "b")
            .beat(&mut stage)
            .response
            .error_code,
        0
    );
}

#[test]
fn a_task_goes_where_its_state_is_and_no_other_moves() {
    let mut stage = stage(1);
    let mut threads = ["a1", "b1", "c1"].map(|id| AppThread::new(id, "c +c"));
    settle(&mut stage, &mut threads);
    let before = threads.clone();
    let orphans = before[2].has[0].clone();
    assert!(
        before[..2]
            .iter()
            .any(|it| !it.has[1].is_disjoint(&orphans))
    );
    threads[2].leave(&mut stage, -1);
    settle(&mut stage, &mut threads[..2]);
    for (now, before) in threads.iter().zip(&before).take(2) {
        assert!(now.has[0].len() == 3 && now.has[0].is_superset(&before.has[0]));
        // It has room for one more, and prefers a task of which it was the standby.
        let mut known = before.has[1].intersection(&orphans).peekable();
        assert!(known.peek().is_none() || known.any(|it| now.has[0].contains(it)));
    }

    // After a restart of all, the disks decide.
    threads[..2]
        .iter_mut()
        .for_each(|it| it.leave(&mut stage, -1));
    stage.groups.set_settings(GroupSettings::default());
    for (thread, partitions) in threads.iter_mut().zip([[0, 1], [2, 5], [3, 4]]) {
        let offsets = partitions.map(|partition| TaskOffset {
            subtopology_id: "0".into(),
            partition,
            offset: 7,
        });
        let request = StreamsGroupHeartbeatRequest {
            task_offsets: Some(offsets.to_vec().into()),
            ..thread.request()
        };
        thread.hear(&send(&mut stage, &request));
    }
    stage.pass(3_000);
    settle(&mut stage, &mut threads);
    assert_eq!(
        threads[1].has[0],
        [2, 5].map(|it| ("0".to_owned(), it)).into()
    );
}

#[test]
fn a_task_changes_its_role_without_being_closed() {
    let mut stage = stage(1);
    let mut threads = ["a1", "b1"].map(|id| AppThread::new(id, "a +a"));
    let all_tasks = |it: &AppThread| it.granted.iter().map(BTreeSet::len).sum::<usize>();
    settle(&mut stage, &mut threads[..1]);
    for _ in 0..10 {
        for thread in &mut threads {
            thread.beat(&mut stage);
        }
        assert_eq!(all_tasks(&threads[0]), 4, "a demotion");
    }
    assert!(threads.iter().all(|it| it.granted[1].len() == 2));
    threads[0].leave(&mut stage, -1);
    // The answer with the promotion is lost.
    send(&mut stage, &threads[1].request());
    threads[1].beat(&mut stage);
    assert_eq!(threads[1].granted.each_ref().map(BTreeSet::len), [4, 0]);
}

#[test]
fn a_shutdown_ends_when_its_static_members_have_stopped() {
    let mut stage = stage(0);
    let of_instance = |id: &str| AppThread {
        instance: Some(id[..1].to_owned()),
        ..AppThread::new(id, "a")
    };
    let mut threads = ["a1", "b1"].map(of_instance);
    settle(&mut stage, &mut threads);
    let mut request = threads[0].request();
    request.shutdown_application = true;
    send(&mut stage, &request);
    for thread in &mut threads {
        assert!(shown(&thread.beat(&mut stage)).starts_with("4 Streams group member a1"));
        thread.leave(&mut stage, -2);
    }
    assert_eq!(shown(&of_instance("a2").beat(&mut stage)), "");
}

#[test]
fn a_large_assignment_takes_steps() {
    let mut stage = stage(2);
    let mut threads = ["a1", "a2", "b1", "c1"].map(|id| AppThread::new(id, "big +big, big"));
    threads[0].beat(&mut stage);
    assert_eq!(state(&stage), "Assigning");
    settle(&mut stage, &mut threads);
    assert!(threads.iter().all(|it| it.has[0].len() == 2_500));
    assert_eq!(
        threads.iter().map(|it| it.has[1].len()).sum::<usize>(),
        10_000
    );
}

#[test]
fn a_static_member_keeps_its_tasks_and_endpoints_follow() {
    let mut stage = stage(0);
    let mut threads = ["a1", "b1"].map(|id| AppThread::new(id, "a c"));
    threads[0].instance = Some("one".to_owned());
    settle(&mut stage, &mut threads);
    let mut again = AppThread {
        id: "a2".to_owned(),
        epoch: 0,
        ..threads[0].clone()
    };
    (again.has, again.granted) = Default::default();
    assert!(shown(&again.beat(&mut stage)).starts_with("111 Instance one is still used"));
    let had = threads[0].has.clone();
    let rebalances = stage.rebalances;
    threads[0].leave(&mut stage, -2);
    let user_endpoint = Some(Endpoint {
        host: "here".into(),
        port: 80,
    });
    again.hear(&send(
        &mut stage,
        &StreamsGroupHeartbeatRequest {
            user_endpoint,
            ..again.request()
        },
    ));
    assert_eq!((&again.has, stage.rebalances), (&had, rebalances));

    let mut request = threads[1].request();
    let response = send(&mut stage, &request).response;
    let entry = response
        .partitions_by_user_endpoint
        .unwrap()
        .iter()
        .next()
        .unwrap();
    let counts: Vec<_> = entry
        .active_partitions
        .iter()
        .map(|it| it.partitions.len())
        .collect();
    assert_eq!(counts, [had[0].iter().filter(|it| it.1 < 4).count(), 3]);
    request.endpoint_information_epoch = response.endpoint_information_epoch;
    assert_eq!(
        send(&mut stage, &request)
            .response
            .partitions_by_user_endpoint,
        None
    );
    stage.restart(settings(0));
    assert!(
        send(&mut stage, &request)
            .response
            .partitions_by_user_endpoint
            .is_some()
    );

    request.shutdown_application = true;
    send(&mut stage, &request);
    assert!(shown(&again.beat(&mut stage)).starts_with("4 Streams group member b1"));
}

#[test]
fn offsets_outlast_a_change_of_protocol_and_belong_to_tasks() {
    let mut stage = stage(0);
    let commit = Commit {
        topic: "a",
        topic_id: 1,
        version: 9,
        ..Commit::default()
    };
    assert_eq!(stage.commit(commit), [ErrorCode::None]);
    let mut threads = ["a1", "b1"].map(|id| AppThread::new(id, "a"));
    settle(&mut stage, &mut threads[..1]);
    let first_epoch = threads[0].epoch;
    settle(&mut stage, &mut threads);
    stage.restart(settings(0));
    for (owner, expected) in [(0, ErrorCode::None), (1, ErrorCode::StaleMemberEpoch)] {
        let offsets = &[(threads[owner].has[0].first().unwrap().1, 10)];
        let late = Commit {
            member: "a1",
            generation: first_epoch,
            offsets,
            ..commit
        };
        assert_eq!(stage.commit(late), [expected]);
    }
    assert_eq!(stage.commit(commit), [ErrorCode::UnknownMemberId]);
    let ticket = stage.join(MemberJoin::default());
    assert_eq!(
        stage.joined(ticket).error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
    stage.pass(45_001);
    assert_eq!(state(&stage), "Empty");
    stage.new_id(MemberJoin::default());
    stage.restart(settings(0));
    let (_, positions) = stage.groups.next_progress(None).unwrap();
    assert!(positions.count() > 0);
}

#[test]
fn the_records_keep_their_bytes() {
    let mut stage = stage(0);
    AppThread::new("m", "a").beat(&mut stage);
    let hex = |bytes: &[u8]| {
        bytes
            .iter()
            .map(|it| format!("{it:02x}"))
            .collect::<Vec<_>>()
            .concat()
    };
    let lines = stage.log.iter().map(|entry| match entry {
        LogEntry::Record { key, value, .. } => {
            format!("{} {}", hex(key), hex(value.as_ref().unwrap()))
        }
        LogEntry::Marker { .. } => unreachable!("it has no transaction"),
    });
    assert_eq!(
        lines.collect::<Vec<_>>(),
        include_str!("streams.golden").lines().collect::<Vec<_>>()
    );
}

/// Threads join, leave, lose answers and give up tasks late, and the coordinator restarts.
fn come_and_go(seed: u64) {
    let mut dice = Dice::new(seed);
    let mut stage = stage(2);
    let mut threads =
        ["a1", "a2", "a3", "b1", "b2", "c1", "d1"].map(|id| AppThread::new(id, "a +a, c +c, b"));
    for _ in 0..300 {
        let thread = &mut threads[dice.below(7) as usize];
        match dice.below(20) {
            0 if thread.epoch > 0 => thread.leave(&mut stage, -1),
            1 => (thread.epoch, thread.has, thread.granted) = Default::default(),
            2 => drop(send(&mut stage, &thread.request())),
            3 if dice.one_in(3) => stage.restart(settings(2)),
            4..10 => thread.hear(&send(&mut stage, &thread.request())),
            _ => drop(thread.beat(&mut stage)),
        }
        stage.pass(1);
        let mut holders = BTreeMap::new();
        for thread in &threads {
            let active = thread.has[0].iter().map(|task| ("", task));
            let all = thread
                .has
                .iter()
                .flatten()
                .map(|task| (&*thread.process, task));
            for key in active.chain(all) {
                let other = holders.insert(key, &thread.id);
                // A thread has a task in both roles while it changes the role.
                let other = other.filter(|it| **it != thread.id);
                assert_eq!(other, None, "{} has {key:?} too, in seed {seed}", thread.id);
            }
        }
    }
    settle(&mut stage, &mut threads);
    assert!(threads.iter().all(|it| it.has[0].len() == 2), "{seed}");
    assert_eq!(threads.iter().map(|it| it.has[1].len()).sum::<usize>(), 20);
}

#[test]
fn no_task_has_two_owners_and_no_process_has_one_twice() {
    (0..40).for_each(come_and_go);
}

#[test]
#[should_panic(expected = "has (\"\", ")]
fn a_task_that_runs_before_its_release_is_found() {
    plant(Some("run-a-task-before-its-release"));
    (0..40).for_each(come_and_go);
}

#[test]
#[should_panic(expected = "too, in seed")]
fn a_process_with_a_task_twice_is_found() {
    plant(Some("give-a-process-a-task-twice"));
    (0..40).for_each(come_and_go);
}
