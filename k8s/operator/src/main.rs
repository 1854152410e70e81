//! The operator: it runs StreamBus clusters on Kubernetes, and what is inside them.
//!
//! Each pass reads the facts, decides in a pure function, and carries the decision out. Nothing is
//! remembered between passes, so the operator may be killed at any moment.
//!
//! | File | What it does |
//! |---|---|
//! | `passes` | decides when a pass runs |
//! | `cluster` | the cluster resource; its rules are in `cluster/plan.rs` |
//! | `contents` | the resources for topics, users, schemas, tenants and mirrors |
//! | `lease` | elects the replica that acts |
//! | `status` | conditions and events |
//! | `kubernetes`, `brokers` | the clients of the two APIs |

mod brokers;
mod cluster;
mod contents;
mod error;
mod kubernetes;
mod lease;
mod passes;
mod status;

use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};

use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::lease::Lease;

const USAGE: &str = "\
Usage: streambus-operator --identity=NAME [--namespace=NAME]

Run StreamBus clusters, and what is inside them, on Kubernetes.

Options:
  --identity    this replica's name in the election; no two replicas may share it
  --namespace   the only namespace to look at (default: all)
  --version     show the version

It connects as its Pod's service account, or else with the file that KUBECONFIG names.";

/// What the command line asks for.
#[derive(Debug, PartialEq, Eq)]
enum Request {
    Print(&'static str),
    Run {
        identity: String,
        namespace: Option<String>,
    },
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Request, String> {
    let (mut identity, mut namespace) = (None, None);
    while let Some(argument) = arguments.next() {
        let (flag, value) = match argument.split_once('=') {
            Some((flag, value)) => (flag, Some(value.to_owned())),
            None => (argument.as_str(), None),
        };
        let place = match flag {
            "-h" | "--help" => return Ok(Request::Print(USAGE)),
            "--version" => return Ok(Request::Print(env!("CARGO_PKG_VERSION"))),
            "--identity" => &mut identity,
            "--namespace" => &mut namespace,
            _ => return Err(format!("{flag} is no flag of the operator")),
        };
        let value = value.or_else(|| arguments.next());
        let value = value.filter(|value| !value.is_empty());
        *place = Some(value.ok_or_else(|| format!("{flag} needs a value"))?);
    }
    let identity = identity.ok_or("--identity is missing")?;
    Ok(Request::Run {
        identity,
        namespace,
    })
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let (identity, namespace) = match parse(std::env::args().skip(1)) {
        Ok(Request::Run {
            identity,
            namespace,
        }) => (identity, namespace),
        Ok(Request::Print(text)) => {
            println!("{text}");
            return ExitCode::SUCCESS;
        }
        Err(why) => {
            eprintln!("{why}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr);
    log.with_target(false).init();
    match Box::pin(run(identity, namespace.as_deref())).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Waits for the lease, and works until it is lost or a signal arrives.
async fn run(identity: String, namespace: Option<&str>) -> Result<(), Error> {
    let listen = |kind| signal(kind).expect("a runtime can listen for these signals");
    let mut terminate = listen(SignalKind::terminate());
    let mut interrupt = listen(SignalKind::interrupt());
    let kubernetes = Kubernetes::connect().await?;
    let lease = Lease::new(&kubernetes, identity);
    let lead = async {
        let acquired = lease.acquire().await;
        tokio::select! {
            lost = lease.hold(acquired) => lost,
            never = Box::pin(passes::run(&kubernetes, namespace)) => match never {},
        }
    };
    tokio::select! {
        lost = Box::pin(lead) => return Err(lost),
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    lease.release().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_take_their_values_in_both_forms() {
        let parsed = |line: &str| parse(line.split_whitespace().map(str::to_owned));
        let run = Request::Run {
            identity: "a".to_owned(),
            namespace: Some("b".to_owned()),
        };
        assert_eq!(parsed("--identity=a --namespace b"), Ok(run));
        for (line, why) in [
            ("", "--identity is missing"),
            ("--identity=", "--identity needs a value"),
            ("--identity=a --namespace", "--namespace needs a value"),
            ("--id=a", "--id is no flag of the operator"),
        ] {
            assert_eq!(parsed(line), Err(why.to_owned()));
        }
    }

    #[test]
    fn the_lints_and_the_version_are_those_of_the_broker() {
        let own = include_str!("../Cargo.toml");
        let broker = include_str!("../../../Cargo.toml").replace("[workspace.", "[");
        for section in ["[lints.rust]", "[lints.clippy]"] {
            let body = |text: &str| {
                let rest = text.split_once(section).unwrap().1;
                rest.split_once("\n\n").unwrap().0.to_owned()
            };
            assert_eq!(body(own), body(&broker));
        }
        let version = format!("\nversion = \"{}\"\n", env!("CARGO_PKG_VERSION"));
        assert!(broker.contains(&version), "{version}");
    }
}
