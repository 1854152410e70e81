//! The topic setting `write.caching`.
//!
//! It has no default in the file or for the cluster: only a topic's own setting may weaken its
//! durability. Kafka does not have it, so a topic lists it only if it sets it.

use streambus_proto::recovery::InternalTopic;
use streambus_proto::tenant;

use crate::layers::ConfigMap;
use crate::value::{Bound, Kind};
use crate::{Effect, Preset, Scope, Setting};

/// The name of the setting.
pub const WRITE_CACHING: &str = "write.caching";
/// A read-only setting of a topic: how many of its replicas sync, because their lanes have no crash
/// buffer. Only a request that names it gets it, and only if there are such replicas.
pub const UNBUFFERED_REPLICAS: &str = "streambus.unbuffered.replicas";
/// The same for the reason of the first such replica.
pub const UNBUFFERED_REASON: &str = "streambus.unbuffered.reason";

const LOCAL: &str = "local";

pub(crate) const SETTINGS: &[Setting] = &[Setting {
    file: None,
    kind: Kind::String,
    bound: Bound::BooleanOr(LOCAL),
    preset: Preset::Text("false"),
    scope: Scope::Topic(WRITE_CACHING, &[]),
    effect: Effect::Tested("one_power_failure_loses_no_cached_record"),
    description: "Whether records are acknowledged before their sync. With true, once all in-sync replicas have them in memory; if these all crash at once, the last records may be lost. With local, once they would survive a crash of the process, also with one replica; a power failure of all replicas may lose the last records. That needs cluster version 6.",
}];

/// What makes a record safe enough before its sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CachingMode {
    /// `true`: the memory of at least two replicas.
    Replicas,
    /// `local`: each replica's crash buffer, which survives its process.
    Local,
}

impl CachingMode {
    /// The mode for a value of the setting. `None` if the topic syncs.
    pub fn of(value: &str) -> Option<CachingMode> {
        if value.trim().eq_ignore_ascii_case(LOCAL) {
            return Some(CachingMode::Local);
        }
        is_on(value).then_some(CachingMode::Replicas)
    }

    /// The value of the setting.
    pub fn value(self) -> &'static str {
        match self {
            CachingMode::Replicas => "true",
            CachingMode::Local => LOCAL,
        }
    }

    /// Why a topic syncs before it acknowledges, although it asks for this mode.
    pub fn obstacle(
        self,
        topic: &str,
        replicas: usize,
        in_sync_min: usize,
    ) -> Option<&'static str> {
        let name = tenant::split(topic).map_or(topic, |(_, own)| own);
        if InternalTopic::ALL.iter().any(|one| one.name() == name) {
            Some("the topic is internal")
        } else if self == CachingMode::Local {
            None
        } else if replicas < 2 {
            Some("the topic has one replica")
        } else if in_sync_min < 2 {
            Some("min.insync.replicas is below 2")
        } else {
            None
        }
    }
}

/// Whether a value turns a boolean setting on.
pub fn is_on(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// The mode that a topic with these settings of its own asks for.
pub fn mode(own: &ConfigMap) -> Option<CachingMode> {
    CachingMode::of(own.get(WRITE_CACHING)?)
}

#[cfg(test)]
mod tests {
    use super::CachingMode::{Local, Replicas};
    use super::*;
    use crate::layers::{Layers, map};

    #[test]
    fn only_topics_of_users_cache_and_only_local_needs_no_second_replica() {
        // Each row: the topic, its replicas and `min.insync.replicas`, and the modes that work.
        for (topic, replicas, least, expected) in [
            ("ticks", 2, 2, [true, true]),
            ("ticks", 1, 2, [false, true]),
            ("ticks", 3, 1, [false, true]),
            ("__consumer_offsets", 3, 2, [false, false]),
            ("__transaction_state", 3, 2, [false, false]),
            ("_schemas", 3, 2, [false, false]),
        ] {
            let works = |mode: CachingMode| mode.obstacle(topic, replicas, least).is_none();
            assert_eq!([Replicas, Local].map(works), expected, "{topic}");
        }
    }

    #[test]
    fn caching_takes_its_values_in_any_case() {
        for (value, expected) in [
            ("True", Some(Replicas)),
            ("LOCAL", Some(Local)),
            ("FALSE", None),
        ] {
            assert!(SETTINGS[0].accepts(value), "{value}");
            assert_eq!(CachingMode::of(value), expected);
            let own = map(&[(WRITE_CACHING, value)]);
            let (shown, _) = Layers::of_file(&map(&[])).effective(&SETTINGS[0], Some(&own));
            assert_eq!(shown, expected.map_or("false", CachingMode::value));
        }
        assert!(!SETTINGS[0].accepts("locally"));
    }
}
