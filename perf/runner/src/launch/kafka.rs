//! Fetches Apache Kafka, and prepares its nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::{NodePlace, Product, last_words};
use crate::error::{Context, PerfError};
use crate::run::Runner;

/// Names the jars and their version.
const POM: &str = include_str!("../../../comparison/kafka/pom.xml");
/// Any 16 bytes in Base64 will do.
const CLUSTER_ID: &str = "c3RyZWFtYnVzLXBlcmYtMA";
/// The memory and the collector that Kafka's start script chooses.
const JVM_OPTIONS: &str = "-Xms1G -Xmx1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent";
const LOGGING: &str = "rootLogger.level=WARN\nrootLogger.appenderRef.out.ref=out\n\
    appender.out.type=Console\nappender.out.name=out\nappender.out.layout.type=PatternLayout\n";

/// The folder of Kafka's jars in the user's cache. The first call fetches them with Maven.
pub(super) fn jars(runner: &Runner) -> Result<PathBuf, PerfError> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let home = || Some(Path::new(&variable("HOME")?).join(".cache"));
    let cache = variable("XDG_CACHE_HOME").map(PathBuf::from).or_else(home);
    let cache = cache.ok_or("HOME is not set; name a folder of jars, as in kafka=DIR");
    let cache = cache.cannot("fetch Kafka")?.join("streambus");
    let after_name = POM.split("kafka_2.13").nth(1);
    let version = after_name.and_then(|text| text.split(['>', '<']).nth(4));
    let name = format!("kafka-{}", version.expect("the file names a version"));
    let jars = cache.join(&name);
    if jars.is_dir() {
        return Ok(jars);
    }
    runner.say(&format!(
        "fetching {name} with Maven, into {}",
        jars.display()
    ));
    let prepare = || {
        fs::create_dir_all(&cache)?;
        let work = tempfile::tempdir_in(&cache)?;
        fs::write(work.path().join("pom.xml"), POM).map(|()| work)
    };
    let work = prepare().cannot(format_args!("write to {}", cache.display()))?;
    let mut maven = Command::new("mvn");
    maven.args([
        "-q",
        "-B",
        "dependency:copy-dependencies",
        "-DoutputDirectory=jars",
    ]);
    let remedy = "fetch Kafka with Maven (install it, or name a folder of jars, as in kafka=DIR)";
    succeed(maven.current_dir(work.path())).cannot(remedy)?;
    fs::rename(work.path().join("jars"), &jars).cannot("keep Kafka's jars")?;
    Ok(jars)
}

/// Formats a node that is broker and controller, and returns the command that starts it. Its
/// settings are Kafka's defaults, except where a cluster of this size needs others.
pub(super) fn node(
    jars: &Path,
    places: &[NodePlace],
    id: usize,
    settings: &[String],
) -> Result<Command, PerfError> {
    let own = &places[id];
    let voters = places.iter().enumerate();
    let voters: Vec<_> = voters
        .map(|(id, one)| format!("{id}@{}", one.peers()))
        .collect();
    let replicas = places.len().min(3);
    let in_sync = places.len().min(2);
    let (listener, relayed) = own.relay.map_or_else(Default::default, |relay| {
        let names = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICAS:PLAINTEXT";
        let settings = format!(
            "advertised.listeners=PLAINTEXT://{},REPLICAS://{relay}\n\
             inter.broker.listener.name=REPLICAS\nlistener.security.protocol.map={names}\n",
            own.clients()
        );
        (
            format!(",REPLICAS://{}", own.replicas(Product::Kafka)),
            settings,
        )
    });
    let properties = format!(
        "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://{},CONTROLLER://{}{listener}\n\
         controller.listener.names=CONTROLLER\n{relayed}\
         log.dirs=data\ndefault.replication.factor={replicas}\n\
         offsets.topic.replication.factor={replicas}\n\
         transaction.state.log.replication.factor={replicas}\n\
         transaction.state.log.min.isr={in_sync}\n\
         share.coordinator.state.topic.replication.factor={replicas}\n\
         share.coordinator.state.topic.min.isr={in_sync}\n\
         # The next run needs the disk that a deleted topic would hold for a minute.\n\
         log.segment.delete.delay.ms=1000\nlog.initial.task.delay.ms=1000\n\
         # As often as StreamBus applies retention by size.\n\
         log.retention.check.interval.ms=10000\n{}\n",
        voters.join(","),
        own.clients(),
        own.peers(),
        settings.join("\n")
    );
    for (name, text) in [
        ("server.properties", &*properties),
        ("log4j2.properties", LOGGING),
    ] {
        fs::write(own.home.join(name), text).cannot(format_args!("write Kafka's {name}"))?;
    }
    let java = || {
        let mut java = Command::new("java");
        java.current_dir(&own.home).arg("-cp").arg(jars.join("*"));
        java.arg("-Dlog4j2.configurationFile=log4j2.properties");
        java
    };
    let format = ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID];
    let formatted = succeed(java().args(format).args(["-c", "server.properties"]));
    formatted.cannot("format Kafka's storage with Java (17 or later)")?;
    let mut start = java();
    start.args(JVM_OPTIONS.split(' '));
    start.args(["kafka.Kafka", "server.properties"]);
    Ok(start)
}

/// Runs a command. The error has its last words.
fn succeed(command: &mut Command) -> Result<(), String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|error| error.to_string())?;
    let said = || last_words(&[output.stdout, output.stderr].concat());
    output.status.success().then_some(()).ok_or_else(said)
}
