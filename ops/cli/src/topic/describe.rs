//! Lists and describes topics.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::{Client, ConfigEntry, ConfigOwner, ConfigResource};
use streambus_client::gathered::{Gap, Gathered};
use streambus_client::partition::TopicPartition;
use streambus_client::router::{Partition, Topic};
use streambus_operations::int64::Int64;
use streambus_operations::results::{self, Missing, PartitionView, TopicSummary};
use streambus_operations::topics::Shortfall;
use streambus_operations::unbuffered::caching_note;
use streambus_operations::{partitions, topics, views};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_settings::caching;
use streambus_settings::tiering;
use streambus_settings::topics::{IN_SYNC_MIN, RETENTION_MS};
use streambus_settings::views::is_setting as is_view_setting;
use streambus_settings::{Setting, table};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, count, print, table};

use super::hold;
use crate::connect::{connect, connect_briefly};
use crate::{CliError, json, shortfall};

/// The protocol's number for a setting that has its default.
const SOURCE_DEFAULT: i8 = 5;
/// The same for one that is set for all brokers.
const SOURCE_CLUSTER: i8 = 3;
/// Follows the size of a tiered topic.
const LOCAL_ONLY: &str = " on local disks; `streambus tier status` shows both tiers";

/// Show all topics.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
pub(super) struct ListTopics {
    /// show the broker's own topics too
    #[argh(switch, short = 'i')]
    internal: bool,
    /// for operators: show the topics of all tenants too, as ID/NAME
    #[argh(switch)]
    all_tenants: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl ListTopics {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let connect = if self.all_tenants {
            crate::connect::connect_to_all
        } else {
            connect
        };
        let mut topics = connect(&self.bootstrap)?.list_topics()?;
        topics.retain(|topic| self.internal || !topic.is_internal);
        print(&listed(&topics, self.format))
            .map(drop)
            .map_err(CliError::Output)
    }
}

fn replicas(topic: &Topic) -> usize {
    topic.replication_factor().unwrap_or(0)
}

fn listed(topics: &[Topic], format: Format) -> String {
    match format {
        Format::Text => {
            let has_views = topics.iter().any(Topic::is_view);
            let mut heads = vec!["TOPIC", "PARTITIONS", "REPLICAS"];
            heads.extend(has_views.then_some("VIEW OF"));
            let rows = topics.iter().map(|topic| {
                let mut row = vec![
                    topic.name.to_string(),
                    topic.partitions.len().to_string(),
                    replicas(topic).to_string(),
                ];
                let base = topic.view_of.as_deref().unwrap_or("-");
                row.extend(has_views.then(|| base.to_owned()));
                row
            });
            table(&heads, &rows.collect::<Vec<_>>())
        }
        Format::Json => json::array(topics.iter().map(TopicSummary::of)),
    }
}

/// Show partitions, offsets, sizes, and the settings that are not the default.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "describe")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct DescribeTopics {
    /// the topics' names
    #[argh(positional)]
    names: Vec<String>,
    /// show all parts of the text (default)
    #[argh(switch, short = 'a')]
    print_all: bool,
    /// show the line with the id and the size
    #[argh(switch, short = 's')]
    print_summary: bool,
    /// show the partitions
    #[argh(switch, short = 'p')]
    print_partitions: bool,
    /// show the settings that are not the default
    #[argh(switch, short = 'c')]
    print_configs: bool,
    /// text or json (one object a line)
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// A part of a topic's description for people.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Section {
    Summary,
    Partitions,
    Settings,
}

const SECTIONS: [Section; 3] = [Section::Summary, Section::Partitions, Section::Settings];

/// A partition with its first offset, the offset after its last record, and its size on the leader.
struct PartitionDetails {
    partition: Partition,
    earliest: Option<i64>,
    latest: Option<i64>,
    size_bytes: Option<u64>,
}

impl DescribeTopics {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.names.is_empty() {
            return Err(CliError::Refused("name the topics to describe".to_owned()));
        }
        if self.format == Format::Json && self.sections() != SECTIONS {
            let why = "-s, -p and -c choose parts of the text; JSON always has all";
            return Err(CliError::Refused(why.to_owned()));
        }
        let mut client = connect(&self.bootstrap)?;
        for (place, name) in self.names.iter().enumerate() {
            let text = describe(
                &mut client,
                &self.bootstrap,
                name,
                self.format,
                &self.sections(),
            )?;
            let gap = if place > 0 && self.format == Format::Text {
                "\n"
            } else {
                ""
            };
            if !print(&format!("{gap}{text}")).map_err(CliError::Output)? {
                break;
            }
        }
        Ok(())
    }

    fn sections(&self) -> Vec<Section> {
        let asked = [
            self.print_summary,
            self.print_partitions,
            self.print_configs,
        ];
        let shows_all = self.print_all || !asked.contains(&true);
        let sections = SECTIONS.into_iter().zip(asked);
        let shown = sections.filter(|(_, is_asked)| *is_asked || shows_all);
        shown.map(|(section, _)| section).collect()
    }
}

fn describe(
    client: &mut Client,
    bootstrap: &str,
    name: &str,
    format: Format,
    sections: &[Section],
) -> Result<String, CliError> {
    let topic = topics::find(client, name)?;
    let shown_configs = visible_configs(client, &topic)?;
    if shown_configs.is_none() {
        if sections == [Section::Settings] {
            return Err(CliError::Refused(hidden_settings(name)));
        }
        if sections.contains(&Section::Settings) {
            eprintln!("{}", hidden_settings(name));
        }
    }
    let configs = shown_configs.clone().unwrap_or_default();
    let (described, gaps) = details(&mut connect_briefly(bootstrap)?, &topic)?.partial();
    // A partition without a leader shows that itself.
    let is_led = |one: &TopicPartition| topic.partitions[&one.index].leader.is_some();
    for gap in gaps.iter().filter(|gap| gap.partitions().any(is_led)) {
        eprintln!("some offsets or sizes are unknown: {gap}");
    }
    let shortfalls = Shortfall::among(client, std::slice::from_ref(&topic))?;
    let remarks = Remarks::of(client, &topic, &configs)?;
    Ok(match format {
        Format::Text => {
            let views = Some(remarks.views.join(", ")).filter(|all| !all.is_empty());
            let notes = [
                views.map(|all| format!("views: {all}")),
                remarks.view_note,
                remarks.write_caching_note,
                hold::note(name, &configs),
            ];
            let notes: String = notes.into_iter().flatten().map(|it| it + "\n").collect();
            to_text(&topic, &described, &configs, sections)
                + &shortfall::to_text(&shortfalls)
                + &notes
        }
        Format::Json => {
            let defaults = match shown_configs {
                Some(_) => client.inherited_configs(name)?,
                None => BTreeMap::new(),
            };
            to_json(
                &topic,
                &described,
                shown_configs.as_deref(),
                &defaults,
                &shortfalls,
                &gaps,
                remarks,
            )
        }
    })
}

/// What a description says besides partitions and settings.
#[derive(Default, Serialize)]
struct Remarks {
    /// The topic's views that the user may describe.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    views: Vec<String>,
    /// Why a view serves nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    view_note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_caching_note: Option<String>,
}

impl Remarks {
    fn of(
        client: &mut Client,
        topic: &Topic,
        configs: &[ConfigEntry],
    ) -> Result<Remarks, CliError> {
        if topic.is_view() {
            return Ok(Remarks {
                view_note: views::closed_note(client, topic),
                ..Remarks::default()
            });
        }
        let views = views::of(client, &[&topic.name])?;
        Ok(Remarks {
            views: views.iter().map(|view| view.name.to_string()).collect(),
            view_note: None,
            write_caching_note: caching_note(client, topic, configs)?,
        })
    }
}

/// The settings of a topic, and of a view only its own. `None` if the user may not see them.
fn visible_configs(
    client: &mut Client,
    topic: &Topic,
) -> Result<Option<Vec<ConfigEntry>>, CliError> {
    let resource = ConfigResource::Topic(topic.name.to_string());
    let mut configs = match client.describe_configs(&resource, false) {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => return Ok(None),
        described => described?,
    };
    configs.iter_mut().for_each(mark_default);
    if topic.is_view() {
        configs.retain(|config| is_view_setting(&config.name));
        // The broker calls the owner a default, so that tools which manage settings leave it alone.
        for config in &mut configs {
            config.source = ConfigOwner::Topic.source();
        }
    }
    Ok(Some(configs))
}

fn hidden_settings(topic: &str) -> String {
    format!(
        "the settings are not shown: the user lacks the right describe-configs on topic {topic}"
    )
}

fn details(
    client: &mut Client,
    topic: &Topic,
) -> Result<Gathered<Vec<PartitionDetails>>, CliError> {
    client.metadata(Some(&[&topic.name]))?;
    let names = partitions::all(topic);
    let (ranges, mut gaps) = partitions::ranges(client, &names).partial();
    let answering: Vec<_> = ranges.keys().cloned().collect();
    let (sizes, mut more) = partitions::sizes(client, &answering).partial();
    let is_denied = |gap: &mut Gap| gap.cause.code() == Some(ErrorCode::ClusterAuthorizationFailed);
    if more.extract_if(.., is_denied).count() > 0 {
        eprintln!("the sizes are not shown: the user lacks the right describe on the cluster");
    }
    gaps.extend(more);
    let details = topic
        .partitions
        .values()
        .zip(&names)
        .map(|(partition, name)| PartitionDetails {
            earliest: ranges.get(name).map(|range| range.start.0),
            latest: ranges.get(name).map(|range| range.end.0),
            size_bytes: sizes.get(name).and_then(|size| u64::try_from(*size).ok()),
            partition: partition.clone(),
        });
    Ok(Gathered::new(details.collect(), gaps))
}

/// Brokers say that `min.insync.replicas` is set for all of them, even if nobody has set it.
fn mark_default(config: &mut ConfigEntry) {
    let is_one = config.name == IN_SYNC_MIN && config.value.as_deref() == Some("1");
    if is_one && config.source == SOURCE_CLUSTER {
        config.source = SOURCE_DEFAULT;
    }
}

/// Whether a setting may have a default for this topic alone, and has another value than usual.
fn is_safe_default(config: &ConfigEntry) -> bool {
    let usual = table::topic(&config.name).and_then(Setting::default_text);
    [IN_SYNC_MIN, RETENTION_MS].contains(&&*config.name)
        && usual.as_deref() != config.value.as_deref()
}

/// The source of a setting, by the protocol's number.
fn origin(source: i8) -> &'static str {
    match source {
        1 => "this topic",
        2 => "this broker",
        SOURCE_CLUSTER => "all brokers",
        4 => "the broker's own settings",
        SOURCE_DEFAULT => "default",
        _ => "elsewhere",
    }
}

fn to_row(details: &PartitionDetails) -> Vec<String> {
    let PartitionDetails {
        partition,
        earliest,
        latest,
        size_bytes,
    } = details;
    let shown = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |it| it.to_string());
    let ids = |ids: &[BrokerId]| {
        ids.iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(",")
    };
    vec![
        partition.index.to_string(),
        partition
            .leader
            .map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        ids(&partition.replicas),
        ids(&partition.in_sync),
        shown(*earliest),
        shown(*latest),
        size_bytes.map_or_else(|| "-".to_owned(), bytes),
    ]
}

/// `None` if the size of a partition is unknown.
fn total_bytes(partitions: &[PartitionDetails]) -> Option<u64> {
    partitions.iter().map(|details| details.size_bytes).sum()
}

fn to_text(
    topic: &Topic,
    partitions: &[PartitionDetails],
    configs: &[ConfigEntry],
    sections: &[Section],
) -> String {
    let is_tiered = configs
        .iter()
        .any(|one| one.name == tiering::ENABLE && one.value.as_deref().is_some_and(caching::is_on));
    let (size, of_tier) = if is_tiered {
        ("LOCAL SIZE", LOCAL_ONLY)
    } else {
        ("SIZE", "")
    };
    let heads = [
        "PARTITION",
        "LEADER",
        "REPLICAS",
        "IN SYNC",
        "EARLIEST",
        "LATEST",
        size,
    ];
    let storage = match &topic.view_of {
        Some(base) => format!("a view of {base}"),
        None => total_bytes(partitions).map_or_else(|| "size unknown".to_owned(), bytes),
    };
    let summary = format!(
        "topic {}  id {}  {}  {storage}{of_tier}\n",
        topic.name,
        topic.id,
        count(partitions.len() as u64, "partition"),
    );
    let rows: Vec<_> = partitions.iter().map(to_row).collect();
    let set: Vec<_> = configs
        .iter()
        .filter(|config| config.source != SOURCE_DEFAULT || is_safe_default(config))
        .map(|config| {
            vec![
                config.name.clone(),
                config.value.clone().unwrap_or_default(),
                origin(config.source).to_owned(),
            ]
        })
        .collect();
    let text = |section: &Section| match section {
        Section::Summary => summary.clone(),
        Section::Partitions => table(&heads, &rows),
        Section::Settings if set.is_empty() && sections.len() > 1 => String::new(),
        Section::Settings => table(&["SETTING", "VALUE", "SET BY"], &set),
    };
    sections.iter().map(text).collect()
}

/// Joins what the REST API has in three routes: the topic, its partitions and its settings.
#[derive(Serialize)]
struct DescribedTopic<'a> {
    #[serde(flatten)]
    summary: TopicSummary,
    /// Replaces the summary's count, because [`json::line`] keeps the later of two equal keys.
    partitions: Vec<PartitionView>,
    /// Null without the right to describe them.
    settings: Option<Vec<results::Setting>>,
    #[serde(flatten)]
    remarks: Remarks,
    #[serde(skip_serializing_if = "Option::is_none")]
    restore_hold_note: Option<String>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    waiting_for_nodes: &'a [Shortfall],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<Missing>,
}

/// `defaults` has the values that the topic would have without its own settings.
fn to_json(
    topic: &Topic,
    partitions: &[PartitionDetails],
    configs: Option<&[ConfigEntry]>,
    defaults: &BTreeMap<String, String>,
    shortfalls: &[Shortfall],
    gaps: &[Gap],
    remarks: Remarks,
) -> String {
    let mut summary = TopicSummary::of(topic);
    summary.size_bytes = total_bytes(partitions).map(u64::cast_signed);
    let partitions = partitions.iter().map(|details| {
        let mut view = PartitionView::of(&details.partition, &[]);
        view.start_offset = details.earliest.map(Int64);
        view.end_offset = details.latest.map(Int64);
        view.size_bytes = details.size_bytes.map(u64::cast_signed);
        view
    });
    let setting = |config: &ConfigEntry| {
        let mut setting = results::Setting::of(config.clone());
        setting.default = defaults.get(&config.name).cloned();
        setting
    };
    let mut missing: Vec<Missing> = gaps.iter().map(Missing::of).collect();
    if configs.is_none() {
        missing.push(Missing::of_settings(&hidden_settings(&topic.name)));
    }
    json::line(&DescribedTopic {
        summary,
        partitions: partitions.collect(),
        settings: configs.map(|configs| configs.iter().map(setting).collect()),
        remarks,
        restore_hold_note: hold::note(&topic.name, configs.unwrap_or_default()),
        waiting_for_nodes: shortfalls,
        missing,
    })
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::{LeaderEpoch, TopicId};

    use super::*;

    fn topic() -> Topic {
        let partition = Partition {
            index: 0,
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(4),
            replicas: vec![BrokerId(1), BrokerId(2)],
            in_sync: vec![BrokerId(1)],
        };
        Topic {
            name: "orders".into(),
            id: TopicId([0; 16]),
            is_internal: false,
            view_of: None,
            partitions: BTreeMap::from([(0, partition)]),
        }
    }

    fn described() -> Vec<PartitionDetails> {
        let partition = topic().partitions.remove(&0).unwrap();
        vec![PartitionDetails {
            partition,
            earliest: Some(3),
            latest: None,
            size_bytes: Some(1_536),
        }]
    }

    fn config(name: &str, source: i8) -> ConfigEntry {
        ConfigEntry {
            name: name.to_owned(),
            value: Some("1".to_owned()),
            source,
            read_only: false,
            is_sensitive: false,
            documentation: None,
        }
    }

    #[test]
    fn topics_are_listed() {
        // Proves: both forms hold name, partitions and replicas (golden).
        assert_eq!(
            listed(&[topic()], Format::Text),
            "TOPIC   PARTITIONS  REPLICAS\norders  1           2\n"
        );
        assert_eq!(
            listed(&[topic()], Format::Json),
            "[{\"bytes_in\":null,\"bytes_out\":null,\"id\":\"AAAAAAAAAAAAAAAAAAAAAA\",\
             \"internal\":false,\"lag\":null,\"leaderless\":0,\"name\":\"orders\",\
             \"partitions\":1,\"protected\":null,\"records_in\":null,\"replication_factor\":2,\
             \"size_bytes\":null,\"under_replicated\":1}]\n"
        );
    }

    #[test]
    fn a_topic_is_described_for_people() {
        // Proves: an unknown offset is a dash, sizes are shown, and each setting that is not the
        // built-in default is shown with its source (golden).
        let configs = [
            config("max.message.bytes", 4),
            config("retention.ms", 1),
            config("segment.ms", SOURCE_DEFAULT),
        ];
        assert_eq!(
            to_text(&topic(), &described(), &configs, &SECTIONS),
            "topic orders  id AAAAAAAAAAAAAAAAAAAAAA  1 partition  1.5 KiB\n\
             PARTITION  LEADER  REPLICAS  IN SYNC  EARLIEST  LATEST  SIZE\n\
             0          1       1,2       1        3         -       1.5 KiB\n\
             SETTING            VALUE  SET BY\n\
             max.message.bytes  1      the broker's own settings\n\
             retention.ms       1      this topic\n"
        );
    }

    #[test]
    fn a_topic_is_described_for_programs() {
        // Proves: all settings are there, and what is unknown is null.
        let text = to_json(
            &topic(),
            &described(),
            Some(&[config("segment.ms", SOURCE_DEFAULT)]),
            &BTreeMap::from([("segment.ms".to_owned(), "1".to_owned())]),
            &[],
            &[],
            Remarks::default(),
        );
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(value["name"], "orders");
        assert_eq!(value["replication_factor"], 2);
        assert_eq!(value["size_bytes"], 1_536);
        assert_eq!(value["partitions"][0]["leader_epoch"], 4);
        let follower = &value["partitions"][0]["replicas"][1];
        assert_eq!(follower["broker"], 2);
        assert_eq!(follower["in_sync"], false);
        assert_eq!(value["partitions"][0]["start_offset"], 3);
        assert_eq!(
            value["partitions"][0].get("end_offset"),
            Some(&serde_json::Value::Null)
        );
        assert_eq!(value["partitions"][0]["size_bytes"], 1_536);
        assert_eq!(value["settings"][0]["default"], "1");
        assert_eq!(value["settings"][0]["source"], "default");
    }
}
