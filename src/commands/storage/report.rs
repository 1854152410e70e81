//! What `verify` and `repair` say of a data directory, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use serde::Serialize;
use streambus_cli::json;
use streambus_proto::ids::TopicId;
use streambus_storage::PartitionKey;
use streambus_storage::offline::{Depth, Examination, Finding, Remedy};
use streambus_terminal::Format;

use super::{EXIT_DAMAGED, EXIT_UNREAD, MetadataFault, named};

/// The result for the whole data directory.
pub(super) struct DirectoryReport {
    /// The numbers of topics and partitions, `None` if there is no metadata yet, or why the
    /// metadata can't be used.
    pub(super) metadata: Result<Option<(usize, usize)>, MetadataFault>,
    /// Lanes without files that have partitions according to the metadata, with the number of those
    /// partitions.
    pub(super) missing: Vec<(PathBuf, usize)>,
    pub(super) lanes: Vec<Examination>,
    pub(super) topics: BTreeMap<TopicId, String>,
}

impl DirectoryReport {
    pub(super) fn is_sound(&self) -> bool {
        self.metadata.is_ok()
            && self.missing.is_empty()
            && self.lanes.iter().all(|lane| lane.findings.is_empty())
    }

    fn is_damaged(&self) -> bool {
        self.metadata.as_ref().is_err_and(|fault| fault.is_damage)
            || !self.missing.is_empty()
            || self.lanes.iter().any(Examination::is_damaged)
    }

    pub(super) fn exit_code(&self) -> u8 {
        match (self.is_damaged(), self.is_sound()) {
            (true, _) => EXIT_DAMAGED,
            (false, false) => EXIT_UNREAD,
            (false, true) => 0,
        }
    }

    /// The number of findings outside the lanes. They can't be repaired here.
    pub(super) fn beside_lanes(&self) -> usize {
        usize::from(self.metadata.is_err())
    }

    pub(super) fn shown(&self, format: Format, note: Option<&str>) -> String {
        match format {
            Format::Text => {
                let text = self.to_text();
                note.map_or(text.clone(), |note| format!("{text}{note}\n"))
            }
            Format::Json => json::line(&self.output(note)),
        }
    }

    pub(super) fn to_text(&self) -> String {
        let mut lines = vec![match &self.metadata {
            Ok(Some((topics, partitions))) => {
                format!("metadata  sound: {topics} topics, {partitions} partitions")
            }
            Ok(None) => "metadata  none yet".to_owned(),
            Err(MetadataFault { reason, is_damage }) => {
                let (state, remedy) = if *is_damage {
                    ("DAMAGED", "not possible; restore it from a backup")
                } else {
                    ("UNREADABLE", remedy_words(Remedy::Unread))
                };
                format!("metadata  {state}\n  {reason}\n    repair: {remedy}")
            }
        }];
        for (lane, partitions) in &self.missing {
            lines.push(format!(
                "{}  MISSING, and {partitions} partitions are in it: mount it, or restore it from a backup\n    repair: create an empty lane; all records of the lane are lost",
                lane.display()
            ));
        }
        for lane in &self.lanes {
            lines.push(lane_text(lane));
            if lane.totals.torn_bytes > 0 {
                lines.push(format!(
                    "  the WAL ends with {} bytes of an incomplete commit, as after a crash; usually it was never acknowledged, and the next start removes it",
                    lane.totals.torn_bytes
                ));
            }
            if lane.is_unread() && lane.is_damaged() {
                lines.push(
                    "  this lane can't be repaired until all its files can be read: they may contain the batches that seem to be lost"
                        .to_owned(),
                );
            }
            lines.extend(lane.unknown.iter().map(|path| {
                format!(
                    "  {} does not belong to the lane; the next start moves it to quarantine/",
                    path.display()
                )
            }));
            lines.extend(
                lane.findings
                    .iter()
                    .map(|finding| self.finding_text(finding)),
            );
            lines.extend(lane.hidden.iter().map(|hidden| {
                format!(
                    "  {}: the outcome of producer {}'s transaction at offsets {} to {} is lost\n    repair: hide its records from read_committed consumers",
                    named(&self.topics, hidden.key),
                    hidden.producer_id.0,
                    hidden.start.0,
                    hidden.end.0 - 1
                )
            }));
        }
        lines.join("\n") + "\n"
    }

    fn finding_text(&self, finding: &Finding) -> String {
        let mut text = format!(
            "  {} at byte {}: {}",
            finding.file.display(),
            finding.position,
            finding.what
        );
        for lost in &finding.lost {
            let partition = named(&self.topics, lost.key);
            let start = lost.start.0;
            let last = lost.end.0 - 1;
            // Writing to a string can't fail.
            let _ = write!(text, "\n    lost: {partition} offsets {start} to {last}");
        }
        if matches!(finding.remedy, Remedy::CutWal { .. }) {
            text += "\n    lost: the records of the damaged commit, which may be the last ones of any partition in this lane";
        }
        text + "\n    repair: " + remedy_words(finding.remedy)
    }

    pub(super) fn output<'a>(&'a self, note: Option<&'a str>) -> DirectoryOutput<'a> {
        let missing = self
            .missing
            .iter()
            .map(|(lane, _)| lane.display().to_string());
        DirectoryOutput {
            sound: self.is_sound(),
            damaged: self.is_damaged(),
            metadata_error: self.metadata.as_ref().err().map(|fault| &*fault.reason),
            missing_lanes: missing.collect(),
            lanes: self
                .lanes
                .iter()
                .map(|lane| self.lane_output(lane))
                .collect(),
            note,
        }
    }

    fn lane_output<'a>(&'a self, lane: &'a Examination) -> LaneOutput<'a> {
        let findings = lane.findings.iter().map(|finding| {
            let lost = finding.lost.iter().map(|lost| OffsetRange {
                partition: NamedPartition::of(&self.topics, lost.key),
                start_offset: lost.start.0,
                end_offset: lost.end.0,
            });
            FindingOutput {
                file: finding.file.display().to_string(),
                position: finding.position,
                what: &finding.what,
                repair: remedy_words(finding.remedy),
                lost: lost.collect(),
            }
        });
        let hidden = lane.hidden.iter().map(|hidden| HiddenRange {
            range: OffsetRange {
                partition: NamedPartition::of(&self.topics, hidden.key),
                start_offset: hidden.start.0,
                end_offset: hidden.end.0,
            },
            producer_id: hidden.producer_id.0,
        });
        let unknown = lane.unknown.iter().map(|path| path.display().to_string());
        LaneOutput {
            lane: lane.dir.display().to_string(),
            tables: lane.totals.tables,
            table_bytes: lane.totals.table_bytes,
            commits: lane.totals.commits,
            records: lane.totals.records,
            torn_bytes: lane.totals.torn_bytes,
            unread: lane.is_unread(),
            unknown_files: unknown.collect(),
            findings: findings.collect(),
            hidden_transactions: hidden.collect(),
        }
    }
}

/// A [`DirectoryReport`] in JSON.
#[derive(Serialize)]
pub(super) struct DirectoryOutput<'a> {
    sound: bool,
    damaged: bool,
    metadata_error: Option<&'a str>,
    missing_lanes: Vec<String>,
    lanes: Vec<LaneOutput<'a>>,
    note: Option<&'a str>,
}

#[derive(Serialize)]
struct LaneOutput<'a> {
    lane: String,
    tables: u64,
    table_bytes: u64,
    commits: u64,
    records: u64,
    torn_bytes: u64,
    unread: bool,
    unknown_files: Vec<String>,
    findings: Vec<FindingOutput<'a>>,
    hidden_transactions: Vec<HiddenRange<'a>>,
}

#[derive(Serialize)]
struct FindingOutput<'a> {
    file: String,
    position: u64,
    what: &'a str,
    repair: &'static str,
    lost: Vec<OffsetRange<'a>>,
}

/// The records of a transaction whose outcome is lost.
#[derive(Serialize)]
struct HiddenRange<'a> {
    #[serde(flatten)]
    range: OffsetRange<'a>,
    producer_id: i64,
}

#[derive(Serialize)]
struct OffsetRange<'a> {
    #[serde(flatten)]
    partition: NamedPartition<'a>,
    start_offset: i64,
    /// The offset after the last record.
    end_offset: i64,
}

#[derive(Serialize)]
pub(super) struct NamedPartition<'a> {
    /// `None` if the metadata can't be read, or no longer has the topic.
    topic: Option<&'a str>,
    topic_id: String,
    partition: i32,
}

impl NamedPartition<'_> {
    pub(super) fn of(topics: &BTreeMap<TopicId, String>, key: PartitionKey) -> NamedPartition<'_> {
        NamedPartition {
            topic: topics.get(&key.topic).map(String::as_str),
            topic_id: key.topic.to_string(),
            partition: key.index,
        }
    }
}

fn lane_text(lane: &Examination) -> String {
    let state = match (lane.is_damaged(), lane.is_unread()) {
        (true, _) => "DAMAGED",
        (false, true) => "UNREADABLE",
        (false, false) => "sound",
    };
    let totals = lane.totals;
    let verified = match lane.depth {
        Depth::Everything => format!("{} bytes verified", totals.table_bytes),
        Depth::Listing => "whose data was not read".to_owned(),
    };
    format!(
        "{}  {state}: {} tables, {verified}; {} commits, {} records in the WAL",
        lane.dir.display(),
        totals.tables,
        totals.commits,
        totals.records
    )
}

fn remedy_words(remedy: Remedy) -> &'static str {
    match remedy {
        Remedy::RewriteTable { .. } => "rewrite the table without the lost batches",
        Remedy::DropTable { .. } => "drop the table and all its batches",
        Remedy::CutWal { .. } => {
            "cut the WAL here; the damaged commit and all later ones are dropped"
        }
        Remedy::BlankWal { .. } => "rewrite the WAL file up to its last commit; later files stay",
        Remedy::Quarantine => "move it to quarantine/, as the next start does",
        Remedy::EmptyLane => {
            "move all files of the lane to quarantine/ and create an empty lane; all its records are dropped"
        }
        Remedy::None => "not possible; keep a copy of the directory and ask for help",
        Remedy::Unread => {
            "not possible yet; run the command again as the user of the broker, with the version that wrote the data, and check the kernel log for disk errors"
        }
    }
}
