//! A host for the tests of admin handlers. It decides commands at once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use streambus_proto::api::ApiKey;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::Message;
use streambus_proto::principal::Principal;
use streambus_proto::wire::Writer;
use streambus_settings::Config;
use streambus_settings::node::Advertise;

use super::table::Row;
use crate::control::Submit;
use crate::coordinators::producer_ids::ProducerIds;
use crate::kafka::access::{Access, Operation, ResourceName};
use crate::kafka::call::Call;
use crate::kafka::close_reason::CloseReason;
use crate::kafka::conn::Conn;
use crate::kafka::host::Host;
use crate::kafka::listener::{CorePort, ListenerPlan, View};
use crate::kafka::request_memory::RequestMemory;
use streambus_metadata::{
    Change, Command, Decision, Delta, Identity, Image, Layout, Limits, NodeFile, NodeId, NodeView,
    Registration,
};

pub(crate) const LIMITS: Limits = Limits {
    topics_max: 5_000,
    partitions_max: 20_000,
    partitions_per_topic_max: 10_000,
    message_bytes_max: 64 << 20,
};

/// The time of the host's clock.
pub(crate) const NOW_MS: i64 = 77;

/// A topic's id in tests, made of its name.
pub(crate) fn topic_id(name: &str) -> TopicId {
    let mut id = [b'_'; 16];
    for (place, byte) in id.iter_mut().zip(name.bytes()) {
        *place = byte;
    }
    TopicId(id)
}

/// A node's view with two lanes and these topics, given by name and number of partitions.
pub(crate) fn image(topics: &[(&str, i32)]) -> NodeView {
    let identity = Identity {
        cluster_id: "test".to_owned(),
        node: NodeId(0),
    };
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: LIMITS,
    };
    let mut image = NodeView::new(Image::default(), identity, file);
    image.absorb(&Delta {
        after: image.index(),
        index: image.index().next(),
        changes: vec![Change::NodeRegistered {
            node: NodeId(0),
            registration: Registration {
                lanes: 2,
                ..Registration::default()
            },
        }],
    });
    for (name, partitions) in topics {
        let command = Command::CreateTopic {
            name: (*name).to_owned(),
            id: topic_id(name),
            layout: Layout::Auto {
                partitions: *partitions,
                replication_factor: 1,
            },
            configs: Vec::new(),
        };
        let delta = image.judge(&command).expect("a good topic");
        image.absorb(&delta);
    }
    image
}

/// A connection to core 0 of node 0, which has two cores with one lane each.
pub(crate) fn conn() -> Conn {
    let plan = ListenerPlan {
        name: "main".to_owned(),
        advertise: Advertise::Core,
        advertised_host: Some("localhost".to_owned()),
        listens: ([0, 0, 0, 0], 9_092).into(),
        node_port: 9_092,
        core_ports: [10_092, 10_093]
            .map(|port| CorePort {
                listens: port,
                advertised: port,
            })
            .to_vec(),
        node: NodeId(0),
        cores: 2,
        lanes: 2,
        rack: None,
    };
    let local = [127, 0, 0, 1];
    let view = View::new(&Rc::new(plan), local.into(), 0);
    Conn::new(view, (local, 40_000).into(), Principal::anonymous())
}

/// Denies everything about resources whose names begin with `secret`, and about the cluster.
#[derive(Debug)]
struct NoSecrets;

impl Access for NoSecrets {
    fn allows(
        &self,
        _: &NodeView,
        _: &Principal,
        _: Operation,
        resource: ResourceName<'_>,
    ) -> bool {
        use ResourceName::{Cluster, Group, Subject, Topic, TransactionalId};
        match resource {
            Topic(name) | Group(name) | TransactionalId(name) | Subject(name) => {
                !name.starts_with("secret")
            }
            Cluster | ResourceName::DelegationToken(_) | ResourceName::User(_) => false,
        }
    }
}

/// As [`conn`], with the rights of [`NoSecrets`].
pub(crate) fn restricted_conn() -> Rc<Conn> {
    let mut conn = conn();
    conn.restrict(Box::new(NoSecrets));
    Rc::new(conn)
}

/// The limit of a request that may use `bytes_max`.
pub(crate) fn memory(bytes_max: usize) -> RequestMemory {
    let row = Row::of(ApiKey::Metadata as i16).expect("it is served");
    row.memory(0, bytes_max).expect("it is empty")
}

/// The result of a handler that yields and pauses, but waits for nothing else.
pub(crate) fn answered<T>(answer: impl Future<Output = Result<T, CloseReason>>) -> T {
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    let mut answer = std::pin::pin!(answer);
    let began = streambus_shards::now();
    while began.elapsed().as_secs() < 60 {
        if let Poll::Ready(answer) = answer.as_mut().poll(&mut context) {
            return answer.expect("an answer");
        }
    }
    panic!("the test host decides on the spot")
}

/// The bytes of a response as a client gets them.
pub(crate) fn sent<'a>(response: &impl Message<'a>, version: i16) -> Vec<u8> {
    let mut writer = Writer::new();
    response.write(&mut writer, version).expect("a response");
    let (bytes, splices) = writer.into_parts();
    let (mut whole, mut written) = (Vec::new(), 0);
    for splice in splices {
        let (encoded, begin) = splice.encoded.expect("a response without records");
        whole.extend_from_slice(&bytes[written..splice.position]);
        whole.extend_from_slice(&encoded[begin..begin + splice.len]);
        written = splice.position;
    }
    whole.extend_from_slice(&bytes[written..]);
    whole
}

/// A core with a controller of its own.
pub(crate) struct TestHost {
    image: RefCell<NodeView>,
    submitted: Cell<usize>,
    chance: Cell<u64>,
    config: Config,
    producer_ids: ProducerIds,
}

impl TestHost {
    pub(crate) fn new(topics: &[(&str, i32)]) -> Rc<TestHost> {
        Rc::new(TestHost {
            image: RefCell::new(image(topics)),
            submitted: Cell::new(0),
            chance: Cell::new(0),
            config: Config::default(),
            producer_ids: ProducerIds::default(),
        })
    }

    /// A request of `version` with the highest memory limit.
    pub(crate) fn call(self: &Rc<Self>, version: i16) -> Call<TestHost> {
        Call::new(
            Rc::clone(self),
            Rc::new(conn()),
            version,
            memory(usize::MAX),
        )
    }

    /// Lets the cluster have the newest version.
    pub(super) fn finalize(&self) {
        let mut image = self.image.borrow_mut();
        let (after, index) = (image.index(), image.index().next());
        let changes = vec![Change::VersionFinalized {
            version: streambus_metadata::Versions::OWN.newest,
        }];
        image.absorb(&Delta {
            after,
            index,
            changes,
        });
    }

    /// The number of submitted commands.
    pub(crate) fn submitted(&self) -> usize {
        self.submitted.get()
    }
}

impl Submit for TestHost {
    async fn submit(&self, command: Command) -> Decision {
        self.submitted.set(self.submitted.get() + 1);
        let delta = self.image.borrow().judge(&command)?;
        self.image.borrow_mut().absorb(&delta);
        Ok(Arc::new(delta))
    }
}

impl Host for TestHost {
    fn image<T>(&self, look: impl FnOnce(&NodeView) -> T) -> T {
        look(&self.image.borrow())
    }

    fn random(&self) -> u64 {
        self.chance.set(self.chance.get() + 1);
        self.chance.get()
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }

    fn config(&self) -> &Config {
        &self.config
    }

    fn producer_ids(&self) -> &ProducerIds {
        &self.producer_ids
    }
}
