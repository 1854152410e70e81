//! Clients join, work, hang, die and come back in any order. The invariants must hold whatever they
//! do.

use std::collections::BTreeMap;

use streambus_proto::error_code::ErrorCode;

use super::stage::{Commit, MemberJoin, Stage};
use crate::groups::dice::Dice;
use crate::groups::{Answer, GroupSettings, Ticket};

/// Histories tried, and the steps of each.
const SEEDS: u64 = 300;
const STEPS: u32 = 400;
const PARTITIONS: usize = 7;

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
    instance: Option<String>,
    member: String,
    generation: i32,
    metadata: String,
    phase: Phase,
}

struct Model {
    stage: Stage,
    dice: Dice,
    clients: Vec<Client>,
    /// Who was given which partition in which generation.
    owners: BTreeMap<(i32, String), String>,
    /// The newest generation that any client has received since the coordinator started.
    generation: Option<i32>,
    /// Requests whose clients gave up, and which may still be answered.
    given_up: Vec<Ticket>,
}

impl Model {
    fn new(seed: u64) -> Model {
        let mut dice = Dice::new(seed);
        let clients = (0..2 + dice.below(5)).map(|number| Client {
            instance: dice.one_in(3).then(|| format!("static {number}")),
            member: String::new(),
            generation: -1,
            metadata: String::new(),
            phase: Phase::Out,
        });
        let clients = clients.collect();
        let mut stage = Stage::new(GroupSettings::default());
        stage.create_topic("topic", 1, 1);
        Model {
            stage,
            dice,
            clients,
            owners: BTreeMap::new(),
            generation: None,
            given_up: Vec::new(),
        }
    }

    /// One client does what it does next, or something happens to it.
    fn step(&mut self) {
        let number = usize::try_from(self.dice.below(100)).unwrap() % self.clients.len();
        let mut client = self.clients[number].clone();
        match self.dice.below(40) {
            0 => self.die(&mut client),
            1 if client.phase == Phase::Working => {
                self.stage
                    .leave(&[(&client.member, client.instance.as_deref())]);
                client.member.clear();
                client.phase = Phase::Out;
            }
            2 => client.metadata = self.dice.below(3).to_string(),
            3 if self.dice.one_in(4) => self.restart_coordinator(&mut client),
            4..12 => self.stage.pass(self.dice.below(4_000).into()),
            _ => self.act(&mut client),
        }
        self.clients[number] = client;
    }

    fn die(&mut self, client: &mut Client) {
        if let Phase::Joining(ticket) | Phase::Syncing(ticket) = client.phase {
            if self.dice.one_in(2) {
                self.stage.groups.forget("group", ticket);
            } else {
                self.given_up.push(ticket);
            }
        }
        client.phase = Phase::Dead;
    }

    /// Requests that waited are lost; their clients ask again.
    fn restart_coordinator(&mut self, current: &mut Client) {
        self.check_replay();
        self.stage.restart(GroupSettings::default());
        self.given_up.clear();
        for client in self.clients.iter_mut().chain([current]) {
            if let Phase::Joining(_) | Phase::Syncing(_) = client.phase {
                client.phase = Phase::Out;
            }
        }
        // A generation that nobody had an assignment of is not in the log, and comes again.
        self.generation = None;
        self.owners.clear();
    }

    fn act(&mut self, client: &mut Client) {
        match client.phase {
            Phase::Dead if self.dice.one_in(4) => {
                client.member.clear();
                client.phase = Phase::Out;
            }
            Phase::Dead => {}
            Phase::Out => self.join(client),
            Phase::Joining(ticket) => {
                if let Some(Answer::Join(response)) = self.stage.answer(ticket) {
                    let error = ErrorCode::from_i16(response.error_code);
                    if error != ErrorCode::None {
                        refused(client, error);
                        return;
                    }
                    client.generation = response.generation_id;
                    self.generation = self.generation.max(Some(response.generation_id));
                    let members: Vec<_> = response.members.iter().collect();
                    let partitions = (0..PARTITIONS).map(|partition| {
                        let member = members.get(partition % members.len().max(1));
                        (
                            member.map(|member| member.member_id.clone().into_owned()),
                            partition,
                        )
                    });
                    let mut parts: BTreeMap<String, String> = BTreeMap::new();
                    for (member, partition) in partitions {
                        let part = parts.entry(member.unwrap_or_default()).or_default();
                        part.push_str(&partition.to_string());
                    }
                    let parts: Vec<_> = parts.iter().map(|(id, part)| (&**id, &**part)).collect();
                    let skip = response.skip_assignment || members.is_empty();
                    let parts = if skip { &[][..] } else { &parts };
                    let ticket = self.stage.sync(&client.member, client.generation, parts);
                    client.phase = Phase::Syncing(ticket);
                }
            }
            Phase::Syncing(ticket) => {
                if let Some(Answer::Sync(response)) = self.stage.answer(ticket) {
                    match ErrorCode::from_i16(response.error_code) {
                        ErrorCode::None => {
                            client.phase = Phase::Working;
                            let part = String::from_utf8(response.assignment.into_owned()).unwrap();
                            self.own(client, &part);
                        }
                        error => refused(client, error),
                    }
                }
            }
            Phase::Working => self.work(client),
        }
    }

    fn join(&mut self, client: &mut Client) {
        let ticket = self.stage.join(MemberJoin {
            member: &client.member,
            instance: client.instance.as_deref(),
            metadata: &client.metadata,
            version: 9,
            ..MemberJoin::default()
        });
        client.phase = Phase::Joining(ticket);
        // The member id comes with the response: at once for a new dynamic member, and with the
        // generation for a static one.
        if client.member.is_empty()
            && let Some(Answer::Join(response)) = self.stage.peek(ticket)
        {
            client.member = response.member_id.clone().into_owned();
        }
    }

    /// Checks that each partition has one owner in a generation: a member, or a static member under
    /// any of its ids.
    fn own(&mut self, client: &Client, part: &str) {
        let name = client.instance.as_ref().unwrap_or(&client.member);
        for partition in part.chars() {
            let place = (client.generation, partition.to_string());
            let owner = self
                .owners
                .entry(place.clone())
                .or_insert_with(|| name.clone());
            assert_eq!(owner, name, "two members own partition {place:?}");
        }
    }

    fn work(&mut self, client: &mut Client) {
        let instance = client.instance.as_deref();
        let heard = self
            .stage
            .heartbeat(&client.member, client.generation, instance);
        let commit = Commit {
            member: &client.member,
            generation: client.generation,
            offsets: &[(0, i64::from(client.generation))],
            ..Commit::default()
        };
        let committed = self.stage.commit(commit)[0];
        if committed == ErrorCode::None {
            let newest = self.generation.unwrap_or(client.generation);
            assert_eq!(client.generation, newest, "a commit of the past was taken");
        }
        if heard != ErrorCode::None {
            refused(client, heard);
        }
    }

    /// The log brings a settled group back as it is, with its offsets.
    fn check_replay(&self) {
        let Some(entry) = self.stage.groups.by_id.get("group") else {
            return;
        };
        let mut replayed = Stage::new(GroupSettings::default());
        replayed.log = self.stage.log.clone();
        replayed.restart(GroupSettings::default());
        let again = &replayed.groups.by_id["group"];
        assert_eq!(entry.offsets, again.offsets);
        let described = [entry, again].map(|entry| entry.group.described("group").unwrap());
        let [live, again] = described;
        if ["Stable", "Empty"].contains(&&*live.group_state) {
            assert_eq!(live, again);
        }
    }

    /// All clients die. Each request is answered in the end, and the group is empty.
    fn finish(mut self) {
        let mut waiting = std::mem::take(&mut self.given_up);
        for client in &self.clients {
            if let Phase::Joining(ticket) | Phase::Syncing(ticket) = client.phase {
                waiting.push(ticket);
            }
        }
        self.stage.pass(60 * 60 * 1000);
        for ticket in waiting {
            assert!(
                self.stage.answer(ticket).is_some(),
                "{ticket:?} waits forever"
            );
        }
        self.check_replay();
        if let Some(entry) = self.stage.groups.by_id.get("group") {
            assert!(!entry.group.has_members());
        }
    }
}

/// What a client does after an error.
fn refused(client: &mut Client, error: ErrorCode) {
    match error {
        ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress => {}
        ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => client.member.clear(),
        // Another client started under its name.
        ErrorCode::FencedInstanceId => {
            client.phase = Phase::Dead;
            return;
        }
        error => panic!("{client:?} was answered {error}"),
    }
    client.phase = Phase::Out;
}

#[test]
fn groups_hold_together_whatever_their_members_do() {
    // Proves over many histories that each partition has one owner per generation, no commit of an
    // old generation succeeds, the log restores the group, and every request is eventually
    // answered.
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
