//! Clients of both protocols share one group. They join, work slowly, lose answers, leave, die and
//! come back, while topics grow and vanish and the coordinator restarts. No two members may ever
//! use the same partition, and each partition must have a reader once the group is quiet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::join_group_request::JoinGroupRequestProtocol;
use streambus_proto::messages::leave_group_request::MemberIdentity;
use streambus_proto::messages::sync_group_request::SyncGroupRequestAssignment;
use streambus_proto::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use streambus_proto::wire::{Reader, Writer};

use super::beat::Beat;
use super::stage::Stage;
use crate::groups::dice::Dice;
use crate::groups::group::Group;
use crate::groups::{Answer, GroupSettings, Ticket};

const SEEDS: u64 = 300;
const STEPS: u32 = 300;
/// How long it may take until all partitions are read once nothing happens any more.
const QUIET_ROUNDS: u32 = 400;

type Partition = (u8, i32);
type Partitions = BTreeSet<Partition>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Consumer,
    /// Classic, and gives everything back before it joins.
    Eager,
    /// Classic, and keeps what it may while it joins.
    Cooperative,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Out,
    Joining(Ticket),
    Syncing(Ticket),
    Working,
    Dead,
}

#[derive(Debug, Clone)]
struct Client {
    protocol: Protocol,
    instance: Option<String>,
    topics: Vec<&'static str>,
    /// Empty until it has one.
    id: String,
    /// Or its generation.
    epoch: i32,
    phase: Phase,
    /// What it works on.
    owned: Partitions,
    /// The assignment that the client received, kept until it has given up its other partitions.
    reported: Option<Partitions>,
    /// The last answer was lost, or it has just changed what it reads: it says everything again.
    says_all: bool,
    /// It has to say what it owns.
    says_owned: bool,
    /// A classic group began a new generation without this client. A static member stays a member
    /// then, but the leader does not know its partitions, so others may use them too.
    was_absent: bool,
}

struct Model {
    stage: Stage,
    dice: Dice,
    clients: Vec<Client>,
    /// Ids that were given out.
    ids: u32,
    /// Topics that were deleted. They are not created again: a classic client knows only the name,
    /// and would continue with a different topic.
    deleted: Vec<&'static str>,
}

const TOPICS: [&str; 3] = ["a", "b", "c"];

fn settings() -> GroupSettings {
    GroupSettings {
        consumer_assignment_interval: Duration::from_millis(100),
        ..GroupSettings::default()
    }
}

impl Model {
    fn new(seed: u64) -> Model {
        let mut dice = Dice::new(seed);
        let mut stage = Stage::new(settings());
        stage.create_topic("a", 1, 3);
        stage.create_topic("b", 2, 2);
        let classic = if dice.one_in(2) {
            Protocol::Eager
        } else {
            Protocol::Cooperative
        };
        // Some groups have members of one protocol only.
        let mix = dice.below(4);
        let clients = (0..2 + dice.below(4)).map(|number| Client {
            protocol: match mix {
                0 => Protocol::Consumer,
                1 => classic,
                _ if dice.one_in(2) => Protocol::Consumer,
                _ => classic,
            },
            instance: dice.one_in(3).then(|| format!("static {number}")),
            topics: topics(&mut dice),
            id: String::new(),
            epoch: 0,
            phase: Phase::Out,
            owned: Partitions::new(),
            reported: None,
            says_all: true,
            says_owned: false,
            was_absent: false,
        });
        let clients = clients.collect();
        Model {
            stage,
            dice,
            clients,
            ids: 0,
            deleted: Vec::new(),
        }
    }

    fn step(&mut self) {
        let number = self.dice.below(100) as usize % self.clients.len();
        match self.dice.below(50) {
            0 => self.stop(number, true),
            1 => self.stop(number, false),
            2 => self.change_topics(),
            3 => {
                self.clients[number].topics = topics(&mut self.dice);
                self.clients[number].says_all = true;
            }
            4 => self.change_protocol(number),
            5 if self.dice.one_in(4) => self.restart_coordinator(),
            6..16 => {
                let ms = self.dice.below(3_000);
                self.stage.pass(ms.into());
            }
            _ => self.act(number, true),
        }
        self.check();
    }

    /// A client leaves, or dies without a word.
    fn stop(&mut self, number: usize, says_so: bool) {
        let client = self.clients[number].clone();
        if client.phase == Phase::Working && says_so {
            match client.protocol {
                Protocol::Consumer => {
                    let epoch = if client.instance.is_some() && self.dice.one_in(2) {
                        -2
                    } else {
                        -1
                    };
                    self.stage.beat(Beat {
                        instance: client.instance.as_deref(),
                        ..Beat::of(&client.id, epoch)
                    });
                }
                Protocol::Eager | Protocol::Cooperative => {
                    let member = MemberIdentity {
                        member_id: client.id.as_str().into(),
                        group_instance_id: client.instance.as_deref().map(Into::into),
                        reason: None,
                    };
                    let request = LeaveGroupRequest {
                        group_id: "group".into(),
                        members: vec![member].into(),
                        ..LeaveGroupRequest::default()
                    };
                    self.stage.event(4, |groups, caller, context| {
                        groups.leave(caller, &request, context)
                    });
                }
            }
        }
        let client = &mut self.clients[number];
        client.lose();
        client.id.clear();
        client.phase = Phase::Dead;
    }

    /// A client is started again with the other protocol.
    fn change_protocol(&mut self, number: usize) {
        let classic = self.clients.iter().map(|client| client.protocol);
        let classic = { classic }.find(|protocol| *protocol != Protocol::Consumer);
        self.stop(number, true);
        let client = &mut self.clients[number];
        client.protocol = match client.protocol {
            Protocol::Consumer => classic.unwrap_or(Protocol::Cooperative),
            _ => Protocol::Consumer,
        };
        client.phase = Phase::Out;
    }

    fn change_topics(&mut self) {
        let number = self.dice.below(3);
        let name = TOPICS[number as usize];
        let known = self.stage.topics.0.get(name).copied();
        match known {
            Some((id, partitions)) if partitions < 7 && !self.dice.one_in(3) => {
                self.stage
                    .create_topic(name, id.0[0], partitions + 1 + self.dice.below(2));
            }
            // The first one stays, so that there is always something to read.
            Some(_) if number == 0 => {}
            Some(_) => {
                self.stage.topics.0.remove(name);
                self.stage.topics.1 += 1;
                self.deleted.push(name);
            }
            None if self.deleted.contains(&name) => {}
            None => {
                let id = u8::try_from(10 + self.stage.topics.1 % 200).unwrap();
                let partitions = 1 + self.dice.below(4);
                self.stage.create_topic(name, id, partitions);
            }
        }
        self.stage.groups.topic_changed(name);
        // Classic members look at the topics themselves.
        let classic = self.clients.iter_mut();
        for client in classic.filter(|client| client.protocol != Protocol::Consumer) {
            client.says_all = true;
        }
    }

    /// The coordinator starts again, and knows what it knew.
    fn restart_coordinator(&mut self) {
        self.check_replay();
        self.stage.restart(settings());
        for client in &mut self.clients {
            if let Phase::Joining(_) | Phase::Syncing(_) = client.phase {
                client.phase = Phase::Out;
            }
        }
    }

    /// The log brings a consumer group back as it is.
    fn check_replay(&self) {
        let mut replayed = Stage::new(settings());
        replayed.log = self.stage.log.clone();
        replayed.restart(settings());
        let group = |stage: &Stage| match stage.groups.by_id.get("group")?.group.clone() {
            Group::Consumer(mut group) => {
                group.restore(&self.stage.topics);
                Some(format!("{:#?}", group.stored()))
            }
            Group::Classic(_) | Group::Share(_) | Group::Streams(_) => None,
        };
        let live = group(&self.stage);
        let again = group(&replayed);
        assert!(
            live == again,
            "the log brings {} back, not {}",
            again.unwrap_or_default(),
            live.unwrap_or_default()
        );
    }

    fn act(&mut self, number: usize, has_faults: bool) {
        let mut client = self.clients[number].clone();
        match (client.protocol, client.phase) {
            (_, Phase::Dead) => {
                if self.dice.one_in(3) || !has_faults {
                    client.phase = Phase::Out;
                }
            }
            (Protocol::Consumer, _) => self.beat(&mut client, has_faults),
            (_, Phase::Out) => self.join(&mut client),
            (_, Phase::Joining(ticket)) => self.joined(&mut client, ticket),
            (_, Phase::Syncing(ticket)) => self.synced(&mut client, ticket),
            (_, Phase::Working) => self.classic_beat(&mut client),
        }
        self.clients[number] = client;
    }
}

impl Model {
    /// Sends the heartbeat of a consumer. The consumer may first give up its revoked partitions.
    fn beat(&mut self, client: &mut Client, has_faults: bool) {
        if client.id.is_empty() {
            self.ids += 1;
            client.id = format!("member {}", self.ids);
        }
        let is_busy = has_faults && self.dice.one_in(2);
        if !is_busy
            && !client.says_all
            && let Some(reported) = client.reported.take()
        {
            client.says_owned |= client.owned != reported;
            client.owned = reported;
        }
        if has_faults && client.epoch > 1 && self.dice.one_in(8) {
            self.send_wrong_epoch(client);
        }
        let says_all = client.says_all || client.epoch == 0;
        let owned: Vec<Partition> = client.owned.iter().copied().collect();
        let reported = self.stage.beat(Beat {
            instance: client.instance.as_deref(),
            topics: says_all.then_some(&client.topics),
            owned: (says_all || client.says_owned).then_some(&owned),
            rebalance_ms: if says_all { 20_000 } else { -1 },
            ..Beat::of(&client.id, client.epoch)
        });
        if has_faults && self.dice.one_in(8) {
            client.says_all = true;
            return;
        }
        match reported.error {
            ErrorCode::None => {
                client.phase = Phase::Working;
                client.epoch = reported.epoch;
                client.says_all = false;
                client.says_owned = false;
                if let Some(assigned) = reported.assigned {
                    client.reported = Some(assigned.into_iter().collect());
                }
            }
            ErrorCode::UnreleasedInstanceId => {
                // Its last incarnation died, and nobody knows yet.
                client.id.clear();
                client.phase = Phase::Out;
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => client.lose(),
            ErrorCode::GroupIdNotFound if client.epoch > 0 => client.lose(),
            error => panic!("{client:?} was answered {error}: {}", reported.message),
        }
    }

    /// Whoever names another epoch is refused, and changes nothing.
    fn send_wrong_epoch(&mut self, client: &Client) {
        // What is due goes first.
        self.stage.pass(0);
        let log = self.stage.log.len();
        for epoch in [client.epoch - 1, client.epoch + 100] {
            let reported = self.stage.beat(Beat::of(&client.id, epoch));
            let refusals = [
                ErrorCode::FencedMemberEpoch,
                ErrorCode::UnknownMemberId,
                ErrorCode::GroupIdNotFound,
            ];
            assert!(
                refusals.contains(&reported.error),
                "{epoch} for {client:?}: {reported:?}"
            );
        }
        assert_eq!(self.stage.log.len(), log);
    }

    fn join(&mut self, client: &mut Client) {
        if client.protocol == Protocol::Eager {
            client.owned.clear();
        }
        let name = match client.protocol {
            Protocol::Eager => "range",
            _ => "cooperative-sticky",
        };
        let metadata = self.subscription(client);
        let protocol = JoinGroupRequestProtocol {
            name: name.into(),
            metadata: metadata.into(),
        };
        let request = JoinGroupRequest {
            group_id: "group".into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 30_000,
            member_id: client.id.as_str().into(),
            group_instance_id: client.instance.as_deref().map(Into::into),
            protocol_type: "consumer".into(),
            protocols: vec![protocol].into(),
            reason: None,
        };
        let ticket = self.stage.event(9, |groups, caller, context| {
            groups.join(caller, &request, context)
        });
        client.phase = Phase::Joining(ticket);
    }

    fn joined(&mut self, client: &mut Client, ticket: Ticket) {
        let Some(Answer::Join(response)) = self.stage.answer(ticket) else {
            return;
        };
        match ErrorCode::from_i16(response.error_code) {
            ErrorCode::None => {}
            ErrorCode::MemberIdRequired => {
                client.id = response.member_id.into_owned();
                client.phase = Phase::Out;
                return;
            }
            error => return client.refused(error),
        }
        client.id = response.member_id.clone().into_owned();
        client.epoch = response.generation_id;
        client.was_absent = false;
        let parts = if response.leader == response.member_id {
            self.lead(&response)
        } else {
            BTreeMap::new()
        };
        let assignments = parts.iter().map(|(id, part)| SyncGroupRequestAssignment {
            member_id: id.as_str().into(),
            assignment: self.assignment(part).into(),
        });
        let request = SyncGroupRequest {
            group_id: "group".into(),
            generation_id: client.epoch,
            member_id: client.id.as_str().into(),
            group_instance_id: client.instance.as_deref().map(Into::into),
            protocol_type: response.protocol_type.clone(),
            protocol_name: response.protocol_name.clone(),
            assignments: assignments.collect(),
        };
        let ticket = self.stage.event(5, |groups, caller, context| {
            groups.sync(caller, &request, context)
        });
        client.phase = Phase::Syncing(ticket);
    }

    /// Assigns as the leader of a classic group: each owned partition stays with its owner, and the
    /// others go to the member with the fewest.
    fn lead(&self, response: &JoinGroupResponse<'_>) -> BTreeMap<String, Partitions> {
        let members: Vec<(String, Vec<String>, Partitions)> = { response.members.iter() }
            .map(|member| {
                let (topics, owned) = self.read_subscription(&member.metadata);
                (member.member_id.into_owned(), topics, owned)
            })
            .collect();
        let mut parts: BTreeMap<String, Partitions> = members
            .iter()
            .map(|(id, ..)| (id.clone(), Partitions::new()))
            .collect();
        for (name, (id, count)) in &self.stage.topics.0 {
            for partition in 0..i32::try_from(*count).unwrap() {
                let place = (id.0[0], partition);
                let mut readers = members.iter();
                let reader = match readers.find(|(.., owned)| owned.contains(&place)) {
                    Some(owner) => Some(owner).filter(|(_, topics, _)| topics.contains(name)),
                    None => { members.iter() }
                        .filter(|(_, topics, _)| topics.contains(name))
                        .min_by_key(|(id, ..)| parts[id].len()),
                };
                if let Some((id, ..)) = reader {
                    parts.get_mut(id).unwrap().insert(place);
                }
            }
        }
        parts
    }

    fn synced(&mut self, client: &mut Client, ticket: Ticket) {
        let Some(Answer::Sync(response)) = self.stage.answer(ticket) else {
            return;
        };
        match ErrorCode::from_i16(response.error_code) {
            ErrorCode::None => {
                let assigned = self.read_assignment(&response.assignment);
                let gives_back = client.owned.iter().any(|own| !assigned.contains(own));
                client.owned = assigned;
                // It joins again, so that others get what it has given back.
                client.phase = if gives_back {
                    Phase::Out
                } else {
                    Phase::Working
                };
            }
            error => client.refused(error),
        }
    }

    fn classic_beat(&mut self, client: &mut Client) {
        let request = HeartbeatRequest {
            group_id: "group".into(),
            generation_id: client.epoch,
            member_id: client.id.as_str().into(),
            group_instance_id: client.instance.as_deref().map(Into::into),
        };
        let ticket = self.stage.event(4, |groups, caller, context| {
            groups.heartbeat(caller, &request, context)
        });
        let Some(Answer::Heartbeat(response)) = self.stage.answer(ticket) else {
            panic!("a heartbeat was not answered");
        };
        match ErrorCode::from_i16(response.error_code) {
            ErrorCode::None if client.says_all => {
                // It reads other topics than before.
                client.says_all = false;
                client.phase = Phase::Out;
            }
            ErrorCode::None => {}
            error => client.refused(error),
        }
    }

    /// What a classic member tells its strategy (`ConsumerProtocolSubscription`, version 1).
    fn subscription(&self, client: &Client) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.i16(1);
        writer.count(Some(client.topics.len()));
        for topic in &client.topics {
            writer.string(Some(topic)).unwrap();
        }
        writer.bytes(None).unwrap();
        self.write_partitions(&mut writer, &client.owned);
        writer.as_slice().to_vec()
    }

    fn read_subscription(&self, bytes: &[u8]) -> (Vec<String>, Partitions) {
        let mut reader = Reader::new(bytes);
        assert_eq!(reader.i16(), Ok(1));
        let topics = reader.array::<std::borrow::Cow<'_, str>>(0).unwrap();
        reader.nullable_bytes().unwrap();
        let topics = topics.iter().map(std::borrow::Cow::into_owned).collect();
        (topics, self.read_partitions(&mut reader))
    }

    /// What the leader gives a member (`ConsumerProtocolAssignment`, version 1).
    fn assignment(&self, partitions: &Partitions) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.i16(1);
        self.write_partitions(&mut writer, partitions);
        writer.bytes(None).unwrap();
        writer.as_slice().to_vec()
    }

    fn read_assignment(&self, bytes: &[u8]) -> Partitions {
        if bytes.is_empty() {
            return Partitions::new();
        }
        let mut reader = Reader::new(bytes);
        assert_eq!(reader.i16(), Ok(1));
        self.read_partitions(&mut reader)
    }

    fn write_partitions(&self, writer: &mut Writer, partitions: &Partitions) {
        let mut named = Vec::new();
        for (name, (id, _)) in &self.stage.topics.0 {
            let own = partitions.iter().filter(|(topic, _)| *topic == id.0[0]);
            let own: Vec<i32> = own.map(|(_, partition)| *partition).collect();
            if !own.is_empty() {
                named.push((name, own));
            }
        }
        writer.count(Some(named.len()));
        for (name, partitions) in named {
            writer.string(Some(name)).unwrap();
            writer.count(Some(partitions.len()));
            for partition in partitions {
                writer.i32(partition);
            }
        }
    }

    /// Those of topics that are gone are left out, as a client's metadata does.
    fn read_partitions(&self, reader: &mut Reader<'_>) -> Partitions {
        let mut partitions = Partitions::new();
        for _ in 0..reader.i32().unwrap() {
            let name = reader.string().unwrap();
            let numbers = reader.array::<i32>(0).unwrap();
            if let Some((id, _)) = self.stage.topics.0.get(&*name) {
                partitions.extend(numbers.iter().map(|partition| (id.0[0], partition)));
            }
        }
        partitions
    }

    /// Checks that no two members use the same partition. A removed client is not a member, even if
    /// it does not know that yet.
    fn check(&mut self) {
        let Some(entry) = self.stage.groups.by_id.get("group") else {
            return;
        };
        let members: Vec<String> = match &entry.group {
            Group::Share(_) | Group::Streams(_) => unreachable!("no member shares"),
            Group::Consumer(group) => group.member_ids().iter().map(ToString::to_string).collect(),
            Group::Classic(group) => {
                let generation = group.migrants().map_or(0, |(generation, _)| generation);
                let is_joining = group.state_name() == "PreparingRebalance";
                for client in self.clients.iter_mut().filter(|_| !is_joining) {
                    let has_joined = match client.phase {
                        Phase::Joining(ticket) => self.stage.peek(ticket).is_some(),
                        _ => false,
                    };
                    client.was_absent |= client.epoch < generation && !has_joined;
                }
                let members = group.described("group").members;
                members
                    .iter()
                    .map(|member| member.member_id.into_owned())
                    .collect()
            }
        };
        let mut users: BTreeMap<Partition, &Client> = BTreeMap::new();
        for client in &self.clients {
            let is_out = client.phase == Phase::Dead || client.was_absent;
            if is_out || !members.contains(&client.id) {
                continue;
            }
            for partition in &client.owned {
                if let Some(other) = users.insert(*partition, client) {
                    panic!("{partition:?} is used by {other:#?} and {client:#?}");
                }
            }
        }
    }

    /// Sends only heartbeats until each partition has a reader. Then all clients die, and the group
    /// ends.
    fn finish(mut self) {
        for _ in 0..QUIET_ROUNDS {
            for number in 0..self.clients.len() {
                self.act(number, false);
                self.check();
            }
            self.stage.pass(500);
        }
        let mut expected = Partitions::new();
        for (name, (id, count)) in &self.stage.topics.0 {
            if self
                .clients
                .iter()
                .any(|client| client.topics.contains(&&**name))
            {
                expected.extend((0..i32::try_from(*count).unwrap()).map(|own| (id.0[0], own)));
            }
        }
        let read: Partitions = { self.clients.iter() }
            .flat_map(|client| client.owned.iter().copied())
            .collect();
        assert_eq!(read, expected, "{:#?}", self.clients);
        self.check_replay();
        self.stage.pass(60 * 60 * 1_000);
        if let Some(entry) = self.stage.groups.by_id.get("group") {
            assert!(!entry.group.has_members());
        }
    }
}

impl Client {
    /// It was taken out of the group: it works on nothing, and joins anew.
    fn lose(&mut self) {
        self.owned.clear();
        self.reported = None;
        self.epoch = 0;
        self.says_all = true;
        self.was_absent = false;
        self.phase = Phase::Out;
    }

    /// What a classic client does after an error.
    fn refused(&mut self, error: ErrorCode) {
        match error {
            // Of members that died, another strategy may be known.
            ErrorCode::RebalanceInProgress | ErrorCode::InconsistentGroupProtocol => {}
            ErrorCode::IllegalGeneration => self.lose(),
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                self.lose();
                self.id.clear();
            }
            error => panic!("{self:?} was answered {error}"),
        }
        self.phase = Phase::Out;
    }
}

/// One to three of all topics.
fn topics(dice: &mut Dice) -> Vec<&'static str> {
    let first = dice.below(3) as usize;
    let all = dice.one_in(2);
    let topics = TOPICS.iter().enumerate();
    let topics = topics.filter(|(number, _)| all || *number != first);
    topics.map(|(_, name)| *name).collect()
}

#[test]
#[ignore = "slow"]
fn members_never_share_a_partition_whatever_protocol_they_speak() {
    // Proves over many histories what the head of this file says.
    for seed in 0..SEEDS {
        let history = std::panic::AssertUnwindSafe(|| {
            let mut model = Model::new(seed);
            for _ in 0..STEPS {
                model.step();
            }
            model.finish();
        });
        let held = std::panic::catch_unwind(history);
        assert!(held.is_ok(), "seed {seed}");
    }
}
