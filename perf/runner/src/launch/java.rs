//! Starts Kafka's Java client as an agent on this machine.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use argh::FromArgValue;

use super::{kafka, last_words};
use crate::error::{Context, PerfError};
use crate::run::Runner;

const SOURCE: &str = include_str!("JavaAgent.java");

/// The folder of Kafka's jars. `None` for those that the runner fetches.
#[derive(Debug, Clone)]
pub(crate) struct JavaJars(Option<PathBuf>);

impl FromArgValue for JavaJars {
    fn from_arg_value(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            None if text == "java" => Ok(JavaJars(None)),
            Some(("java", folder)) if has_client(folder) => Ok(JavaJars(Some(folder.into()))),
            _ => Err(
                "expected java, or java=FOLDER with all jars of a Kafka, such as its libs"
                    .to_owned(),
            ),
        }
    }
}

fn has_client(folder: &str) -> bool {
    let mut files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.any(|file| {
        file.file_name()
            .to_string_lossy()
            .starts_with("kafka-clients")
    })
}

/// One JVM for all runs of a command, so that it stays warm. It ends with its standard input.
#[derive(Debug)]
pub(crate) struct JavaClient {
    pub(crate) address: String,
    pub(crate) token: String,
    process: Child,
}

impl JavaClient {
    pub(crate) fn start(runner: &Runner, jars: &JavaJars) -> Result<Self, PerfError> {
        let jars = jars.0.clone().map_or_else(|| kafka::jars(runner), Ok)?;
        let start = || -> std::io::Result<JavaClient> {
            // The JVM has compiled its source when it prints its address.
            let home = tempfile::tempdir()?;
            let source = home.path().join("JavaAgent.java");
            let log = home.path().join("log");
            fs::write(&source, SOURCE)?;
            let mut java = Command::new("java");
            java.arg("-cp").arg(jars.join("*")).arg(source);
            java.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut process = java.stderr(File::create(&log)?).spawn()?;
            let mut line = String::new();
            BufReader::new(process.stdout.take().expect("it is piped")).read_line(&mut line)?;
            let Some((address, token)) = line.trim().split_once(' ') else {
                process.wait()?;
                return Err(std::io::Error::other(last_words(&fs::read(log)?)));
            };
            Ok(JavaClient {
                address: address.to_owned(),
                token: token.to_owned(),
                process,
            })
        };
        start().cannot("start Kafka's client (it needs a JDK, 17 or later)")
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for JavaClient {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
