//! Links and mirrored topics. The table of APIs has checked the right on the cluster.

use std::rc::Rc;

use serde_json::{Value, json};
use streambus_broker_shard::asks;
use streambus_broker_shard::asks::{AppendRefusal, MirrorOutcome, MirroredBatches, SettleLeaders};
use streambus_metadata::commands::DerivedCommand;
use streambus_metadata::tables::mirror_steps::Fork;
use streambus_metadata::tables::mirror_topics::{MirrorSource, MirrorTransition};
use streambus_metadata::tables::{MirrorLink, MirrorStep, MirrorTopic};
use streambus_metadata::{Image, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::mirror::MirrorState;
use streambus_shards::Instant;

use super::Call;
use super::audit::{short, with_resource};
use crate::access::ResourceName;

/// The partitions whose offsets an audit event lists.
const CUT_OFFSETS_MAX: usize = 256;

/// The links and mirrored topics that one connection may use.
#[derive(Clone, Copy)]
pub struct Mirrors<'c> {
    call: &'c Call,
}

impl Call {
    /// The links and the mirrored topics.
    pub fn mirrors(&self) -> Mirrors<'_> {
        Mirrors { call: self }
    }
}

impl Mirrors<'_> {
    /// Reads the links. Their secrets are for services only.
    pub fn links<T>(self, look: impl Fn(&str, &MirrorLink) -> T) -> Vec<T> {
        self.call.broker.shard.image(|image| {
            let links = image.table::<MirrorLink>().iter();
            links.map(|(name, link)| look(name, link)).collect()
        })
    }

    /// The topics that have a state, and that the connection may see.
    pub fn topics(self) -> Vec<Rc<Topic>> {
        self.call.broker.shard.image(|image| {
            let ids = image.table::<MirrorTopic>().keys();
            let topics = ids.filter_map(|id| image.topic_by_id(*id));
            let own = topics.filter(|topic| self.call.reaches(topic));
            let seen = own.filter(|topic| self.call.may_see(ResourceName::Topic(&topic.name)));
            seen.cloned().collect()
        })
    }

    /// What is recorded of a resolved topic, if anything.
    pub fn record(self, topic: &Topic) -> Option<MirrorTopic> {
        let shard = &self.call.broker.shard;
        shard.image(|image| image.table::<MirrorTopic>().get(&topic.id).cloned())
    }

    /// The state of a resolved topic.
    pub fn state(self, topic: &Topic) -> MirrorState {
        let shard = &self.call.broker.shard;
        shard.image(|image| MirrorTopic::state_of(image, topic.id))
    }

    /// The forks of a resolved topic, each with its partition.
    pub fn forks(self, topic: &Topic) -> Vec<(i32, Fork)> {
        self.call.broker.shard.image(|image| {
            let forks = MirrorStep::all(image, topic.id).filter_map(|(index, step)| match step {
                MirrorStep::Forked(fork) => Some((index, fork.clone())),
                MirrorStep::Switching(_) | MirrorStep::Cutting(_) => None,
            });
            forks.collect()
        })
    }

    /// Appends batches of a source. The results are in the order of the items.
    pub async fn append(self, items: Vec<MirroredBatches>) -> Vec<MirrorOutcome> {
        asks::append_mirrored(&self.call.broker.shard.messenger, items).await
    }

    /// Completes the switch or the cut of a resolved topic, in the partitions that this node leads.
    ///
    /// # Errors
    /// The first reason why a partition has to wait.
    pub async fn settle(self, topic: TopicId, deadline: Instant) -> Result<(), AppendRefusal> {
        let ask = SettleLeaders { topic, deadline };
        for answer in self.call.broker.shard.messenger.ask_all(&ask).await {
            if let Some(refusal) = answer.map_err(|_| ErrorCode::NotLeaderOrFollower)? {
                return Err(*refusal);
            }
        }
        Ok(())
    }
}

/// The state of a link. Its service keeps that in a JSON value among the options.
fn state_of(options: &[(String, String)]) -> Option<Value> {
    let (_, text) = options.iter().find(|(name, _)| name == "link")?;
    serde_json::from_str(text).ok()
}

/// The audit event of a command about mirrors. It has a link's source and job, and no secret.
pub(super) fn audit_event(image: &Image, command: &DerivedCommand) -> Option<Value> {
    let source = |of: &MirrorSource| json!({"link": of.link, "source_cluster": of.cluster});
    let of_topic = |action: &str, name: &str, details: Value| {
        let fields = json!({"action": action, "details": details});
        with_resource(fields, ResourceName::Topic(name))
    };
    Some(match command {
        DerivedCommand::AlterMirrorLink(it) => {
            let options = it.options.iter().flatten();
            let names: Vec<&String> = options.map(|(name, _)| name).collect();
            let action = match it.options {
                Some(_) => "alter_link",
                None => "delete_link",
            };
            let state = it.options.as_deref().and_then(state_of).unwrap_or_default();
            let source = state["settings"]["source"].as_str().map(short);
            let mut details =
                json!({"options": names, "source": source, "sets_secret": it.secret.is_some()});
            for (name, value) in [("job", &state["job"]["kind"]), ("ending", &state["ending"])] {
                if let Some(value) = value.as_str() {
                    details[name] = short(value).into();
                }
            }
            json!({"action": action, "resource_type": "link", "resource": it.name, "details": details})
        }
        DerivedCommand::CreateMirror(it) => of_topic("create_mirror", &it.name, source(&it.source)),
        DerivedCommand::AlterMirror(it) => {
            let (action, details) = match &it.transition {
                MirrorTransition::Resume => ("resume_mirror", json!({})),
                MirrorTransition::Pause => ("pause_mirror", json!({})),
                MirrorTransition::Stop(reason) => ("stop_mirror", json!({"reason": reason})),
                MirrorTransition::Switch(_) => ("switch_mirror", json!({})),
                MirrorTransition::Freeze(reason) => ("freeze_topic", json!({"reason": reason})),
                MirrorTransition::Unfreeze => ("unfreeze_topic", json!({})),
                MirrorTransition::Cut(to, offsets) => {
                    let mut details = source(to);
                    details["offsets"] = offsets.iter().take(CUT_OFFSETS_MAX).copied().collect();
                    ("cut_topic", details)
                }
            };
            let name = image.topic_by_id(it.id).map(|one| one.name.to_string());
            of_topic(action, &name.unwrap_or_else(|| it.id.to_string()), details)
        }
        DerivedCommand::PrepareRewind(it) => {
            let action = if it.is_floor {
                "raise_rewind_floor"
            } else {
                "plan_rewind"
            };
            let offsets: Vec<_> = it.offsets.iter().take(CUT_OFFSETS_MAX).collect();
            let name = image.topic_by_id(it.id).map(|one| one.name.to_string());
            let name = name.unwrap_or_else(|| it.id.to_string());
            of_topic(action, &name, json!({"offsets": offsets}))
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use streambus_metadata::commands::AlterMirrorLink;
    use streambus_metadata::tables::users::SecretBytes;

    use super::*;

    #[test]
    fn the_event_of_a_link_has_its_source_and_no_secret() {
        let command = AlterMirrorLink {
            name: "dr".to_owned(),
            expected_revision: None,
            options: Some(vec![(
                "link".to_owned(),
                r#"{"settings":{"source":"east:9092"},"job":{"kind":"promote"}}"#.to_owned(),
            )]),
            secret: Some(SecretBytes(b"password".to_vec())),
        };
        let details = json!({"options": ["link"], "source": "east:9092", "sets_secret": true, "job": "promote"});
        let expected = json!({"action": "alter_link", "resource_type": "link", "resource": "dr", "details": details});
        assert_eq!(
            audit_event(&Image::default(), &command.into()),
            Some(expected)
        );
    }
}
