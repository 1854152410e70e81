//! `streambus cluster`: describes the cluster, takes work from nodes, and removes them.

pub(crate) mod config;
mod decommission;
mod health;
mod info;
mod maintenance;
mod rebalance;
mod upgrade;
mod voters;

use argh::{ArgsInfo, FromArgs};

use crate::CliError;

/// The cluster and its nodes.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "cluster")]
pub struct ClusterCommand {
    #[argh(subcommand)]
    verb: ClusterVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum ClusterVerb {
    Info(info::Info),
    Health(health::Health),
    Config(config::ClusterConfig),
    Rebalance(rebalance::Rebalance),
    Decommission(decommission::Decommission),
    Maintenance(maintenance::Maintenance),
    Recommission(maintenance::Recommission),
    Remove(decommission::Remove),
    AddVoter(voters::AddVoter),
    RemoveVoter(voters::RemoveVoter),
    Upgrade(upgrade::Upgrade),
}

impl ClusterCommand {
    /// Runs the command. Returns whether the cluster is healthy, as far as it was asked.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<bool, CliError> {
        match &self.verb {
            ClusterVerb::Info(info) => info.run().map(|()| true),
            ClusterVerb::Health(health) => health.run(),
            ClusterVerb::Config(config) => config.run().map(|()| true),
            ClusterVerb::Rebalance(rebalance) => rebalance.run().map(|()| true),
            ClusterVerb::Decommission(decommission) => decommission.run().map(|()| true),
            ClusterVerb::Maintenance(maintenance) => maintenance.run().map(|()| true),
            ClusterVerb::Recommission(recommission) => recommission.run().map(|()| true),
            ClusterVerb::Remove(remove) => remove.run().map(|()| true),
            ClusterVerb::AddVoter(add) => add.run().map(|()| true),
            ClusterVerb::RemoveVoter(remove) => remove.run().map(|()| true),
            ClusterVerb::Upgrade(upgrade) => upgrade.run().map(|()| true),
        }
    }
}
