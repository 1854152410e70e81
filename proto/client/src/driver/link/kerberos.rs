//! The login with a ticket of Kerberos.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use streambus_proto::error_code::ErrorCode;

use super::Link;
use super::login::CREDENTIAL_WAIT_MS;
use crate::category::TICKET_FOR;
use crate::driver::TransportError;
use crate::error::ClientError;
use crate::security::Login;
use crate::security::kerberos::tickets::{Begun, NO_KDC_REMEDY, TicketError, Tickets};

fn without_ticket(login: &Login, error: impl Into<TicketError>) -> ClientError {
    match error.into() {
        TicketError::Unavailable(message) => TransportError::Io(io::Error::other(message)).into(),
        TicketError::Refused(message) => {
            let what = format!("{TICKET_FOR}{login:?}");
            ClientError::refused(what, ErrorCode::SaslAuthenticationFailed, message)
        }
    }
}

impl Link {
    /// The exchange of GSSAPI.
    pub(super) async fn show_ticket(
        &mut self,
        login: &Login,
        tickets: &Arc<Tickets>,
    ) -> Result<(Vec<u8>, u64), ClientError> {
        let begun = self.await_ticket(tickets).await?;
        let (mut initiation, first) = begun.map_err(|it| without_ticket(login, it))?;
        let answer = self.say(login, first).await;
        if matches!(answer, Err(ClientError::Refused { .. })) {
            // The broker may have a newer key than this ticket.
            tickets.initiator.forget();
        }
        let second = initiation
            .verify(&answer?.0)
            .map_err(|it| without_ticket(login, it))?;
        let (offer, _) = self.say(login, second).await?;
        let last = initiation
            .finish(&offer)
            .map_err(|it| without_ticket(login, it))?;
        self.say(login, last).await
    }

    async fn await_ticket(&mut self, tickets: &Arc<Tickets>) -> Result<Begun, ClientError> {
        let request = match tickets.request(&self.address.0) {
            Ok(request) => request,
            Err(error) => return Ok(Err(error)),
        };
        let begun = self.await_credential(|_| request.take().map_or(Poll::Pending, Poll::Ready));
        let late =
            || format!("no KDC has answered within {CREDENTIAL_WAIT_MS} ms; {NO_KDC_REMEDY}");
        Ok(begun
            .await?
            .unwrap_or_else(|| Err(TicketError::Unavailable(late()))))
    }
}
