//! What the tests of handlers share: a host that decides commands at once, and a real core.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use streambus_broker_control::Submit;
use streambus_broker_coordinators::producer_ids::ProducerIds;
use streambus_broker_shard::{Shard, Space};
use streambus_metadata::FIFTH_VERSION;
use streambus_metadata::tables::views::ViewOwner;
use streambus_metadata::{
    Change, Command, Decision, Delta, Identity, Image, Layout, Limits, NodeFile, NodeId, NodeView,
    Registration, Topic,
};
use streambus_proto::api::ApiKey;
use streambus_proto::frame::{self, LENGTH_BYTES, RequestHeader};
use streambus_proto::ids::TopicId;
use streambus_proto::messages::Message;
use streambus_proto::principal::Principal;
use streambus_proto::wire::Writer;
use streambus_settings::Config;
use streambus_settings::node::Advertise;
use streambus_shards::{Buf, CoreId, mesh_seeds};
use streambus_telemetry::{CoreMetrics, Registry};

use crate::access::{Access, Operation, ResourceName};
use crate::access::{Needs, OnViews};
use crate::answer::Answer;
use crate::call::Call;
use crate::close_reason::CloseReason;
use crate::conn::Conn;
use crate::dispatch::dispatch;
use crate::host::Host;
use crate::listener::{CorePort, ListenerPlan, View};
use crate::quotas::Pays;
use crate::request_memory::RequestMemory;
use crate::row::{ApiTable, BATCH, Handler, NAMED, READ, Row};
use crate::{Broker, ConnectionLimits, Guard};

/// The limits of the host's metadata.
pub const LIMITS: Limits = Limits {
    topics_max: 5_000,
    partitions_max: 20_000,
    partitions_per_topic_max: 10_000,
    message_bytes_max: 64 << 20,
};

/// The time of the host's clock.
pub const NOW_MS: i64 = 77;

/// The only owner of views whom the host denies their bases.
pub const REVOKED_USER: &str = "revoked";

/// A topic's id in tests, made of its name.
pub fn topic_id(name: &str) -> TopicId {
    let mut id = [b'_'; 16];
    for (place, byte) in id.iter_mut().zip(name.bytes()) {
        *place = byte;
    }
    TopicId(id)
}

/// A node's view with two lanes and these topics, given by name and number of partitions.
pub fn image(topics: &[(&str, i32)]) -> NodeView {
    let identity = Identity {
        cluster_id: "test".to_owned(),
        node: NodeId(0),
    };
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: LIMITS,
    };
    let mut image = NodeView::new(Image::of_version(FIFTH_VERSION), identity, file);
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
        let delta = image.dry_run(&command).expect("a good topic");
        image.absorb(&delta);
    }
    image
}

/// A connection to core 0 of node 0, which has two cores with one lane each.
pub fn conn() -> Conn {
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
pub fn restricted_conn() -> Rc<Conn> {
    let mut conn = conn();
    conn.restrict(Box::new(NoSecrets));
    Rc::new(conn)
}

/// The limit of a request that may use `bytes_max`.
pub fn memory(bytes_max: usize) -> RequestMemory {
    RequestMemory::new(ApiKey::Metadata, NAMED, 0, bytes_max).expect("it is empty")
}

/// The result of a handler that yields and pauses, but waits for nothing else.
pub fn answered<T>(answer: impl Future<Output = Result<T, CloseReason>>) -> T {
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
pub fn sent<'a>(response: &impl Message<'a>, version: i16) -> Vec<u8> {
    let mut writer = Writer::new();
    response.write(&mut writer, version).expect("a response");
    let (bytes, splices) = writer.into_parts();
    let mut whole = Vec::new();
    let mut written = 0;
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
pub struct TestHost {
    image: RefCell<NodeView>,
    submitted: Cell<usize>,
    looks: Cell<usize>,
    chance: Cell<u64>,
    config: Config,
    producer_ids: ProducerIds,
}

impl TestHost {
    /// A host with these topics, given by name and number of partitions.
    pub fn new(topics: &[(&str, i32)]) -> Rc<TestHost> {
        Rc::new(TestHost {
            image: RefCell::new(image(topics)),
            submitted: Cell::new(0),
            looks: Cell::new(0),
            chance: Cell::new(0),
            config: Config::default(),
            producer_ids: ProducerIds::default(),
        })
    }

    /// A request of `version` with the highest memory limit, which may use views.
    pub fn call(self: &Rc<Self>, version: i16) -> Call<TestHost> {
        Call::new(
            Rc::clone(self),
            Rc::new(conn()),
            version,
            memory(usize::MAX),
        )
        .with_views(OnViews::Filters)
    }

    /// Lets the cluster have the newest version.
    pub fn finalize(&self) {
        let mut image = self.image.borrow_mut();
        let after = image.index();
        let index = image.index().next();
        let changes = vec![Change::VersionFinalized {
            version: streambus_metadata::Versions::OWN.newest,
        }];
        image.absorb(&Delta {
            after,
            index,
            changes,
        });
    }

    /// How often the image was read.
    pub fn looks(&self) -> usize {
        self.looks.get()
    }

    /// The number of submitted commands.
    pub fn submitted(&self) -> usize {
        self.submitted.get()
    }
}

impl Submit for TestHost {
    async fn submit(&self, command: Command) -> Decision {
        self.submitted.set(self.submitted.get() + 1);
        let delta = self.image.borrow().dry_run(&command)?;
        self.image.borrow_mut().absorb(&delta);
        Ok(Arc::new(delta))
    }
}

impl Host for TestHost {
    fn image<T>(&self, look: impl FnOnce(&NodeView) -> T) -> T {
        self.looks.set(self.looks.get() + 1);
        look(&self.image.borrow())
    }

    fn random(&self) -> u64 {
        self.chance.set(self.chance.get() + 1);
        self.chance.get()
    }

    fn now_ms(&self) -> i64 {
        NOW_MS
    }

    fn owner_may_read(&self, owner: &ViewOwner, _: &Topic) -> bool {
        owner.user != REVOKED_USER
    }

    fn config(&self) -> &Config {
        &self.config
    }

    fn producer_ids(&self) -> &ProducerIds {
        &self.producer_ids
    }
}

/// A table with only the APIs that this crate handles itself.
pub static RECORD_APIS: ApiTable = ApiTable {
    rows: &[
        Row {
            api: ApiKey::Produce,
            first: 0,
            last: 13,
            entry_bytes: BATCH,
            needs: Needs::Resources,
            on_views: OnViews::Refuses,
            pays: Pays::Writes,
            handler: Handler::Produce,
        },
        Row {
            api: ApiKey::Fetch,
            first: 4,
            last: 18,
            entry_bytes: READ,
            needs: Needs::Resources,
            on_views: OnViews::Filters,
            pays: Pays::Reads,
            handler: Handler::Fetch,
        },
    ],
    unsupported_version: |_| unreachable!("it has no row for `ApiVersions`"),
};

/// The frame of a request.
pub fn encode<'a>(key: ApiKey, request: &impl Message<'a>, version: i16) -> Vec<u8> {
    let mut writer = Writer::new();
    let header = RequestHeader {
        api_key: key as i16,
        api_version: version,
        correlation_id: 1,
        client_id: Some("test".into()),
    };
    header.write(key, &mut writer).expect("a request");
    request.write(&mut writer, version).expect("a request");
    let (bytes, splices) = frame::finish(writer).expect("a request");
    assert_eq!(splices.len(), 0);
    bytes
}

/// The bytes with which a new core without lanes answers a request's frame.
pub async fn dispatched(
    apis: &'static ApiTable,
    topics: &[(&str, i32)],
    conn: &Rc<Conn>,
    frame: &[u8],
) -> Vec<u8> {
    let metrics = Rc::new(CoreMetrics::new(&Registry::new(), 0, 1));
    let mesh = mesh_seeds(1).remove(0).grow();
    let image = image(topics);
    let space = Space::new(CoreId(0), "/nowhere".into(), 0);
    let shard = Shard::new(mesh, image, Vec::new(), None, metrics, space);
    let broker = Broker::new(
        shard,
        Arc::default(),
        ConnectionLimits::new(1, 1),
        Guard::default(),
        apis,
    );
    let frame = Buf::from(frame[LENGTH_BYTES..].to_vec());
    let mut charge = broker.in_flight.charge(0);
    let slices = match dispatch(&broker, conn, frame, &mut charge)
        .await
        .expect("a response")
    {
        Answer::Now(slices) => slices,
        Answer::Later(later) | Answer::Fetched(later) | Answer::AfterMembers(later) => {
            later.await.expect("a response")
        }
        Answer::Nothing | Answer::Quiet(_) => panic!("no response"),
    };
    slices
        .iter()
        .flat_map(|slice| slice.to_vec())
        .skip(LENGTH_BYTES)
        .collect()
}
