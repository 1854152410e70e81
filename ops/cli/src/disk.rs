//! `streambus disk`: shows the disks of the nodes, and empties one.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::NodeDisk;
use streambus_operations::disks::{self, ChosenDisk};
use streambus_operations::results::{Disk, DiskChange, PlannedMove};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, count, print, table};
use streambus_terminal::progress::printing;

use crate::connect::connect_to_all;
use crate::planned;
use crate::{CliError, json};

/// The disks of the nodes.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "disk")]
pub struct DiskCommand {
    #[argh(subcommand)]
    verb: DiskVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum DiskVerb {
    List(ListDisks),
    Drain(DrainDisk),
    Uncordon(UncordonDisk),
}

/// Show each data directory with its state, its replicas and its space.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListDisks {
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Cordon a disk, and move all its replicas away while they serve. It may have failed.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "drain")]
struct DrainDisk {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// the data directory, as the node's settings name it
    #[argh(positional)]
    directory: String,
    /// show the plan, and change nothing
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Let a disk get new replicas again.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "uncordon")]
struct UncordonDisk {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// the data directory, as the node's settings name it
    #[argh(positional)]
    directory: String,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl DiskCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            DiskVerb::List(list) => list.run(),
            DiskVerb::Drain(drain) => drain.run(),
            DiskVerb::Uncordon(uncordon) => uncordon.run(),
        }
    }
}

fn to_row((node, disk): &(i32, NodeDisk)) -> Vec<String> {
    let cordoned = if disk.is_cordoned { ", cordoned" } else { "" };
    let state = format!("{}{cordoned}", disk.state);
    let replicas = disk.replica_count;
    let sizes = [
        disk.live_bytes,
        disk.dead_bytes,
        disk.free_bytes,
        disk.capacity_bytes,
    ];
    let sizes = sizes.map(|it| {
        if disk.capacity_bytes > 0 {
            bytes(it)
        } else {
            "-".to_owned()
        }
    });
    let first = [
        node.to_string(),
        disk.path.clone(),
        state,
        replicas.to_string(),
    ];
    [first, sizes].concat()
}

impl ListDisks {
    fn run(&self) -> Result<(), CliError> {
        let found = disks::list(&mut connect_to_all(&self.bootstrap)?)?;
        let heads = [
            "NODE",
            "DIRECTORY",
            "STATE",
            "REPLICAS",
            "LIVE",
            "DEAD",
            "FREE",
            "SIZE",
        ];
        let text = match self.format {
            Format::Text => table(&heads, &found.disks.iter().map(to_row).collect::<Vec<_>>()),
            Format::Json => {
                let disks = found.disks.into_iter();
                json::array(disks.map(|(node, disk)| Disk::of(node, disk)))
            }
        };
        print(&text).map_err(CliError::Output)?;
        if found.missing.is_empty() {
            return Ok(());
        }
        let missing = found
            .missing
            .iter()
            .map(|(node, why)| format!("node {node} ({why})"));
        let missing = missing.collect::<Vec<_>>().join(", ");
        Err(CliError::Refused(format!(
            "the list lacks the disks of {missing}"
        )))
    }
}

impl DrainDisk {
    fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let disk = ChosenDisk::find(&mut client, self.node, &self.directory)?;
        let moves = disk.plan(&mut client)?;
        let text = match self.format {
            Format::Text => planned::to_text(&moves),
            Format::Json => {
                let change = DiskChange {
                    dry_run: self.dry_run,
                    node: self.node,
                    directory: disk.disk().path.clone(),
                    moves: moves.iter().map(PlannedMove::of).collect(),
                };
                planned::to_json(change, &moves)
            }
        };
        print(&text).map_err(CliError::Output)?;
        if self.dry_run {
            let partitions = count(moves.len() as u64, "partition");
            let copied = planned::copied(&moves);
            eprintln!("{partitions} would move{copied}; run it without --dry-run");
            let left = disk.disk().replica_count.saturating_sub(moves.len() as u64);
            if left > 0 {
                let left = count(left, "replica");
                eprintln!("{left} would stay, because there is no leader to copy from");
            }
            return Ok(());
        }
        disk.set_cordoned(&mut client, true)?;
        disk.drain(&mut client, &mut printing())?;
        eprintln!("the disk holds no replicas now, and gets none until `streambus disk uncordon`");
        Ok(())
    }
}

impl UncordonDisk {
    fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let disk = ChosenDisk::find(&mut client, self.node, &self.directory)?;
        disk.set_cordoned(&mut client, false)?;
        eprintln!(
            "the disk gets new replicas again; `streambus cluster rebalance` gives it present ones"
        );
        Ok(())
    }
}
