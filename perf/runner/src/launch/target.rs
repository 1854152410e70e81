//! How a command line names a broker.

use std::path::PathBuf;

use argh::FromArgValue;

const POLL: &str = "node.poll";

/// A broker that runs, or one to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    /// Its bootstrap addresses.
    Running(String),
    Start(Recipe),
    Discard,
}

/// `KIND[=PATH][,SETTING=VALUE]...`
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Recipe {
    /// As it was typed.
    pub(crate) name: String,
    pub(crate) product: Product,
    /// A binary of StreamBus, or the folder of Kafka's jars.
    pub(crate) path: Option<PathBuf>,
    pub(crate) settings: Vec<String>,
    /// The tenants that get a listener each.
    pub(crate) tenants: &'static [&'static str],
    /// Whether the nodes reach each other through relays.
    pub(crate) has_relays: bool,
}

impl Recipe {
    fn value_of(&self, name: &str) -> Option<&str> {
        let mut settings = self.settings.iter().rev();
        settings.find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
    }

    /// Whether its nodes never sleep.
    pub(crate) fn polls(&self) -> bool {
        self.value_of(POLL) == Some("true")
    }

    /// Lets StreamBus poll. A single node gets the first half of `cpus`, because clients that poll
    /// need the others. The user's own settings stay.
    pub(crate) fn let_poll(&mut self, nodes: usize, cpus: &[usize]) {
        if self.product != Product::StreamBus {
            return;
        }
        if self.value_of(POLL).is_none() {
            self.settings.push(format!("{POLL}=true"));
        }
        let placing = ["node.cores", "node.cpus", "node.pin", "node.control_cpu"];
        let is_placed = placing.iter().any(|name| self.value_of(name).is_some());
        let half: Vec<_> = cpus[..cpus.len() / 2]
            .iter()
            .map(usize::to_string)
            .collect();
        if nodes == 1 && !is_placed && !half.is_empty() {
            self.settings.push(format!("node.cpus={}", half.join(",")));
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Product {
    StreamBus,
    Kafka,
}

impl FromArgValue for Target {
    fn from_arg_value(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',');
        let first = parts.next().unwrap_or_default();
        let (kind, path) = first
            .split_once('=')
            .map_or((first, None), |(a, b)| (a, Some(b)));
        let (product, mut settings) = match kind {
            "streambus" => (Product::StreamBus, Vec::new()),
            "kafka" => (Product::Kafka, Vec::new()),
            "kafka-synced" => (
                Product::Kafka,
                vec!["log.flush.interval.messages=1".to_owned()],
            ),
            _ if text == "discard" => return Ok(Target::Discard),
            _ if text.split(',').all(is_address) => return Ok(Target::Running(text.to_owned())),
            _ => {
                let expected = "expected HOST:PORT, streambus, kafka, kafka-synced or discard";
                return Err(expected.to_owned());
            }
        };
        for part in parts {
            match (part.contains('='), settings.last_mut()) {
                (true, _) => settings.push(part.to_owned()),
                // A value that is a list has commas of its own.
                (false, Some(last)) => *last = format!("{last},{part}"),
                (false, None) => return Err(format!("expected SETTING=VALUE in place of {part}")),
            }
        }
        Ok(Target::Start(Recipe {
            name: text.to_owned(),
            product,
            path: path.map(PathBuf::from),
            settings,
            tenants: &[],
            has_relays: false,
        }))
    }
}

pub(crate) fn is_address(text: &str) -> bool {
    let parts = text.trim().rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_polls_leaves_half_of_the_cpus_and_keeps_its_settings() {
        for (text, nodes, expected) in [
            ("streambus", 1, "node.poll=true node.cpus=2,3"),
            ("streambus", 3, "node.poll=true"),
            ("streambus,node.cores=1", 1, "node.cores=1 node.poll=true"),
            (
                "streambus,node.poll=false",
                1,
                "node.poll=false node.cpus=2,3",
            ),
            ("kafka", 1, ""),
        ] {
            let Ok(Target::Start(mut recipe)) = Target::from_arg_value(text) else {
                panic!("{text}");
            };
            recipe.let_poll(nodes, &[2, 3, 6, 7]);
            assert_eq!(recipe.settings.join(" "), expected);
            assert_eq!(recipe.polls(), expected.contains("poll=true"));
        }
    }

    #[test]
    fn a_target_is_an_address_or_a_recipe() {
        for text in ["kafka:9092", "a:1,b:2", "[::1]:9092"] {
            assert_eq!(
                Target::from_arg_value(text),
                Ok(Target::Running(text.into()))
            );
        }
        let text = "streambus=old/streambus,node.cores=1,list=a,b";
        let recipe = Recipe {
            name: text.to_owned(),
            product: Product::StreamBus,
            path: Some("old/streambus".into()),
            settings: vec!["node.cores=1".to_owned(), "list=a,b".to_owned()],
            tenants: &[],
            has_relays: false,
        };
        assert_eq!(Target::from_arg_value(text), Ok(Target::Start(recipe)));
        for text in [
            "",
            "localhost",
            "a:1,b",
            "a:99999",
            "kafka,fast",
            "discard,a=b",
        ] {
            assert!(Target::from_arg_value(text).is_err(), "{text}");
        }
    }
}
