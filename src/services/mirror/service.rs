//! Starts and ends the threads of each link, as the metadata says.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use streambus_client::mirror::{MirrorChange, MirrorLink, MirrorQuery, MirroredTopic, Mirrors};
use streambus_proto::in_process::Entry;
use streambus_runtime::{Service, ServiceThread, StopSignal, ThreadRefused};
use streambus_telemetry::{Doorbell, MirrorMetrics, Registry};

use crate::error::Result;
use crate::link::{ActiveLink, LocalClient, spawn};
use crate::options::{LinkOptions, latest_mirrors, topics_of_link};
use crate::{follow, pull};

/// How often a node with links asks its broker for changes of the metadata.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The command that began a switch normally completes it. After this time, the service does.
const SETTLE_AFTER: Duration = Duration::from_secs(2);

/// The mirror service of one node. Without links, the service is one sleeping thread. Dropping the
/// service ends all its threads.
pub struct MirrorService {
    _thread: ServiceThread,
}

impl MirrorService {
    /// Starts the supervisor's thread. The node need not serve requests yet.
    ///
    /// # Errors
    /// If the operating system refuses to start the thread.
    pub fn start(
        entry: Arc<dyn Entry>,
        links_changed: Arc<Doorbell>,
        metrics: Registry,
    ) -> Result<MirrorService, ThreadRefused> {
        let service = Service::new("mirror", &metrics);
        let thread = service.clone().supervise("mirror", move |stop| {
            loop {
                let supervisor = Supervisor {
                    local: LocalClient::new(&entry),
                    entry: Arc::clone(&entry),
                    metrics: metrics.clone(),
                    mirrors: None,
                    links: BTreeMap::new(),
                    is_settling: Arc::default(),
                };
                supervisor.run(&service, stop)?;
                if stop.block_on(links_changed.rung()).is_none() {
                    return Ok(());
                }
            }
        });
        Ok(MirrorService { _thread: thread? })
    }
}

/// Keeps one [`ActiveLink`] running for each link in the metadata.
struct Supervisor {
    entry: Arc<dyn Entry>,
    local: LocalClient,
    metrics: Registry,
    /// The links and their topics at the last change of the metadata.
    mirrors: Option<Mirrors>,
    links: BTreeMap<String, Arc<ActiveLink>>,
    /// Whether a thread runs [`settle_topics`]. At most one does.
    is_settling: Arc<AtomicBool>,
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        for link in self.links.values() {
            link.shut_down();
        }
    }
}

impl Supervisor {
    /// Runs while the cluster has links, and fails after a panic on a link's thread. A restart
    /// loses nothing, because each mirror continues at the end of its own log.
    fn run(mut self, service: &Service, stop: &StopSignal) -> Result<(), String> {
        let panics = service.panics();
        while self.entry.has_mirror_links() && stop.sleep(POLL_INTERVAL) {
            if service.panics() > panics {
                return Err("a panic on a thread of a link".to_owned());
            }
            if let Err(error) = self.reconcile_links() {
                tracing::debug!(%error, "the mirror service cannot read the links");
            }
        }
        Ok(())
    }

    /// Starts, restarts and stops links to match the metadata, and updates their metrics.
    fn reconcile_links(&mut self) -> Result<()> {
        for link in self.links.values() {
            link.update_metrics();
        }
        let query = MirrorQuery {
            with_secrets: true,
            known_index: self.mirrors.as_ref().map(|known| known.index),
            ..MirrorQuery::default()
        };
        let mirrors = self.local.client()?.describe_mirrors(&query)?;
        if Some(mirrors.index) != query.known_index {
            let is_gone =
                |name: &String, _: &mut _| mirrors.links.iter().all(|it| it.name != *name);
            for (_, link) in self.links.extract_if(.., is_gone) {
                link.shut_down();
            }
            for link in &mirrors.links {
                if let Err(error) = self.reconcile_link(link, &mirrors) {
                    tracing::error!(link = link.name, %error, "a link cannot start");
                }
            }
            self.mirrors = Some(mirrors);
        }
        let needs_settling = self
            .mirrors
            .as_ref()
            .is_some_and(|all| !unsettled_topics(all).is_empty());
        if needs_settling && !self.is_settling.swap(true, Ordering::Relaxed) {
            let mut local = LocalClient::new(&self.entry);
            let is_settling = Arc::clone(&self.is_settling);
            let started = spawn("mirror-settle", move || {
                std::thread::sleep(SETTLE_AFTER);
                if let Err(error) = settle_topics(&mut local) {
                    tracing::warn!(%error, "a mirrored topic cannot complete its switch yet");
                }
                is_settling.store(false, Ordering::Relaxed);
            });
            if let Err(error) = started {
                self.is_settling.store(false, Ordering::Relaxed);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Starts a link, or restarts it if its settings have changed. A link that has ended runs only
    /// while it has a job.
    fn reconcile_link(&mut self, link: &MirrorLink, mirrors: &Mirrors) -> Result<()> {
        let options = LinkOptions::from_link(link);
        let mut running = self.links.get(&link.name).cloned();
        let is_current =
            |old: &ActiveLink| options.as_ref().is_ok_and(|it| old.is_up_to_date(link, it));
        if let Some(old) = running.take_if(|old| !is_current(old)) {
            old.shut_down();
            self.links.remove(&link.name);
        }
        let options = options?;
        if options.ending.is_some() && options.job.is_none() {
            return Ok(());
        }
        let topics = topics_of_link(mirrors, &link.name)
            .into_iter()
            .cloned()
            .collect();
        let active = match running {
            Some(active) => active,
            None => self.start_link(link, &options)?,
        };
        active.update(options.is_paused || options.ending.is_some(), topics);
        self.links.insert(link.name.clone(), active);
        Ok(())
    }

    fn start_link(&self, link: &MirrorLink, options: &LinkOptions) -> Result<Arc<ActiveLink>> {
        let metrics = MirrorMetrics::new(&self.metrics, &link.name);
        let active = Arc::new(ActiveLink::new(link, options, &self.entry, metrics)?);
        let pulled = Arc::clone(&active);
        let followed = Arc::clone(&active);
        let dispatcher = spawn("mirror-link", move || pull::dispatch(&pulled))?;
        active.dispatcher.get_or_init(|| dispatcher);
        if let Err(error) = spawn("mirror-follow", move || follow::run(&followed)) {
            active.shut_down();
            return Err(error);
        }
        Ok(active)
    }
}

/// The topics in the middle of a switch or a truncation, and the mirrors of links that have ended.
fn unsettled_topics(mirrors: &Mirrors) -> Vec<&MirroredTopic> {
    let of_link = |link: &MirrorLink| {
        let has_ended = LinkOptions::from_link(link).is_ok_and(|options| options.ending.is_some());
        let mut topics = topics_of_link(mirrors, &link.name);
        topics.retain(|topic| topic.state.is_unsettled() || (has_ended && topic.state.is_mirror()));
        topics
    };
    mirrors.links.iter().flat_map(of_link).collect()
}

/// Completes the switches and truncations that a command began before it crashed.
fn settle_topics(local: &mut LocalClient) -> Result<()> {
    let client = local.client()?;
    let mirrors = latest_mirrors(client, false)?;
    let mut outcome = Ok(());
    for topic in unsettled_topics(&mirrors) {
        let step = if topic.state.is_unsettled() {
            client.settle_mirror(&topic.name).map(drop)
        } else {
            client.alter_mirror(
                &topic.name,
                &MirrorChange::Switch { source_epoch: None },
                false,
            )
        };
        outcome = outcome.and(step);
    }
    Ok(outcome?)
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::AtomicU32;
    use std::sync::mpsc::{Sender, channel};

    use streambus_proto::in_process::{Caller, Channel};

    use super::*;

    /// The first connection panics on the caller's thread, and the second on another thread.
    #[derive(Debug)]
    struct FaultyNode(AtomicU32, Sender<()>);

    impl Entry for FaultyNode {
        fn open(&self, _: &Caller, _: &str, _: u16) -> Option<io::Result<Box<dyn Channel>>> {
            match self.0.fetch_add(1, Ordering::Relaxed) {
                0 => panic!("planned"),
                1 => drop(spawn("test", || panic!("planned"))),
                _ => drop(self.1.send(())),
            }
            Some(Err(io::ErrorKind::ConnectionRefused.into()))
        }

        fn has_mirror_links(&self) -> bool {
            true
        }
    }

    #[test]
    fn a_panic_on_any_of_its_threads_restarts_the_service() {
        let metrics = Registry::new();
        let (opens, opened) = channel();
        let node = Arc::new(FaultyNode(AtomicU32::new(0), opens));
        let _service = MirrorService::start(node, Arc::default(), metrics.clone()).unwrap();
        let restarted = "restarts_total{service=\"mirror\"} 2";
        assert!(
            opened
                .iter()
                .take(300)
                .any(|()| metrics.render().contains(restarted))
        );
    }
}
