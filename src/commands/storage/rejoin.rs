//! `streambus storage rejoin`: brings back the disks that a node's cluster has replaced.

use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus::node::{prepare_rejoin, undo_rejoin};
use streambus_cli::json;
use streambus_metadata::{Image, NodeId, Topic};
use streambus_shards::run_alone;
use streambus_terminal::Format;

use super::{CommandFailure, Directory, machine, said};

/// The exit code if nothing was changed.
const EXIT_UNCHANGED: u8 = 1;

/// After this node has run without its disks, and its cluster refuses them: show what they have;
/// with --yes, let them join again, without their vote and their places in ISRs.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "rejoin")]
pub(super) struct Rejoin {
    /// the data directory (default: the one that start would use)
    #[argh(option)]
    data_dir: Option<String>,
    /// the settings file
    #[argh(option)]
    config: Option<String>,
    /// a setting as SECTION.KEY=VALUE, as for start; may be repeated
    #[argh(option)]
    set: Vec<String>,
    /// let the next start join again
    #[argh(switch)]
    yes: bool,
    /// take an earlier --yes back, if the cluster has not accepted the node since
    #[argh(switch)]
    undo: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

#[derive(Serialize)]
struct RejoinOutput<'a> {
    node: u16,
    cluster_id: &'a str,
    replicas: usize,
    /// The partitions whose only complete replica is on this node.
    only_here: Vec<String>,
    /// Where the metadata were moved to. `None` without `--yes`.
    former_metadata: Option<PathBuf>,
}

impl Rejoin {
    pub(super) fn run(&self) -> Result<u8, CommandFailure> {
        let data_dir = self.data_dir.as_deref();
        let file = self.config.as_deref();
        let directory = Directory::open(data_dir, file, &self.set, self.yes || self.undo)?;
        if self.undo {
            return self.take_back(&directory);
        }
        let failed = |reason: &str| {
            let line = format!("{} can't join again: {reason}", directory.path.display());
            CommandFailure(line, EXIT_UNCHANGED)
        };
        let (own, image) = match &directory.metadata {
            Ok(Some(found)) => found,
            Ok(None) => return Err(failed("it has no metadata; just start the node")),
            Err(fault) => {
                let reason = &fault.reason;
                return Err(failed(&format!(
                    "metadata: {reason}; if this command has run before, start the node"
                )));
            }
        };
        if image.members().all(|member| member.node == own.node) {
            return Err(failed(
                "it is the only node of its cluster, so it starts as it is; records that the node took without this disk are in another cluster, and a mirror or a backup can copy them",
            ));
        }
        let mut aside = None;
        if self.yes {
            let done = run_alone(prepare_rejoin(&directory.path, own, image));
            let done = done.map_err(|error| machine(&error))?;
            aside = Some(done.map_err(|error| failed(&error.to_string()))?);
        }
        let replicas: usize = image.lane_partitions(own.node).iter().sum();
        let node = own.node.0;
        let cluster = &own.cluster_id;
        let next = aside.as_ref().map_or_else(
            || "nothing was changed; after `streambus storage rejoin --yes`, the node joins as a new member, and its replicas count once they have caught up".to_owned(),
            |aside| format!("the metadata are in {} now; start the node, and it joins again", aside.display()),
        );
        let alone = only_here(image, own.node);
        let warning = alone.first().map_or_else(String::new, |first| {
            format!("{} of them, such as {first}, had no complete replica elsewhere; the cluster refuses the node while that is so, and `--undo` then lets it start as it was\n", alone.len())
        });
        said(&match self.format {
            Format::Text => format!(
                "node {node} of cluster {cluster} has {replicas} replicas here\n{warning}{next}\n"
            ),
            Format::Json => json::line(&RejoinOutput {
                node,
                cluster_id: cluster,
                replicas,
                only_here: alone,
                former_metadata: aside,
            }),
        })?;
        Ok(if self.yes { 0 } else { EXIT_UNCHANGED })
    }

    fn take_back(&self, directory: &Directory) -> Result<u8, CommandFailure> {
        let done = run_alone(undo_rejoin(&directory.path)).map_err(|error| machine(&error))?;
        if !done.map_err(|error| CommandFailure(error.to_string(), EXIT_UNCHANGED))? {
            let path = directory.path.display();
            let line = format!("{path} does not wait to join again, so nothing was changed");
            return Err(CommandFailure(line, EXIT_UNCHANGED));
        }
        said(match self.format {
            Format::Text => "the former metadata are back; the node starts as it was\n",
            Format::Json => "{\"undone\":true}\n",
        })?;
        Ok(0)
    }
}

/// The partitions whose only complete replica is on this node.
fn only_here(image: &Image, node: NodeId) -> Vec<String> {
    let of_topic = |topic: &Topic| {
        let places = topic.partitions.iter().enumerate();
        let alone = places.filter(|(_, place)| place.members().eq([node]));
        let names = alone.map(|(index, _)| format!("{}-{index}", topic.name));
        names.collect::<Vec<_>>()
    };
    image.topics().flat_map(|topic| of_topic(topic)).collect()
}
