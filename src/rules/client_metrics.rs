//! Which metrics a client is asked for, and which of its pushes are accepted (KIP-714).
//!
//! The id of a client's subscription follows from the subscriptions that match it. So no core keeps
//! a list of clients, and any core accepts a push after the client has connected again.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::time::Duration;

use rustc_hash::FxBuildHasher;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;

use crate::groups::Pattern;

/// What a pattern can be about, in the order of [`ClientLabels::values`].
const LABELS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];
/// The prefix of all metrics.
const ALL_METRICS: &str = "*";
/// The most states of a pattern. It then matches the longest label within a millisecond.
const PATTERN_STATES_MAX: usize = 1_024;
/// librdkafka counts the interval in 32 bits of microseconds, which overflow near half an hour.
const INTERVAL_MAX: Duration = Duration::from_mins(5);
/// A client without a subscription asks again after this time.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(30);
/// Older versions of librdkafka abort, or send a malformed push, if they have none of the metrics.
const SOUND_LIBRDKAFKA: [u32; 3] = [2, 10, 1];

/// Why an item of `match` is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Illegal client matching pattern: {}; {why}", item.escape_default())]
pub struct BadSelector {
    item: String,
    why: String,
}

/// One item of `match`: a label of the client, and a pattern for its whole value.
#[derive(Debug, Clone)]
pub struct ClientSelector {
    label: usize,
    pattern: Pattern,
}

impl ClientSelector {
    /// Parses `LABEL=PATTERN`. This takes up to 0.2 ms.
    ///
    /// # Errors
    /// The sentence for the operator.
    pub fn parse(item: &str) -> Result<ClientSelector, BadSelector> {
        let bad = |why: String| BadSelector {
            item: item.chars().take(100).collect(),
            why,
        };
        let parts = item.split_once('=').and_then(|(label, pattern)| {
            let label = LABELS.iter().position(|it| *it == label.trim())?;
            Some((label, pattern.trim()))
        });
        let form = || format!("write LABEL=PATTERN, with one of {}", LABELS.join(", "));
        let (label, pattern) = parts.ok_or_else(|| bad(form()))?;
        let pattern = Pattern::parse(pattern).map_err(|why| bad(why.to_string()))?;
        if pattern.cost("a") > PATTERN_STATES_MAX {
            return Err(bad("it is too long, or repeats too much".to_owned()));
        }
        Ok(ClientSelector { label, pattern })
    }
}

/// A subscription with compiled patterns.
#[derive(Debug)]
pub struct CompiledSubscription {
    prefixes: Vec<String>,
    interval: Duration,
    selectors: Vec<ClientSelector>,
    /// Changes with what the subscription asks of a client.
    digest: u64,
}

impl CompiledSubscription {
    /// A subscription for the clients that match all selectors.
    pub fn new(prefixes: &[&str], interval: Duration, selectors: Vec<ClientSelector>) -> Self {
        CompiledSubscription {
            prefixes: prefixes.iter().map(|it| (*it).to_owned()).collect(),
            interval,
            selectors,
            digest: FxBuildHasher.hash_one((prefixes, interval)),
        }
    }

    /// Whether it asks this client for metrics.
    pub fn selects(&self, client: &ClientLabels) -> bool {
        let matches = |it: &ClientSelector| it.pattern.matches(&client.values[it.label]);
        !client.is_fragile() && !self.prefixes.is_empty() && self.selectors.iter().all(matches)
    }
}

/// What patterns can know of a client.
#[derive(Debug, Clone)]
pub struct ClientLabels {
    /// Its instance id, `client.id`, library, the library's version, address and port.
    pub values: [String; 6],
    /// Whether its library is librdkafka or wraps it.
    pub is_librdkafka: bool,
}

impl ClientLabels {
    /// Whether a subscription might end the client. Wrappers name the version of librdkafka last,
    /// as in `2.5.0-rdkafka-2.5.0`, or share it.
    fn is_fragile(&self) -> bool {
        let version = self.values[3].rsplit("rdkafka-").next().unwrap_or_default();
        let numbers = version.trim_start_matches('v').split(['.', '-']);
        self.is_librdkafka
            && numbers
                .map_while(|it| it.parse::<u32>().ok())
                .lt(SOUND_LIBRDKAFKA)
    }
}

/// What all subscriptions together ask of one client.
#[derive(Debug)]
pub struct MetricsOrder<'a>(pub Vec<&'a CompiledSubscription>);

impl<'a> MetricsOrder<'a> {
    /// The subscription id for the client with this instance id.
    pub fn id(&self, instance_id: TopicId) -> i32 {
        let digests: Vec<u64> = self.0.iter().map(|it| it.digest).collect();
        let [.., a, b, c, d] = FxBuildHasher
            .hash_one((instance_id.0, digests))
            .to_be_bytes();
        i32::from_be_bytes([a, b, c, d])
    }

    /// The time between two pushes, or until the client asks again.
    pub fn interval(&self) -> Duration {
        let shortest = self.0.iter().map(|it| it.interval).min();
        shortest.unwrap_or(ASK_AGAIN_AFTER).min(INTERVAL_MAX)
    }

    /// The prefixes of the metrics. Without any, the client pushes nothing.
    pub fn prefixes(&self) -> BTreeSet<&'a str> {
        let all = self.0.iter().flat_map(|it| &it.prefixes);
        let all: BTreeSet<&str> = all.map(String::as_str).inserted();
        if all.contains(ALL_METRICS) {
            return [ALL_METRICS].into_iter().inserted();
        }
        all
    }
}

/// The pushes of one connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct PushPace {
    accepted_at: Option<Duration>,
    has_ended: bool,
}

impl PushPace {
    /// Decides whether a push may come now. Clients begin at a random time of half the interval or
    /// more, so a quarter is enough. The last push may come at any time.
    ///
    /// # Errors
    /// Kafka's code.
    pub fn admit(
        &mut self,
        interval: Duration,
        is_last: bool,
        now: Duration,
    ) -> Result<(), ErrorCode> {
        if self.has_ended {
            return Err(ErrorCode::InvalidRequest);
        }
        if !is_last && self.accepted_at.is_some_and(|at| now < at + interval / 4) {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        (self.accepted_at, self.has_ended) = (Some(now), is_last);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(client_id: &str, version: &str, is_librdkafka: bool) -> ClientLabels {
        ClientLabels {
            values: ["i", client_id, "lib", version, "10.0.0.1", "4000"].map(String::from),
            is_librdkafka,
        }
    }

    fn subscription(prefixes: &[&str], seconds: u64, items: &[&str]) -> CompiledSubscription {
        let selectors = items.iter().map(|it| ClientSelector::parse(it).unwrap());
        CompiledSubscription::new(prefixes, Duration::from_secs(seconds), selectors.collect())
    }

    #[test]
    fn matches_give_the_union_of_prefixes_and_the_shortest_interval() {
        let all = [
            subscription(&["a", "b"], 3_600, &["client_id=shop.*"]),
            subscription(
                &["b", "c"],
                5,
                &["client_id=.*-1", "client_source_port=4..."],
            ),
            subscription(&["*"], 9, &["client_id = big"]),
            subscription(&["d"], 7, &["client_id=big"]),
            subscription(&[], 1, &[]),
        ];
        let mut ids = BTreeSet::new();
        for (client_id, prefixes, seconds) in [
            ("shop", "a b", 300),
            ("shop-1", "a b c", 5),
            ("big", "*", 7),
            ("a-shop", "", 30),
        ] {
            let client = client(client_id, "1", false);
            let order = MetricsOrder(all.iter().filter(|it| it.selects(&client)).collect());
            assert_eq!(Vec::from_iter(order.prefixes()).join(" "), prefixes);
            assert_eq!(order.interval().as_secs(), seconds);
            assert!(
                ids.insert(order.id(TopicId([1; 16]))) && ids.insert(order.id(TopicId([2; 16])))
            );
        }
    }

    #[test]
    fn old_versions_of_librdkafka_are_asked_for_nothing() {
        let all = subscription(&["*"], 1, &[]);
        for (version, is_asked) in [
            ("2.5.0", false),
            ("2.10.0", false),
            ("2.10.1", true),
            ("2.16.0-RC1", true),
            ("2.16.0-rdkafka-2.5.0", false),
            ("v2.4.0-rdkafka-ruby-v0.17-librdkafka-v2.12.1", true),
            ("unknown", false),
        ] {
            assert_eq!(
                all.selects(&client("c", version, true)),
                is_asked,
                "{version}"
            );
            assert!(all.selects(&client("c", version, false)));
        }
    }

    #[test]
    fn bad_selectors_are_refused_with_the_reason() {
        for (item, reason) in [
            ("client_id", "write LABEL=PATTERN"),
            ("user=a", "client_source_port"),
            ("client_id=(a", "unclosed group"),
            ("client_id=.{900}", "repeats too much"),
        ] {
            let error = ClientSelector::parse(item).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn pushes_keep_their_pace_and_the_last_comes_once() {
        let mut pace = PushPace::default();
        for (now_ms, is_last, expected) in [
            (0, false, Ok(())),
            (249, false, Err(ErrorCode::ThrottlingQuotaExceeded)),
            (250, false, Ok(())),
            (251, true, Ok(())),
            (9_000, true, Err(ErrorCode::InvalidRequest)),
            (9_000, false, Err(ErrorCode::InvalidRequest)),
        ] {
            let now = Duration::from_millis(now_ms);
            assert_eq!(pace.admit(Duration::from_secs(1), is_last, now), expected);
        }
    }
}
