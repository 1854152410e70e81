//! `streambus client`: shows the metrics that clients push, and subscribes to them.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_operations::client_metrics;
use streambus_operations::results::{ClientReport, ClientReports, SlowPart};
use streambus_operations::time::duration;
use streambus_settings::clients::{INTERVAL, MATCH, METRICS};
use streambus_settings::value::list_items;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{plain, print, table};

use crate::connect::connect;
use crate::{CliError, gaps, json};

/// A larger number gets an exponent, so that one client's nonsense does not widen the table.
const PLAIN_MAX: f64 = 1e15;

/// The metrics that clients push.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "client")]
pub struct ClientCommand {
    #[argh(subcommand)]
    verb: ClientVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum ClientVerb {
    List(ListClients),
    Describe(DescribeClient),
    Subscribe(AddSubscription),
    Subscriptions(ListSubscriptions),
    Unsubscribe(DeleteSubscription),
}

/// Show the slowest clients, and where each loses its time.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
struct ListClients {
    /// only clients whose client.id contains this
    #[argh(option, default = "String::new()")]
    search: String,
    /// the most clients, up to 1000 (default: 50)
    #[argh(option, short = 'n', default = "50")]
    limit: u16,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Show all metrics of one client.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "describe")]
struct DescribeClient {
    /// its instance id
    #[argh(positional)]
    instance: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Ask clients for their metrics. This replaces a subscription of that name.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "subscribe")]
struct AddSubscription {
    /// the subscription's name
    #[argh(positional)]
    name: String,
    /// the time between two pushes (default: 10s)
    #[argh(option, default = "\"10s\".to_owned()")]
    interval: String,
    /// a prefix of metrics, or * for all; may be repeated (default: those that `client list` shows)
    #[argh(option)]
    metrics: Vec<String>,
    /// only clients that match LABEL=PATTERN, such as `client_id=shop-.*`; may be repeated
    #[argh(option, long = "match")]
    selectors: Vec<String>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Show the subscriptions.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "subscriptions")]
struct ListSubscriptions {
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Delete a subscription.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "unsubscribe")]
struct DeleteSubscription {
    /// the subscription's name
    #[argh(positional)]
    name: String,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl ClientCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            ClientVerb::List(list) => return list.run(),
            ClientVerb::Describe(describe) => return describe.run(),
            ClientVerb::Subscriptions(list) => return list.run(),
            ClientVerb::Subscribe(it) => {
                let client = &mut connect(&it.bootstrap)?;
                client_metrics::subscribe(
                    client,
                    &it.name,
                    &it.interval,
                    &it.metrics,
                    &it.selectors,
                )?;
                eprintln!(
                    "subscription {:?} is set; running clients notice within 30 s, or at their next push",
                    it.name
                );
            }
            ClientVerb::Unsubscribe(it) => {
                client_metrics::unsubscribe(&mut connect(&it.bootstrap)?, &it.name)?;
                eprintln!("subscription {:?} deleted", it.name);
            }
        }
        Ok(())
    }
}

impl ListClients {
    fn run(&self) -> Result<(), CliError> {
        if !(1..=1_000).contains(&self.limit) {
            let message = format!("--limit {} is refused: use 1 to 1000", self.limit);
            return Err(CliError::Refused(message));
        }
        let client = &mut connect(&self.bootstrap)?;
        let (all, missing) =
            client_metrics::slowest(client, &self.search, None, self.limit)?.partial();
        show(&all, self.format, || overview(&all.items))?;
        if all.total == 0 && self.search.is_empty() && all.nodes_without_metrics.is_empty() {
            eprintln!(
                "note: no client has pushed metrics; `streambus client subscribe NAME` asks for them"
            );
        }
        gaps::check(&missing)
    }
}

impl DescribeClient {
    fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let (all, missing) =
            client_metrics::slowest(client, "", Some(&self.instance), 3)?.partial();
        show(&all, self.format, || {
            all.items.iter().map(details).collect()
        })?;
        gaps::check(&missing)?;
        if all.items.is_empty() {
            return Err(CliError::Refused(format!(
                "client {} has not pushed lately; see `streambus client list`",
                self.instance
            )));
        }
        Ok(())
    }
}

/// Prints the clients, and notes on what they lack.
fn show(all: &ClientReports, format: Format, text: impl Fn() -> String) -> Result<(), CliError> {
    let text = match format {
        Format::Json => json::line(all),
        Format::Text if all.items.is_empty() => String::new(),
        Format::Text => text(),
    };
    print(&text).map_err(CliError::Output)?;
    for (client, problem) in all
        .items
        .iter()
        .filter_map(|it| Some((it, it.problem.as_ref()?)))
    {
        eprintln!("note: {}: {}", plain(&client.instance_id), plain(problem));
    }
    if all.total > all.items.len() {
        eprintln!(
            "note: these are the slowest {} of {} clients",
            all.items.len(),
            all.total
        );
    }
    for node in &all.nodes_without_metrics {
        eprintln!("note: node {node} asks for no metrics; start it with clients.metrics=true");
    }
    for node in &all.fenced_nodes {
        eprintln!(
            "note: node {node} is out of service; its clients are missing until they push to another node"
        );
    }
    for node in &all.full_nodes {
        eprintln!(
            "note: node {node} has dropped pushes, so clients may be missing; subscribe to fewer metrics or clients"
        );
    }
    Ok(())
}

fn overview(clients: &[ClientReport]) -> String {
    let ms = |figure: Option<f64>| match figure {
        Some(ms) if ms.abs() < PLAIN_MAX => format!("{ms:.1} ms"),
        Some(ms) => format!("{ms:.1e} ms"),
        None => "-".to_owned(),
    };
    let rows = clients.iter().map(|it| {
        let figures = it.figures;
        let age = duration(it.age_ms.into());
        let slow_in = match it.slow_in {
            Some(SlowPart::Queue) => "queue",
            Some(SlowPart::Wire) => "wire",
            Some(SlowPart::Loop) => "loop",
            None => "-",
        };
        let tenant = it
            .tenant
            .as_ref()
            .map_or_else(String::new, |id| format!("{id}/"));
        vec![
            plain(&it.client_id),
            slow_in.to_owned(),
            ms(figures.queue_ms),
            ms(figures.request_ms),
            ms(figures.commit_ms),
            ms(figures.fetch_ms),
            ms(figures.between_polls_ms),
            { figures.idle_ratio }.map_or_else(|| "-".to_owned(), |it| format!("{it:.2}")),
            plain(&format!("{tenant}{}", it.user)),
            if it.is_closed {
                format!("{age} ago, closed")
            } else {
                format!("{age} ago")
            },
            plain(&it.instance_id),
        ]
    });
    let heads = "CLIENT,SLOW IN,QUEUE,REQUEST,COMMIT,FETCH,POLLS,IDLE,USER,PUSHED,INSTANCE";
    table(
        &heads.split(',').collect::<Vec<_>>(),
        &rows.collect::<Vec<_>>(),
    )
}

fn details(client: &ClientReport) -> String {
    let rows = client.metrics.iter().map(|metric| {
        let labels = metric
            .labels
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        let labels = labels.collect::<Vec<_>>().join(" ");
        vec![
            plain(&metric.name),
            match metric.value {
                value if value.abs() < PLAIN_MAX => value.to_string(),
                value => format!("{value:e}"),
            },
            plain(&labels),
        ]
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_unstable();
    let origin = format!(
        "{} at {} pushes to node {}",
        client.software, client.address, client.node
    );
    let metrics = table(&["METRIC", "VALUE", "LABELS"], &rows);
    format!(
        "{}\n{}\n\n{metrics}",
        overview(std::slice::from_ref(client)),
        plain(&origin)
    )
}

#[derive(Serialize)]
struct ListedSubscription<'a> {
    name: &'a str,
    interval_ms: u64,
    #[serde(rename = "match")]
    selectors: Vec<&'a str>,
    metrics: Vec<&'a str>,
}

impl ListSubscriptions {
    fn run(&self) -> Result<(), CliError> {
        let all = client_metrics::subscriptions(&mut connect(&self.bootstrap)?)?;
        let rows = all.iter().map(|(name, settings)| {
            let [interval, selectors, metrics] =
                [INTERVAL, MATCH, METRICS].map(|it| settings.value(it).unwrap_or_default());
            (
                name,
                interval.trim().parse().unwrap_or(0),
                selectors,
                metrics,
            )
        });
        let text = if self.format == Format::Json {
            json::array(rows.map(
                |(name, interval_ms, selectors, metrics)| ListedSubscription {
                    name,
                    interval_ms,
                    selectors: list_items(selectors),
                    metrics: list_items(metrics),
                },
            ))
        } else {
            let rows = rows.map(|(name, interval_ms, selectors, metrics)| {
                vec![
                    plain(name),
                    match interval_ms % 1_000 {
                        0 => duration(interval_ms),
                        _ => format!("{interval_ms}ms"),
                    },
                    plain(selectors),
                    plain(metrics),
                ]
            });
            table(
                &["NAME", "INTERVAL", "MATCH", "METRICS"],
                &rows.collect::<Vec<_>>(),
            )
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}
