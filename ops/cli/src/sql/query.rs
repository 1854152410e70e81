//! `streambus query`: stored queries.

use std::net::IpAddr;

use argh::{ArgsInfo, FromArgs};
use streambus_operations::preview::Preview;
use streambus_streams::calls;
use streambus_streams::calls::{NewQuery, QueryAction, QueryChange};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::plain;

use super::worker::RunWorker;
use super::{planned, print, read_sql, size, text, with_large_stack};
use crate::confirm::Consent;
use crate::connect::connect;
use crate::{CliError, json};

/// Run SQL queries that keep reading topics and writing rows.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "query")]
pub struct QueryCommand {
    #[argh(subcommand)]
    verb: QueryVerb,
}

#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum QueryVerb {
    Create(CreateQuery),
    Replace(ReplaceQuery),
    List(ListQueries),
    Describe(DescribeQuery),
    Pause(PauseQuery),
    Resume(ResumeQuery),
    Transfer(TransferQuery),
    Delete(DeleteQuery),
    Worker(RunWorker),
}

/// Store a query, which then runs with your rights until it is deleted.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "create")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct CreateQuery {
    /// its name: letters, digits, _ and -
    #[argh(positional)]
    name: String,
    /// its text: INSERT INTO topic SELECT ...
    #[argh(option)]
    sql: Option<String>,
    /// a file with its text, or - for standard input
    #[argh(option)]
    file: Option<String>,
    /// where it begins in its sources: start or end (default: start)
    #[argh(option, default = "false", from_str_fn(is_end))]
    from: bool,
    /// tasks of each stage that groups or joins, and partitions of a new sink (default: as the
    /// widest source)
    #[argh(option)]
    partitions: Option<u32>,
    /// the most state of each task; at this limit the query pauses (default: 64MiB)
    #[argh(option, from_str_fn(size))]
    state_limit: Option<u64>,
    /// the shortest time between two transactions of a task (default: 100ms)
    #[argh(option, from_str_fn(milliseconds))]
    commit_interval: Option<u64>,
    /// run it only on workers of `query worker`, and not on the nodes
    #[argh(switch)]
    external: bool,
    /// write plain JSON, even if the registry has a schema for the sink, or times lose their unit
    #[argh(switch)]
    plain: bool,
    /// add to a sink that has records, although rows of an earlier query may then come again
    #[argh(switch)]
    append: bool,
    /// check the query and your rights, and change nothing
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Give your query another text. It keeps its positions and its state, or says why it cannot.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "replace")]
struct ReplaceQuery {
    /// the query
    #[argh(positional)]
    name: String,
    /// its new text: INSERT INTO topic SELECT ...
    #[argh(option)]
    sql: Option<String>,
    /// a file with that text, or - for standard input
    #[argh(option)]
    file: Option<String>,
    /// check the text, and change nothing
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// List your queries; for an admin, those of all users.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct ListQueries {
    /// for an operator: also those of all tenants, as TENANT/NAME
    #[argh(switch)]
    all_tenants: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Show a query's plan, rates, lag and state, and why rows are missing.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "describe")]
struct DescribeQuery {
    /// the query; an operator names a tenant's as TENANT/NAME
    #[argh(positional)]
    name: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Stop a query's tasks, and wait for that. Their state and positions stay.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "pause")]
struct PauseQuery {
    /// the query; an operator names a tenant's as TENANT/NAME
    #[argh(positional)]
    name: String,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Let a paused query go on where it stopped.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "resume")]
struct ResumeQuery {
    /// the query; an operator names a tenant's as TENANT/NAME
    #[argh(positional)]
    name: String,
    /// another limit for the state of each task, such as 256MiB
    #[argh(option, from_str_fn(size))]
    state_limit: Option<u64>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Give a query another owner, whose rights it then has. Only for a super user or a tenant's admin.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "transfer")]
struct TransferQuery {
    /// the query; an operator names a tenant's as TENANT/NAME
    #[argh(positional)]
    name: String,
    /// the user
    #[argh(option)]
    owner: String,
    /// the IP address that it acts from, for ACLs that name a host (default: it stays)
    #[argh(option)]
    host: Option<IpAddr>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Delete a query with its state and its side topic. The sink stays.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "delete")]
struct DeleteQuery {
    /// the query
    #[argh(positional)]
    name: String,
    /// do not ask
    #[argh(switch, short = 'y')]
    yes: bool,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

fn is_end(text: &str) -> Result<bool, String> {
    match text {
        "start" | "end" => Ok(text == "end"),
        _ => Err("expected \"start\" or \"end\"".to_owned()),
    }
}

fn milliseconds(text: &str) -> Result<u64, String> {
    let time = streambus_settings::units::parse_duration(text);
    let ms = time.and_then(|time| u64::try_from(time.as_millis()).ok());
    ms.ok_or_else(|| "expected a time such as 100ms or 5s".to_owned())
}

impl QueryCommand {
    /// Runs the verb.
    ///
    /// # Errors
    /// Why the node refuses, or can't be reached.
    pub fn run(&self) -> Result<(), CliError> {
        let change = |bootstrap: &str, name: &str, action, done| {
            let changed = calls::change(&mut connect(bootstrap)?, name.to_owned(), action, false)?;
            print_change(&changed, done)
        };
        match &self.verb {
            QueryVerb::Create(create) => with_large_stack(|| create.run()),
            QueryVerb::Replace(replace) => with_large_stack(|| replace.run()),
            QueryVerb::List(ListQueries {
                all_tenants,
                format,
                bootstrap,
            }) => {
                let queries = calls::list(&mut connect(bootstrap)?, *all_tenants)?;
                print(&match format {
                    Format::Text => text::list(&queries),
                    Format::Json => json::line(&queries),
                })
            }
            QueryVerb::Describe(DescribeQuery {
                name,
                format,
                bootstrap,
            }) => {
                let query = calls::describe(&mut connect(bootstrap)?, name.clone())?;
                print(&match format {
                    Format::Text => text::description(&query),
                    Format::Json => json::line(&query),
                })
            }
            QueryVerb::Pause(it) => change(&it.bootstrap, &it.name, QueryAction::Pause, "paused"),
            QueryVerb::Resume(it) => {
                let state_bytes_max = it.state_limit;
                change(
                    &it.bootstrap,
                    &it.name,
                    QueryAction::Resume { state_bytes_max },
                    "resumed",
                )
            }
            QueryVerb::Transfer(it) => {
                let action = QueryAction::Transfer {
                    owner: it.owner.clone(),
                    host: it.host,
                };
                change(&it.bootstrap, &it.name, action, "transferred")
            }
            QueryVerb::Delete(it) => {
                let preview = || {
                    let client = &mut connect(&it.bootstrap)?;
                    calls::change(client, it.name.clone(), QueryAction::Delete, true)?;
                    Ok(Preview::of_query_deletion(client, &it.name))
                };
                if !Consent::of(it.dry_run, it.yes).given(preview)? {
                    return Ok(());
                }
                change(&it.bootstrap, &it.name, QueryAction::Delete, "deleted")
            }
            QueryVerb::Worker(worker) => with_large_stack(|| worker.run()),
        }
    }
}

impl CreateQuery {
    fn run(&self) -> Result<(), CliError> {
        let sql = checked_text(self.sql.as_deref(), self.file.as_deref())?;
        let query = NewQuery {
            name: self.name.clone(),
            sql,
            from_end: self.from,
            partitions: self.partitions,
            state_bytes_max: self.state_limit,
            commit_interval_ms: self.commit_interval,
            external: self.external,
            plain: self.plain,
            append: self.append,
        };
        let created = calls::create(&mut connect(&self.bootstrap)?, query, self.dry_run)?;
        print_change(
            &created,
            if self.dry_run {
                "would create"
            } else {
                "created"
            },
        )
    }
}

impl ReplaceQuery {
    fn run(&self) -> Result<(), CliError> {
        let sql = checked_text(self.sql.as_deref(), self.file.as_deref())?;
        let replaced = calls::change(
            &mut connect(&self.bootstrap)?,
            self.name.clone(),
            QueryAction::Replace { sql },
            self.dry_run,
        )?;
        print_change(
            &replaced,
            if self.dry_run {
                "would replace"
            } else {
                "replaced"
            },
        )
    }
}

fn checked_text(sql: Option<&str>, file: Option<&str>) -> Result<String, CliError> {
    let sql = match (sql, file) {
        (Some(sql), None) => sql.to_owned(),
        (None, Some(file)) => read_sql(file)?,
        _ => {
            let example = "--sql \"INSERT INTO out SELECT * FROM t\"";
            return Err(CliError::Refused(format!(
                "give either {example} or --file"
            )));
        }
    };
    planned(&sql)?;
    Ok(sql)
}

fn print_change(change: &QueryChange, done: &str) -> Result<(), CliError> {
    print(&format!("{done} query {}\n", plain(&change.name)))?;
    for note in &change.notes {
        eprintln!("{}", plain(note));
    }
    Ok(())
}
