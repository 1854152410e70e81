//! The SQL process itself. Its first thread has the socket and the heartbeats, and runs no SQL.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

use rustix::process::{Signal, set_parent_process_death_signal};
use serde::Serialize;
use streambus_runtime::catch_async;
use streambus_sql::compile_here;
use streambus_telemetry::logs;
use tokio::sync::watch;
use tokio::time::timeout;

use super::link::{Conversation, Link, LinkSide};
use super::messages::{ChildRequest, Job, Order};
use super::select_memory::{MemoryClaim, SelectMemory};
use super::{ChildLimits, Suspect, Trail, relay, rows};
use crate::connector::Connector;
use crate::definition::Definition;
use crate::error::{RefusalKind, Result};
use crate::outline::{Explanation, Outline};
use crate::slices::SlicedThread;
use crate::worker::{Counts, Figures, LOOK_EVERY, Worker};

struct Inside {
    link: Link,
    limits: ChildLimits,
    trail: Arc<Trail>,
    /// For plans and `SELECT`s.
    one_off: SlicedThread,
    selects: Arc<SelectMemory>,
    /// The stored queries that the node wants run.
    stored: watch::Sender<BTreeMap<Suspect, Arc<Definition>>>,
    worker: OnceLock<()>,
}

/// Is the SQL process of the node that has started this one, until that node ends.
///
/// # Errors
/// If no node has started it, or the system refuses a limit or a thread.
pub fn run_sql_process(argument: &str) -> Result<(), Box<dyn Error>> {
    let (limits, is_careful): (ChildLimits, bool) = serde_json::from_str(argument)?;
    // If the node has ended before this, its socket says so.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    rustix::thread::set_name(c"streambus-sql")?;
    limits.impose()?;
    // A panic in a query is caught on its thread. After any other, the node starts a new process.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        report(info);
        if std::thread::current().name() == Some("main") {
            std::process::exit(1);
        }
    }));
    let _log = logs::start("info,streambus_streams=debug", logs::Format::Json)?;
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.local_addr()?;
    socket.set_nonblocking(true)?;
    let marks = io::stdout().as_fd().try_clone_to_owned()?;
    let trail = Arc::new(Trail::new(marks.into(), is_careful));
    let inside = Arc::new(Inside {
        link: Link::new(LinkSide::Child),
        limits,
        one_off: SlicedThread::start("query-once", Some(Arc::clone(&trail)))?,
        trail,
        selects: SelectMemory::new(limits.select_bytes()),
        stored: watch::Sender::default(),
        worker: OnceLock::new(),
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let _entered = runtime.enter();
    let accept = |node| drop(tokio::spawn(Arc::clone(&inside).serve(node)));
    runtime.block_on(
        inside
            .link
            .drive(tokio::net::UnixStream::from_std(socket)?, accept),
    );
    Ok(())
}

impl Inside {
    async fn serve(self: Arc<Self>, mut node: Conversation) -> io::Result<()> {
        let Some(Order {
            owner,
            suspect,
            job,
        }) = node.hear().await?
        else {
            return Ok(());
        };
        if let Job::Run { query, worker } = job {
            self.worker
                .get_or_init(|| drop(tokio::spawn(Arc::clone(&self).work(worker))));
            let query = Arc::<Definition>::from(query);
            self.stored
                .send_modify(|all| drop(all.insert(suspect, Arc::clone(&query))));
            let _ = node.hear::<()>().await;
            // A later order for the same query may have taken its place.
            self.stored
                .send_modify(|all| all.retain(|_, one| !Arc::ptr_eq(one, &query)));
            return Ok(());
        }
        let connector = relay::connector(&self.link, &owner);
        let memory = self.selects.claim(owner.tenant.clone());
        let work = async move {
            let done = catch_async(carry_out(job, memory, &connector, &mut node)).await;
            if let Err(error) = done.unwrap_or_else(|panicked| Err(panicked.into())) {
                // The node may have given up.
                let _ = node.say(&Err::<(), _>(error)).await;
            }
        };
        let _ = self.one_off.run(&owner, suspect, work).await;
        Ok(())
    }

    async fn work(self: Arc<Self>, name: String) {
        let mut worker = Worker::new(self.limits.worker(name), Some(Arc::clone(&self.trail)));
        let mut stored = self.stored.subscribe();
        let mut sent = None;
        loop {
            let connector = |query: &Definition| relay::connector(&self.link, &query.owner);
            let figures = worker.follow(stored.borrow_and_update().values(), connector);
            if sent != Some(figures)
                && let Some(mut node) = self.link.open()
            {
                let _ = node.say(&ChildRequest::Count(figures)).await;
                sent = Some(Figures {
                    counts: Counts::default(),
                    ..figures
                });
            }
            let _ = timeout(LOOK_EVERY, stored.changed()).await;
        }
    }
}

async fn carry_out(
    job: Job,
    memory: MemoryClaim,
    connector: &Connector,
    node: &mut Conversation,
) -> Result<()> {
    match job {
        // Its caller has left while it waited for its turn.
        _ if node.is_readable() => Ok(()),
        Job::Outline { sql, version } => {
            answer(node, Outline::of(&compile_here(&sql, version)?)).await
        }
        Job::Explain {
            query,
            statuses,
            sources,
        } => answer(node, Explanation::of(&query, statuses.as_deref(), sources)?).await,
        Job::CheckSources(check) => answer(node, Box::pin(check.run(connector)).await?).await,
        Job::CheckSink(check) => {
            check.run()?;
            answer(node, ()).await
        }
        Job::CheckJoins(check) => {
            check.run()?;
            answer(node, ()).await
        }
        Job::CheckReplacement(replacement) => {
            replacement.compare_plans()?;
            answer(node, ()).await
        }
        Job::Select(select) => Box::pin(rows::select(select, memory, connector, node)).await,
        Job::Run { .. } => unreachable!("the worker has it"),
    }
}

pub(super) async fn answer(node: &mut Conversation, value: impl Serialize + Sync) -> Result<()> {
    let said = node.say(&Result::<_>::Ok(value)).await;
    said.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => RefusalKind::Invalid.because("the plan is too large to show"),
        _ => RefusalKind::Unavailable.because("the caller has left"),
    })
}
