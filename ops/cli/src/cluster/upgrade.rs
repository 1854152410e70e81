//! Shows how far a rolling upgrade is, and ends it.

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::blocking::{Client, Feature};
use streambus_client::versions::VERSION_FEATURE;

use crate::{
    CliError, Format,
    connect::{connect, local_broker},
    node::Node,
    output::{print, table},
};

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
            UpgradeVerb::Status(verb) => status(&mut connect(&verb.bootstrap)?, verb.format),
            UpgradeVerb::Finalize(verb) => finalize(&mut connect(&verb.bootstrap)?),
        }
    }
}

/// Each node's number, with its versions unless it is down.
fn versions(client: &mut Client) -> Result<Vec<(i32, Option<Feature>)>, CliError> {
    let nodes = Node::all(client)?.into_iter();
    let versions = nodes.map(|node| match node.brokers.first() {
        Some(broker) => Ok((node.number, client.feature(broker.id, VERSION_FEATURE)?)),
        None => Ok((node.number, None)),
    });
    versions.collect()
}

fn status(client: &mut Client, format: Format) -> Result<(), CliError> {
    let versions = versions(client)?;
    if format == Format::Json {
        let nodes = versions.iter().map(|(node, feature)| {
            let feature = feature.as_ref();
            json!({
                "node": node,
                "uses": feature.map(|one| one.finalized),
                "oldest": feature.map(|one| one.oldest),
                "newest": feature.map(|one| one.newest),
            })
        });
        let text = format!("{}\n", json!(nodes.collect::<Vec<_>>()));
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
    let known = versions(client)?.into_iter().filter_map(|(_, one)| one);
    let newest = known.map(|one| one.newest).max();
    let newest = newest.ok_or_else(|| {
        CliError::Refused(format!(
            "no running node has the feature {VERSION_FEATURE}; start the nodes"
        ))
    })?;
    client.finalize_feature(VERSION_FEATURE, newest)?;
    eprintln!("the cluster has version {newest}");
    Ok(())
}
