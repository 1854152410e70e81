//! Shows how far a rolling upgrade is, and ends it.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{Client, Feature};
use streambus_operations::nodes::Node;
use streambus_operations::results::NodeVersions;
use streambus_operations::upgrade;
use streambus_operations::upgrade::ClusterVersions;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{print, table};

use super::config::print_notes;
use crate::connect::{connect, connect_to_all};
use crate::{CliError, gaps, json};

/// The version of the cluster, during and after a rolling upgrade.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "upgrade")]
pub(super) struct Upgrade {
    #[argh(subcommand)]
    verb: UpgradeVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum UpgradeVerb {
    Status(UpgradeStatus),
    Finalize(Finalize),
}

/// Show the version that each node uses, and those that its release knows.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "status")]
struct UpgradeStatus {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Use the newest version, once all nodes know it. Afterwards no node can go back.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "finalize")]
struct Finalize {
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Upgrade {
    pub(super) fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            UpgradeVerb::Status(verb) => status(&mut connect_to_all(&verb.bootstrap)?, verb.format),
            UpgradeVerb::Finalize(verb) => finalize(&mut connect(&verb.bootstrap)?),
        }
    }
}

fn status(client: &mut Client, format: Format) -> Result<(), CliError> {
    let nodes = Node::all(client)?;
    let (versions, gaps) = ClusterVersions::gather(client, &nodes).partial();
    show(versions.nodes.clone(), format)?;
    print_notes(&versions.absences());
    gaps::check(&gaps)
}

fn show(versions: Vec<(i32, Option<Feature>)>, format: Format) -> Result<(), CliError> {
    if format == Format::Json {
        let nodes = versions.iter().map(NodeVersions::of);
        let text = json::array(nodes);
        return print(&text).map(drop).map_err(CliError::Output);
    }
    let rows = versions.into_iter().map(|(node, feature)| {
        let numbers =
            feature.map(|one| [one.finalized, one.oldest, one.newest].map(|n| n.to_string()));
        let cells = numbers.unwrap_or_else(|| ["-"; 3].map(str::to_owned));
        [node.to_string()].into_iter().chain(cells).collect()
    });
    let text = table(
        &["NODE", "USES", "OLDEST", "NEWEST"],
        &rows.collect::<Vec<_>>(),
    );
    print(&text).map(drop).map_err(CliError::Output)
}

fn finalize(client: &mut Client) -> Result<(), CliError> {
    let newest = upgrade::finalize(client, false)?;
    eprintln!("the cluster has version {newest}");
    Ok(())
}
