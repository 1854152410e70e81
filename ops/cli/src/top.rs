//! `streambus top`: the load of cores, topics and groups, from the metrics of nodes.

mod sample;
mod view;

use std::io::IsTerminal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgValue, FromArgs};
use console::Term;
use streambus_terminal::http::HttpClient;
use streambus_terminal::output::draw;
use streambus_terminal::{Format, interrupt};

use crate::CliError;
use crate::health::{ADMIN, PATIENCE, get};
use crate::time::Age;
use sample::Sample;
use view::Overview;

/// The longest answer of `/metrics` that is accepted.
const METRICS_BYTES_MAX: u64 = 256 << 20;
/// How soon Ctrl-C takes effect. It is also the shortest interval.
const STEP: Duration = Duration::from_millis(100);
/// Switch a terminal to its second screen without a cursor, and back.
const ENTER_SCREEN: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE_SCREEN: &str = "\x1b[?25h\x1b[?1049l";

/// Show the load of cores, topics and groups: live in a terminal until Ctrl-C, once in a pipe.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "top")]
pub struct TopCommand {
    /// a node's admin address as HOST:PORT, or https://HOST:PORT with the TLS of the profile; may
    /// be repeated (default: 127.0.0.1:9644)
    #[argh(option)]
    admin: Vec<String>,
    /// the time over which rates are measured (default: 1s)
    #[argh(option, default = "Age { ms: 1_000 }")]
    interval: Age,
    /// the order of topics: in, out, size or name (default: in)
    #[argh(option, default = "TopicOrder::In")]
    sort: TopicOrder,
    /// show it once, also in a terminal
    #[argh(switch)]
    once: bool,
    /// show it again after each interval, also in a pipe or as JSON
    #[argh(switch)]
    watch: bool,
    /// text or json (one object a line)
    #[argh(option, default = "Format::Text")]
    format: Format,
}

#[derive(Debug, Clone, Copy, FromArgValue)]
enum TopicOrder {
    In,
    Out,
    Size,
    Name,
}

type Samples = Vec<Result<Sample, String>>;

impl TopCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`] if no node answers at first, ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        if Duration::from_millis(self.interval.ms) < STEP || (self.once && self.watch) {
            let why = "give an --interval of 100ms or more, and not both --once and --watch";
            return Err(CliError::Refused(why.to_owned()));
        }
        let first = self.samples(&[]);
        if let (Some(Err(why)), true) = (first.first(), first.iter().all(Result::is_err)) {
            return Err(CliError::Refused(format!(
                "{why}; is a node running whose admin.address this is? --admin names another"
            )));
        }
        for sample in first.iter().flatten().filter(|it| it.lacks_names()) {
            eprintln!(
                "{} shows topics and groups only to a user who may describe the cluster; give that user's --profile, and beyond this machine put https:// or http:// in front of --admin",
                sample.admin
            );
        }
        let is_live = std::io::stdout().is_terminal() && self.format == Format::Text && !self.once;
        let stop = interrupt::stop_flag().map_err(CliError::Signals)?;
        if !is_live {
            return self.follow(first, false, &stop);
        }
        draw(ENTER_SCREEN).map_err(CliError::Output)?;
        let followed = self.follow(first, true, &stop);
        draw(LEAVE_SCREEN).map_err(CliError::Output)?;
        followed
    }

    fn follow(
        &self,
        mut before: Samples,
        is_live: bool,
        stop: &AtomicBool,
    ) -> Result<(), CliError> {
        loop {
            let began = Instant::now();
            while began.elapsed() < Duration::from_millis(self.interval.ms) {
                if stop.load(Ordering::Relaxed) {
                    return Ok(());
                }
                std::thread::sleep(STEP);
            }
            let now = self.samples(if is_live || self.watch { &[] } else { &before });
            let overview = Overview::between(&before, &now, self.sort);
            let text = match self.format {
                Format::Json => overview.to_json(),
                Format::Text if is_live => {
                    let (rows, columns) = Term::stdout().size();
                    overview.to_screen(rows.into(), columns.into())
                }
                Format::Text => overview.to_text(usize::MAX) + if self.watch { "\n" } else { "" },
            };
            if !draw(&text).map_err(CliError::Output)? || !(is_live || self.watch) {
                return Ok(());
            }
            before = now;
        }
    }

    /// Asks all nodes at once, so that one that hangs does not skew the rates of the others.
    /// It does not wait again for those that have failed in `earlier`.
    fn samples(&self, earlier: &[Result<Sample, String>]) -> Samples {
        let mut admins: Vec<&str> = self.admin.iter().flat_map(|it| it.split(',')).collect();
        if admins.is_empty() {
            admins.push(ADMIN);
        }
        std::thread::scope(|scope| {
            let asked = admins.iter().enumerate().map(|(at, admin)| {
                scope.spawn(move || match earlier.get(at) {
                    Some(Err(why)) => Err(why.clone()),
                    _ => take_sample(admin),
                })
            });
            let asked: Vec<_> = asked.collect();
            let answers = asked.into_iter().map(std::thread::ScopedJoinHandle::join);
            answers
                .map(|answer| answer.expect("asking does not panic"))
                .collect()
        })
    }
}

/// Reads the metrics of a node. The profile's login goes only to a node that hides names.
fn take_sample(admin: &str) -> Result<Sample, String> {
    let text = get(admin, "/metrics", METRICS_BYTES_MAX);
    let text = text.map_err(|why| format!("cannot ask {admin}: {why}"))?;
    let anonymous = Sample::parse(admin, &text, Instant::now());
    if !anonymous.lacks_names() {
        return Ok(anonymous);
    }
    let whole = HttpClient::of_admin_with_login(admin).and_then(|http| {
        http.with_limits(PATIENCE, METRICS_BYTES_MAX)
            .page("/metrics")
    });
    Ok(whole.map_or(anonymous, |text| {
        Sample::parse(admin, &text, Instant::now())
    }))
}
