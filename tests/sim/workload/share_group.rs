//! A share group whose members accept, release, reject and abandon the records of a topic.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_shards::{sleep, timeout};

use super::{CREATE_TRIES, Scene};
use crate::checkers::Breach;
use crate::checkers::shares::{ACCEPT, GAP, Loan, REJECT, RELEASE, check};
use crate::client::{Acquired, CallError, Client, ShareMember};
use crate::history::Recorder;

pub(super) const MEMBERS: [&str; 3] = ["one", "two", "three"];
const TOPIC: &str = "stays-0";
const LETTERS: &str = "dlq.stays";
const PAUSE: Duration = Duration::from_millis(40);
/// Longer than a lock.
const NAP: Duration = Duration::from_millis(1_500);
/// How long the group may take to finish all records, once all is well.
const DRAIN_LIMIT: Duration = Duration::from_mins(3);

/// Creates the group with its settings, and the topic for its letters.
pub(super) async fn create(scene: &Rc<Scene>) -> bool {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let creating = async move {
        let enabled = [("errors.deadletterqueue.group.enable", "true".to_owned())];
        let id = client
            .create_topic(LETTERS, 1, &enabled, CREATE_TRIES, &Recorder::new())
            .await?;
        shared.topics.borrow_mut().push((LETTERS.to_owned(), id));
        client
            .set((4, ""), ("group.share.min.record.lock.duration.ms", "1000"))
            .await
            .ok()?;
        for setting in [
            ("share.auto.offset.reset", "earliest"),
            ("share.record.lock.duration.ms", "1000"),
            (
                "share.redelivery.delay.ms",
                *shared.work.one_of(&["0", "20"]),
            ),
            ("errors.deadletterqueue.topic.name", LETTERS),
            (
                "errors.deadletterqueue.copy.record.enable",
                *shared.work.one_of(&["true", "false"]),
            ),
        ] {
            client.set((32, ShareMember::GROUP), setting).await.ok()?;
        }
        let founder = ShareMember::new(client, "founder", TOPIC);
        while founder.heartbeat(0).await.is_err() {
            sleep(PAUSE).await;
        }
        Some(())
    };
    timeout(DRAIN_LIMIT, scene.world.spawn_on(host, creating)).await == Ok(Some(()))
}

/// Works until the seed's work is over.
pub(super) async fn run(scene: Rc<Scene>, client: Rc<Client>, id: &str) {
    let mut member = ShareMember::new(client, id, TOPIC);
    member.fetch.share_acquire_mode = scene.work.percent(50).into();
    let partitions: Vec<i32> = (0..scene.mix.topics[0].partitions).collect();
    // The coordinator bounds the loans only of those that it knows. The others work too.
    let _ = member.heartbeat(0).await;
    while !scene.over.get() {
        scene.pause(PAUSE).await;
        work(&scene, &mut member, *scene.work.one_of(&partitions)).await;
    }
}

/// Fetches a few times from one leader. Each fetch acknowledges the records of the last one.
async fn work(scene: &Scene, member: &mut ShareMember, partition: i32) {
    let is_careless = !scene.over.get();
    let most = if is_careless {
        *scene.work.one_of(&[3, 20, 200])
    } else {
        500
    };
    let (mut held, mut fetched): (Vec<Acquired>, Range<Duration>) = Default::default();
    for records in [most, most, 0] {
        let kind = |one: &Acquired| match scene.work.between(0, 39) {
            _ if !one.has_record => Some(GAP),
            0 if is_careless => None,
            1 | 2 if is_careless => Some(REJECT),
            3..8 if is_careless => Some(RELEASE),
            _ => Some(ACCEPT),
        };
        let said: Vec<_> = held.iter().map(|one| (one.place, kind(one))).collect();
        let sent: Vec<_> = said
            .iter()
            .filter_map(|(place, kind)| Some((*place, (*kind)?)))
            .collect();
        let began = scene.recorder.now();
        let reply = member
            .exchange(partition, &sent, records)
            .await
            .unwrap_or_default();
        let during = began..scene.recorder.now();
        for (place, kind) in said {
            let is_confirmed = kind.is_some()
                && reply
                    .codes
                    .get(&place.0)
                    .is_some_and(|codes| codes[1] == ErrorCode::None);
            let loan = Loan {
                fetched: fetched.clone(),
                kind,
                confirmed: is_confirmed.then(|| during.clone()),
            };
            scene
                .loans
                .borrow_mut()
                .entry(place)
                .or_default()
                .push(loan);
        }
        (held, fetched) = (reply.acquired, during);
        if held.is_empty() {
            return;
        }
        if is_careless {
            scene
                .pause(if scene.work.percent(5) { NAP } else { PAUSE })
                .await;
        }
    }
}

/// Accepts all that is left, and checks the deliveries.
pub(super) async fn finish(scene: &Rc<Scene>) -> Vec<Breach> {
    let (host, client) = scene.client();
    let shared = Rc::clone(scene);
    let draining = async move {
        let mut member = ShareMember::new(client, "last", TOPIC);
        loop {
            for partition in 0..shared.mix.topics[0].partitions {
                work(&shared, &mut member, partition).await;
            }
            if let Ok(Some(breaches)) = judge(&shared, &member).await {
                return breaches;
            }
            sleep(PAUSE).await;
        }
    };
    let drained = timeout(DRAIN_LIMIT, scene.world.spawn_on(host, draining)).await;
    drained.unwrap_or_else(|_| vec![Breach::liveness("the share group keeps a lag".to_owned())])
}

/// `None` while the group has a lag.
async fn judge(scene: &Scene, member: &ShareMember) -> Result<Option<Vec<Breach>>, CallError> {
    let positions = member.positions().await?;
    let topic = &scene.mix.topics[0];
    if positions.is_empty() || positions.iter().any(|(_, lag)| *lag != 0) {
        return Ok(None);
    }
    // One leader may have removed a record that the next one still has.
    let removes = |name: &str| name.starts_with("retention") || name == "cleanup.policy";
    let keeps_all = scene.mix.delete_records_pause_max.is_none()
        && !topic.configs.iter().any(|(name, _)| removes(name));
    let mut records = BTreeSet::new();
    for partition in (0..topic.partitions).filter(|_| keeps_all) {
        let offsets = member
            .client
            .plain_records(TOPIC, partition)
            .await?
            .into_keys();
        records.extend(offsets.map(|offset| (partition, offset)));
    }
    let letters = member
        .client
        .plain_records(LETTERS, 0)
        .await?
        .into_values()
        .filter_map(|letter| {
            let header = |name| &letter.headers[&format!("__dlq.errors.{name}")];
            header("partition")
                .parse()
                .ok()
                .zip(header("offset").parse().ok())
        });
    Ok(Some(check(
        &scene.loans.borrow(),
        &records,
        &letters.collect(),
    )))
}
