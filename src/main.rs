//! The one binary: broker and command line.
#![forbid(unsafe_code)]

// Its `eprintln!` replaces the standard one, which panics if standard error is closed.
#[macro_use]
extern crate streambus_terminal;

mod commands;

use std::process::ExitCode;

use argh::{ArgsInfo, FromArgs};
use streambus_cli::acl::AclCommand;
use streambus_cli::backup::BackupCommand;
use streambus_cli::client::ClientCommand;
use streambus_cli::cluster::ClusterCommand;
use streambus_cli::completion::CompletionCommand;
use streambus_cli::debug::DebugCommand;
use streambus_cli::disk::DiskCommand;
use streambus_cli::group::GroupCommand;
use streambus_cli::health::HealthCommand;
use streambus_cli::mirror::MirrorCommand;
use streambus_cli::node::NodeCommand;
use streambus_cli::parse::{Stop, parse};
use streambus_cli::partition::PartitionCommand;
use streambus_cli::profiles::ProfileCommand;
use streambus_cli::quota::QuotaCommand;
use streambus_cli::schema::SchemaCommand;
use streambus_cli::sql::{QueryCommand, SqlCommand};
use streambus_cli::tenant::TenantCommand;
use streambus_cli::tier::TierCommand;
use streambus_cli::top::TopCommand;
use streambus_cli::topic::TopicCommand;
use streambus_cli::transaction::TransactionCommand;
use streambus_cli::user::UserCommand;
use streambus_runner::PerfCommand;
use streambus_terminal::usage::EXIT_USAGE;
use streambus_terminal::{Format, as_called, profile, program};

use commands::check::Check;
use commands::config::Config;
use commands::dev::Dev;
use commands::security::SecurityCommand;
use commands::start::StartCommand;
use commands::storage::StorageCommand;
use commands::{check, config, outcome, printed};

#[global_allocator]
static ALLOCATOR: streambus_debug::SamplingAllocator = streambus_debug::SamplingAllocator;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// StreamBus: a durable streaming broker that speaks the Kafka protocol.
#[derive(FromArgs, ArgsInfo)]
struct Arguments {
    /// the name or file of a profile, with a cluster's address and the credentials for it; it may
    /// stand anywhere (default: `STREAMBUS_PROFILE`, or what `profile use` chose)
    #[argh(option)]
    profile: Option<String>,
    #[argh(subcommand)]
    command: Command,
}

#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand)]
#[expect(
    clippy::large_enum_variant,
    reason = "there is one, and argh takes no box"
)]
enum Command {
    Start(StartCommand),
    Dev(Dev),
    Check(Check),
    Config(Config),
    Topic(TopicCommand),
    Group(GroupCommand),
    Transaction(TransactionCommand),
    Client(ClientCommand),
    Schema(SchemaCommand),
    Sql(SqlCommand),
    Query(QueryCommand),
    Cluster(ClusterCommand),
    Node(NodeCommand),
    Disk(DiskCommand),
    Partition(PartitionCommand),
    User(UserCommand),
    Acl(AclCommand),
    Tenant(TenantCommand),
    Quota(QuotaCommand),
    Profile(ProfileCommand),
    Security(SecurityCommand),
    Health(HealthCommand),
    Top(TopCommand),
    Debug(DebugCommand),
    Storage(StorageCommand),
    Mirror(MirrorCommand),
    Backup(BackupCommand),
    Tier(TierCommand),
    Perf(PerfCommand),
    Completion(CompletionCommand),
    Version(Version),
}

/// Show the version.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "version")]
struct Version {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

#[derive(serde::Serialize)]
struct VersionOutput {
    version: &'static str,
}

fn main() -> ExitCode {
    let mut arguments: Vec<_> = std::env::args_os().skip(1).collect();
    if let [first, second] = arguments.as_slice()
        && first == streambus_streams::SQL_PROCESS_ARGUMENT
    {
        return outcome(commands::queries::be_sql_process(&second.to_string_lossy()));
    }
    if let [only] = arguments.as_mut_slice()
        && (only == "--version" || only == "-V")
    {
        *only = "version".into();
    }
    profile::take_flag(&mut arguments);
    let arguments: Arguments = match parse(&program(), arguments) {
        Ok(arguments) => arguments,
        Err(Stop::Help(text)) => return printed(&text),
        Err(Stop::Usage(line)) => {
            eprintln!("{line}");
            return ExitCode::from(EXIT_USAGE);
        }
    };
    // The first one is not among the arguments any more.
    if arguments.profile.is_some() {
        eprintln!("{}: give --profile once", program());
        return ExitCode::from(EXIT_USAGE);
    }
    run(arguments.command)
}

fn run(command: Command) -> ExitCode {
    match command {
        Command::Start(start) => outcome(start.run()),
        Command::Dev(dev) => outcome(dev.run()),
        Command::Check(check) => check::run(&check),
        Command::Config(config) => config::run(&config),
        Command::Topic(topic) => outcome(topic.run().map_err(|error| error.to_string())),
        Command::Group(group) => outcome(group.run().map_err(|error| error.to_string())),
        Command::Transaction(transaction) => {
            outcome(transaction.run().map_err(|error| error.to_string()))
        }
        Command::Client(client) => outcome(client.run().map_err(|error| error.to_string())),
        Command::Schema(schema) => match schema.run() {
            Ok(is_good) => ExitCode::from(u8::from(!is_good)),
            Err(error) => outcome(Err(error.to_string())),
        },
        Command::Sql(sql) => outcome(sql.run().map_err(|error| error.to_string())),
        Command::Query(query) => outcome(query.run().map_err(|error| error.to_string())),
        Command::Disk(disk) => outcome(disk.run().map_err(|error| error.to_string())),
        Command::Node(node) => match node.run() {
            Ok(is_safe) => ExitCode::from(u8::from(!is_safe)),
            Err(error) => outcome(Err(error.to_string())),
        },
        Command::Cluster(cluster) => match cluster.run() {
            Ok(is_healthy) => ExitCode::from(u8::from(!is_healthy)),
            Err(error) => outcome(Err(error.to_string())),
        },
        Command::Partition(partition) => {
            outcome(partition.run().map_err(|error| error.to_string()))
        }
        Command::User(user) => outcome(user.run().map_err(|error| error.to_string())),
        Command::Acl(acl) => match acl.run() {
            Ok(is_allowed) => ExitCode::from(u8::from(!is_allowed)),
            Err(error) => outcome(Err(error.to_string())),
        },
        Command::Tenant(tenant) => outcome(tenant.run().map_err(|error| error.to_string())),
        Command::Quota(quota) => outcome(quota.run().map_err(|error| error.to_string())),
        Command::Profile(profile) => outcome(profile.run().map_err(|error| error.to_string())),
        Command::Security(security) => outcome(security.run()),
        Command::Health(health) => match health.run() {
            Ok(good) => ExitCode::from(u8::from(!good)),
            Err(error) => {
                eprintln!("streambus: {}", as_called(&error.to_string()));
                ExitCode::from(EXIT_USAGE)
            }
        },
        Command::Debug(debug) => outcome(
            debug
                .run(config::for_bundle)
                .map_err(|error| error.to_string()),
        ),
        Command::Top(top) => outcome(top.run().map_err(|error| error.to_string())),
        Command::Storage(storage) => storage.run(),
        Command::Mirror(mirror) => outcome(mirror.run().map_err(|error| error.to_string())),
        Command::Tier(tier) => outcome(tier.run().map_err(|error| error.to_string())),
        Command::Backup(backup) => outcome(backup.run().map_err(|error| error.to_string())),
        Command::Perf(perf) => perf.run(),
        Command::Completion(completion) => printed(&completion.text::<Arguments>()),
        Command::Version(Version { format }) => printed(&match format {
            Format::Text => format!("streambus {VERSION}\n"),
            Format::Json => streambus_cli::json::line(&VersionOutput { version: VERSION }),
        }),
    }
}
