use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use streambus_metadata::{Command, Layout, Limits, NodeFile, apply};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_shards::sim::{self, Simulation};
use streambus_shards::{run_alone, spawn};

use super::*;

use crate::{Controller, Publish};

/// Room for about 15 commits.
const FILE_BYTES: usize = 64 << 10;
const LIMITS: Limits = Limits {
    topics_max: 10_000,
    partitions_max: 100_000,
    partitions_per_topic_max: 10_000,
    message_bytes_max: 64 << 20,
};

fn identity() -> Identity {
    Identity {
        cluster_id: "test".to_owned(),
        node: NodeId(0),
    }
}

/// The registration of a node with this many lanes.
fn with_lanes(lanes: u16) -> Registration {
    Registration {
        lanes,
        versions: streambus_metadata::Versions::OWN,
        ..Registration::default()
    }
}

/// The settings of the node.
fn file() -> NodeFile {
    NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: LIMITS,
    }
}

async fn opened(dir: &Path) -> OpenedLog {
    opened_with(dir, FILE_BYTES).await
}

async fn opened_with(dir: &Path, file_bytes: usize) -> OpenedLog {
    let opened = MetadataLog::open(dir, &identity(), file_bytes).await;
    let mut opened = opened.expect("the log is good");
    if opened.image.registration(NodeId(0)).is_none() {
        let OpenedLog { image, log, .. } = &mut opened;
        let registered = log.register(image, NodeId(0), with_lanes(2)).await;
        registered.expect("space");
    }
    opened
}

fn create(number: u16, partitions: i32) -> Command {
    let mut id = [7; 16];
    id[..2].copy_from_slice(&number.to_le_bytes());
    Command::CreateTopic {
        name: format!("topic-{number}"),
        id: TopicId(id),
        layout: Layout::Auto {
            partitions,
            replication_factor: 1,
        },
        configs: Vec::new(),
    }
}

/// Makes one command durable, in a new file if the current one is full.
async fn commit(opened: &mut OpenedLog, command: &Command) {
    let delta = apply(&opened.image, command, &file()).expect("a good command");
    if opened.log.stage(&delta) != Room::Fits {
        opened.log.roll(&opened.image).await.expect("space");
        assert_eq!(opened.log.stage(&delta), Room::Fits);
    }
    opened.log.commit().await.expect("space");
    opened.image.absorb(&delta);
}

fn run<T: 'static>(body: impl AsyncFnOnce(PathBuf) -> T + 'static) -> T {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("metadata");
    run_alone(async move { body(path).await }).expect("an executor")
}

#[test]
fn what_was_committed_is_there_after_a_restart() {
    // Proves that deltas survive, across several full files, and that the identity is the
    // directory's and not the caller's.
    run(async |dir| {
        let mut first = opened(&dir).await;
        for number in 0..50 {
            commit(&mut first, &create(number, 3)).await;
        }
        let again = opened(&dir).await;
        assert_eq!(format!("{:?}", again.image), format!("{:?}", first.image));
        assert!(again.replayed > 0 && again.replayed < 20, "{again:?}");
        assert_eq!(again.cut_bytes, 0);

        let other = Identity {
            cluster_id: "other".to_owned(),
            node: NodeId(5),
        };
        let kept = MetadataLog::open(&dir, &other, FILE_BYTES).await;
        assert_eq!(kept.expect("good").identity, identity());
    });
}

/// Remembers the deltas that were sent to the cores.
#[derive(Default)]
struct Cores(RefCell<Vec<u64>>);

impl Publish for Rc<Cores> {
    async fn publish(&self, deltas: &[Arc<Delta>]) {
        self.0
            .borrow_mut()
            .extend(deltas.iter().map(|delta| delta.index.0));
    }
}

#[test]
fn the_controller_decides_in_order_and_answers_when_every_core_knows() {
    // Proves that of several requests for the same topic one succeeds, that deltas are published in
    // order and before the answer, that this works across log files, and that a change too large
    // for any file is refused.
    run(async |dir| {
        let OpenedLog { image, log, .. } = opened(&dir).await;
        let controller = Rc::new(Controller::default());
        let cores = Rc::new(Cores::default());
        let loops = {
            let controller = Rc::clone(&controller);
            let cores = Rc::clone(&cores);
            spawn(async move {
                controller
                    .run(
                        image,
                        log,
                        MetadataScrub::default(),
                        &streambus_telemetry::Health::new(1),
                        &cores,
                    )
                    .await
            })
        };
        let asks: Vec<_> = (0..200_u16)
            .map(|number| {
                let controller = Rc::clone(&controller);
                let cores = Rc::clone(&cores);
                spawn(async move {
                    let decision = controller.submit(create(number / 2, 4), file()).await;
                    if let Ok(delta) = &decision {
                        assert!(
                            cores.0.borrow().contains(&delta.index.0),
                            "answered before the cores knew"
                        );
                    }
                    decision
                })
            })
            .collect();
        let mut made = 0;
        for ask in asks {
            match ask.await {
                Ok(_) => made += 1,
                Err(refusal) => assert_eq!(refusal.code, ErrorCode::TopicAlreadyExists),
            }
        }
        assert_eq!(made, 100);
        assert_eq!(*cores.0.borrow(), (2..=101).collect::<Vec<u64>>());
        let large = controller
            .submit(create(9_999, 8_000), file())
            .await
            .expect_err("88 KB in 64 KiB");
        assert_eq!(large.code, ErrorCode::PolicyViolation);
        controller
            .submit(create(1_000, 1), file())
            .await
            .expect("the next one is decided");
        drop(loops.cancel().await);
        assert_eq!(opened(&dir).await.image.topic_count(), 101);
    });
}

#[test]
fn a_standalone_node_keeps_no_committed_delta_in_memory() {
    run(async |dir| {
        let OpenedLog {
            mut image, mut log, ..
        } = opened(&dir).await;
        let controller = Rc::new(Controller::default());
        let cores = Rc::new(Cores::default());
        // These take more than one log file.
        for number in 0..40 {
            let caller = Rc::clone(&controller);
            let asked = spawn(async move { caller.submit(create(number, 1), file()).await });
            while image.topic_count() == usize::from(number) {
                streambus_shards::yield_now().await;
                controller
                    .run_round(&mut image, &mut log, &cores)
                    .await
                    .unwrap();
            }
            asked.await.unwrap();
            assert_eq!(log.journal.snapshot_at(), log.journal.last());
        }
        assert_eq!(opened(&dir).await.image.topic_count(), 40);
    });
}

#[test]
fn lanes_are_added_and_stay() {
    // Proves that more lanes are durable, that new partitions go to them, and that a snapshot knows
    // them.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let mut first = opened(dir.path()).await;
        commit(&mut first, &create(1, 2)).await;
        let loads = |opened: &OpenedLog| opened.image.lane_partitions(NodeId(0)).to_vec();
        assert_eq!(loads(&first), [1, 1]);
        let OpenedLog { image, log, .. } = &mut first;
        log.register(image, NodeId(0), with_lanes(4)).await.unwrap();
        commit(&mut first, &create(2, 2)).await;
        assert_eq!(loads(&first), [1, 1, 1, 1]);
        drop(first);
        let mut second = opened(dir.path()).await;
        assert_eq!(
            second.image.registration(NodeId(0)).unwrap().broker_epoch,
            3
        );
        second.log.roll(&second.image).await.unwrap();
        drop(second);
        let third = opened(dir.path()).await;
        assert_eq!(loads(&third), [1, 1, 1, 1]);
    })
    .unwrap();
}

#[test]
fn a_change_without_space_is_refused_and_a_later_one_is_made() {
    // Proves that the controller continues when neither the disk nor the reserve has space for a
    // new file.
    let report = sim::run(Simulation::new(1), |world| async move {
        let host = world.add_host(IpAddr::from([10, 0, 0, 1]));
        world.boot(host);
        let disk = world.disk(host);
        let done = world.spawn_on(host, async move {
            let dir = Path::new("/metadata");
            drop(opened(dir).await);
            disk.set_capacity("/", Some(disk.used_bytes()));
            // With the larger setting, there is no reserve for a new file.
            let OpenedLog { image, log, .. } = opened_with(dir, 8 * FILE_BYTES).await;
            let controller = Rc::new(Controller::default());
            let runs = Rc::clone(&controller);
            let cores = Rc::new(Cores::default());
            spawn(async move {
                runs.run(
                    image,
                    log,
                    MetadataScrub::default(),
                    &streambus_telemetry::Health::new(1),
                    &cores,
                )
                .await
            })
            .detach();
            let mut number = 0;
            let refused = loop {
                number += 1;
                if let Err(refusal) = controller.submit(create(number, 1), file()).await {
                    break refusal;
                }
            };
            assert!(
                number > 10,
                "a change that fits into the file needs no disk space"
            );
            assert_eq!(refused.code, ErrorCode::KafkaStorageError);
            disk.set_capacity("/", None);
            let made = controller.submit(create(number, 1), file()).await;
            made.expect("there is space again");
        });
        done.await;
    });
    assert_eq!(report.result, Ok(()), "{:#?}", report.notes);
}

#[test]
fn a_raised_size_is_that_of_the_next_file() {
    // Proves that a raised size takes effect at once, also for a node that has no topics yet.
    run(async |dir| {
        drop(opened(&dir).await);
        let OpenedLog { image, log, .. } = opened_with(&dir, 256 << 10).await;
        let controller = Rc::new(Controller::default());
        let loops = {
            let controller = Rc::clone(&controller);
            let cores = Rc::new(Cores::default());
            spawn(async move {
                controller
                    .run(
                        image,
                        log,
                        MetadataScrub::default(),
                        &streambus_telemetry::Health::new(1),
                        &cores,
                    )
                    .await
            })
        };
        let made = controller.submit(create(1, 8_000), file()).await;
        made.expect("88 KB in 256 KiB");
        drop(loops.cancel().await);
        assert_eq!(opened(&dir).await.image.topic_count(), 1);
    });
}
