//! The tickets of a login with Kerberos. The system's library blocks while it waits for a KDC, so
//! each login has a thread that gets them.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;

use streambus_auth::files;
use streambus_gssapi::{Cause, GssError, Initiation, Initiator, Keytab, TicketSource};

use super::{Kerberos, KerberosCredentials, refused_keys};

/// The connections that wait for a ticket. Further ones fail, and are tried again.
const WAITING_MAX: usize = 4_096;

/// Why there is no ticket, with the remedy.
pub(crate) enum TicketError {
    /// A later attempt may succeed.
    Unavailable(String),
    Refused(String),
}

pub(crate) const NO_KDC_REMEDY: &str = "start the KDC, or correct its address in krb5.conf";

impl From<GssError> for TicketError {
    fn from(error: GssError) -> TicketError {
        let remedy = match error.cause {
            Cause::NoKdc => return TicketError::Unavailable(format!("{error}; {NO_KDC_REMEDY}")),
            Cause::NoLibrary => return TicketError::Refused(error.to_string()),
            Cause::UnknownClient => "correct the principal, or create it at the KDC",
            Cause::Locked => "unlock or renew the principal at the KDC",
            Cause::UnknownService => {
                "check the service's name, and name the broker by the host in its keytab"
            }
            Cause::WrongKey => "get a keytab with the KDC's current key",
            Cause::NoTicket | Cause::Expired => "run kinit, or use a keytab",
            Cause::ClockSkew => "synchronize the clocks of this machine and the KDC",
            Cause::Replay | Cause::Other => {
                "check krb5.conf; KRB5_TRACE=/dev/stderr shows each step"
            }
        };
        TicketError::Refused(format!("{error}; {remedy}"))
    }
}

/// A login that has begun, and its first message.
pub(crate) type Begun = Result<(Initiation, Vec<u8>), TicketError>;

/// The request for a ticket. The thread skips one that was dropped.
pub(crate) struct TicketRequest {
    tickets: Arc<Tickets>,
    host: String,
    result: Mutex<Option<Begun>>,
}

impl TicketRequest {
    /// The result, once it is there.
    pub(crate) fn take(&self) -> Option<Begun> {
        self.result
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
    }

    fn serve(&self) {
        let begun = self.tickets.ask(&self.host, Initiator::begin);
        *self.result.lock().unwrap_or_else(PoisonError::into_inner) = Some(begun);
    }
}

/// What all connections of a login share.
pub(crate) struct Tickets {
    settings: Kerberos,
    pub(crate) initiator: Initiator,
    /// The thread starts with the first request, and ends with the login.
    queue: Mutex<Option<SyncSender<Weak<TicketRequest>>>>,
}

impl Tickets {
    pub(crate) fn new(settings: Kerberos) -> Tickets {
        Tickets {
            settings,
            initiator: Initiator::default(),
            queue: Mutex::default(),
        }
    }

    pub(crate) fn request(self: &Arc<Self>, host: &str) -> Result<Arc<TicketRequest>, TicketError> {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        if queue.is_none() {
            let (sender, requests) = sync_channel::<Weak<TicketRequest>>(WAITING_MAX);
            let serve = move || {
                requests
                    .iter()
                    .filter_map(|it| it.upgrade())
                    .for_each(|it| it.serve());
            };
            let started = thread::Builder::new()
                .name("kerberos".to_owned())
                .spawn(serve);
            started.map_err(|error| {
                TicketError::Unavailable(format!("no thread can start: {error}"))
            })?;
            *queue = Some(sender);
        }
        let request = Arc::new(TicketRequest {
            tickets: Arc::clone(self),
            host: host.to_owned(),
            result: Mutex::default(),
        });
        let sent = queue
            .as_ref()
            .and_then(|it| it.try_send(Arc::downgrade(&request)).ok());
        let full = || format!("{WAITING_MAX} connections wait for a ticket; {NO_KDC_REMEDY}");
        sent.map(|()| request)
            .ok_or_else(|| TicketError::Unavailable(full()))
    }

    /// Calls the initiator with the login's source of tickets. This may wait for a KDC.
    pub(crate) fn ask<T>(
        &self,
        host: &str,
        call: fn(&Initiator, &TicketSource<'_>, &str) -> Result<T, GssError>,
    ) -> Result<T, TicketError> {
        let principal = self.settings.principal.as_deref();
        let keytab = |name: &str, bytes: &[u8]| {
            let own = Keytab::parse(bytes).and_then(|all| all.of_client(principal));
            own.map(TicketSource::Keytab)
                .map_err(|why| TicketError::Refused(format!("{name} {why}")))
        };
        let source = match &self.settings.credentials {
            KerberosCredentials::DefaultCache => TicketSource::Cache {
                name: None,
                principal,
            },
            KerberosCredentials::Cache(name) => TicketSource::Cache {
                name: Some(name),
                principal,
            },
            KerberosCredentials::Keytab(bytes) => keytab("the keytab", bytes)?,
            KerberosCredentials::KeytabFile(path) => {
                let bytes =
                    files::read(path).map_err(|why| TicketError::Refused(why.to_string()))?;
                keytab(&path.to_string_lossy(), &bytes)?
            }
        };
        let service = self.settings.service_name.as_deref().unwrap_or("kafka");
        let begin = || call(&self.initiator, &source, &format!("{service}@{host}"));
        Ok(match &source {
            TicketSource::Keytab(keys) => refused_keys::unless_refused(keys, begin),
            TicketSource::Cache { .. } => begin(),
        }?)
    }
}
