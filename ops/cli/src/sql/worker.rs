//! `streambus query worker`: runs tasks in a process of its own.

use argh::{ArgsInfo, FromArgs};
use streambus_streams::ExternalWorker;
use streambus_telemetry::logs;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::interrupt::stop_flag;
use streambus_terminal::profile;

use super::size;
use crate::CliError;
use crate::connect::connect;

/// Run tasks of the queries that your login has created, until Ctrl-C.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "worker")]
pub(super) struct RunWorker {
    /// run only this query; may be repeated (default: all of yours)
    #[argh(option)]
    query: Vec<String>,
    /// what `query describe` calls this worker (default: a random name)
    #[argh(option)]
    name: Option<String>,
    /// threads that run tasks (default: one for each CPU)
    #[argh(option)]
    threads: Option<usize>,
    /// the most state of all its tasks together (default: 1GiB)
    #[argh(option, default = "1 << 30", from_str_fn(size))]
    state_limit: u64,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl RunWorker {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let worker = ExternalWorker::new(
            self.name.clone(),
            self.threads,
            self.state_limit,
            self.query.clone(),
        )?;
        // A wrong address or login is an error now. Later, the worker waits for the cluster.
        ExternalWorker::check_login(&mut connect(&self.bootstrap)?)?;
        let refused = |error: &dyn std::fmt::Display| CliError::Refused(error.to_string());
        let stop = stop_flag().map_err(CliError::Signals)?;
        let _log = logs::start("info", logs::Format::Auto).map_err(|error| refused(&error))?;
        let security = profile::current()?.security;
        worker
            .run(self.bootstrap.clone(), security, &stop)
            .map_err(|error| refused(&error))
    }
}
