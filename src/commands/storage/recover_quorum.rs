//! `streambus storage recover-quorum`: lets a cluster go on without the voters that it has lost.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus::control::recovery::{SurveyedMember, recover, survey};
use streambus::node::METADATA_DIR;
use streambus_cli::json;
use streambus_metadata::{Image, NodeId};
use streambus_shards::run_alone;
use streambus_terminal::Format;

use super::{CommandFailure, Directory, EXIT_USAGE, SettingFlags, machine, said};

/// The exit code if nothing was recovered.
const EXIT_NOT_RECOVERED: u8 = 1;

/// After half of the voters or more are lost for good: show what is left; with --yes, make this
/// node the only voter. Changes and records that only the lost nodes had are gone.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "recover-quorum")]
pub(super) struct RecoverQuorum {
    /// the data directory (default: the one that start would use)
    #[argh(option)]
    data_dir: Option<String>,
    /// the settings file
    #[argh(option)]
    config: Option<String>,
    /// a setting as SECTION.KEY=VALUE, as for start; may be repeated
    #[argh(option)]
    set: Vec<String>,
    /// make this node the only voter
    #[argh(switch)]
    yes: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

#[derive(Serialize)]
struct QuorumOutput<'a> {
    node: u16,
    metadata_index: u64,
    others: Vec<OtherNode<'a>>,
    offline_partitions: Vec<String>,
    recovered: bool,
}

#[derive(Serialize)]
struct OtherNode<'a> {
    node: u16,
    address: &'a str,
    voter: bool,
    /// `None` if the node does not answer.
    metadata_index: Option<u64>,
}

impl RecoverQuorum {
    pub(super) fn run(&self) -> Result<u8, CommandFailure> {
        let data_dir = self.data_dir.as_deref();
        let file = self.config.as_deref();
        let directory = Directory::open(data_dir, file, &self.set, self.yes)?;
        let flags = SettingFlags::default().with_settings(&self.set);
        let config = flags.and_then(|flags| flags.load(file));
        let config = config
            .map_err(|line| CommandFailure(line, EXIT_USAGE))?
            .config;
        let failed = |reason: &str| {
            let line = format!("{} is not recovered: {reason}", directory.path.display());
            CommandFailure(line, EXIT_NOT_RECOVERED)
        };
        let (own, image) = match &directory.metadata {
            Ok(Some(found)) => found,
            Ok(None) => return Err(failed("it has no metadata; choose another node")),
            Err(fault) => return Err(failed(&fault.reason)),
        };
        let others = run_alone(survey(own, image, &config)).map_err(|error| machine(&error))?;
        let others = others.map_err(|reason| failed(&reason.to_string()))?;
        if self.yes {
            let metadata = directory.path.join(METADATA_DIR);
            let done =
                run_alone(recover(&metadata, own, &config)).map_err(|error| machine(&error))?;
            done.map_err(|error| failed(&error.to_string()))?;
        }
        said(&self.report(own.node, image, &others))?;
        Ok(if self.yes { 0 } else { EXIT_NOT_RECOVERED })
    }

    fn report(&self, own: NodeId, image: &Image, others: &[SurveyedMember]) -> String {
        let node = own.0;
        let index = image.index().0;
        let offline = offline(own, image, others);
        if self.format == Format::Json {
            let others = others.iter().map(|one| OtherNode {
                node: one.member.node.0,
                address: &one.member.address,
                voter: one.is_voter,
                metadata_index: one.index.map(|index| index.0),
            });
            return json::line(&QuorumOutput {
                node,
                metadata_index: index,
                others: others.collect(),
                offline_partitions: offline,
                recovered: self.yes,
            });
        }
        let mut lines = vec![format!(
            "this is node {node}, with metadata up to index {index}"
        )];
        lines.extend(others.iter().map(|one| {
            let role = if one.is_voter { "voter" } else { "observer" };
            let state = one.index.map_or_else(
                || "does not answer".to_owned(),
                |index| format!("has metadata up to index {}", index.0),
            );
            format!(
                "node {} ({role}, {}) {state}",
                one.member.node.0, one.member.address
            )
        }));
        if !offline.is_empty() {
            lines.push(format!(
                "partitions whose complete replicas are all on nodes that do not answer: {}",
                offline.join(", ")
            ));
        }
        lines.push(if self.yes {
            format!("node {node} is the only voter now; start it, then start the lost nodes with empty directories")
        } else {
            format!("nothing was changed; if these nodes are lost for good, --yes makes node {node} the only voter")
        });
        lines.join("\n") + "\n"
    }
}

/// The partitions that get no leader from this node and from those that answer.
fn offline(own: NodeId, image: &Image, others: &[SurveyedMember]) -> Vec<String> {
    let running = others.iter().filter(|one| one.index.is_some());
    let left: Vec<NodeId> = running.map(|one| one.member.node).chain([own]).collect();
    let mut offline = Vec::new();
    for topic in image.topics() {
        let places = topic.partitions.iter().enumerate();
        let lost = places.filter(|(_, place)| {
            place.members().filter(|node| left.contains(node)).count() <= place.slack()
        });
        offline.extend(lost.map(|(index, _)| format!("{}-{index}", topic.name)));
    }
    offline
}
