//! Logs in on a connection, and again before its session ends (KIP-368).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use streambus_auth::random_text;
use streambus_auth::scram::{ScramClient, ScramError};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use super::Link;
use crate::driver::{Pending, TransportError};
use crate::error::{ClientError, Refusal};
use crate::request::{Reply, Request};
use crate::security::kerberos::{Begun, NO_KDC_REMEDY, TicketError, Tickets};
use crate::security::{Login, Secret};

/// The part of a session after which it is renewed. Java's client takes 85 to 95.
const RENEWED_AT_PERCENT: u64 = 80;
/// How long a connection waits for its ticket. By default a broker ends a login after 10 s.
const TICKET_WAIT_MS: u64 = 8_000;
/// How often it looks for the ticket. A transport that blocks has no other way to be woken.
const TICKET_POLL: Duration = Duration::from_millis(1);
/// No request has this correlation id.
const NO_REQUEST: i32 = -1;

fn failed(login: &Login, message: String) -> ClientError {
    ClientError::Refused {
        what: format!("{login:?}"),
        refusal: Refusal {
            code: ErrorCode::SaslAuthenticationFailed,
            message: Some(message),
        },
    }
}

fn without_ticket(login: &Login, error: impl Into<TicketError>) -> ClientError {
    match error.into() {
        TicketError::Unavailable(message) => TransportError::Io(io::Error::other(message)).into(),
        TicketError::Refused(message) => failed(login, message),
    }
}

impl Link {
    /// Logs in again if that is due. The request that follows waits for it.
    pub(super) async fn renew_login(&mut self) -> Result<(), ClientError> {
        let now_ms = self.clock.now_ms();
        let Some((login, _)) = self.renewal.take_if(|(_, due_ms)| *due_ms <= now_ms) else {
            return Ok(());
        };
        // The broker closes the connection after a failure. A new one then reports the reason.
        let renewed = self.log_in(login).await;
        renewed.map_err(|_| TransportError::Closed.into())
    }

    pub(super) fn log_in(&mut self, login: Login) -> Pending<'_, Result<(), ClientError>> {
        Box::pin(async move {
            let began_ms = self.clock.now_ms();
            let mechanism = login.mechanism_name().into();
            let reply = self.ask(&SaslHandshakeRequest { mechanism }).await?;
            let answer = reply.read()?;
            let offered: Vec<_> = answer.mechanisms.iter().collect();
            let offered = match &offered[..] {
                [] => "the listener takes no login".to_owned(),
                all => format!("the listener offers {}", all.join(", ")),
            };
            ClientError::check(format!("{login:?}"), answer.error_code, Some(&offered))?;
            let (_, lifetime_ms) = self.exchange(&login).await?;
            let due_ms = began_ms.saturating_add(lifetime_ms / 100 * RENEWED_AT_PERCENT);
            self.renewal = (lifetime_ms > 0).then_some((login, due_ms));
            Ok(())
        })
    }

    /// Returns the broker's last answer.
    async fn exchange(&mut self, login: &Login) -> Result<(Vec<u8>, u64), ClientError> {
        match &*login.0 {
            Secret::Plain { user, password } => {
                self.say(login, format!("\0{user}\0{password}").into())
                    .await
            }
            Secret::Kerberos(tickets) => self.show_ticket(login, tickets).await,
            Secret::Token(token) => {
                let token = token().map_err(|reason| failed(login, reason))?;
                let answer = self
                    .say(login, format!("n,,\x01auth=Bearer {token}\x01\x01").into())
                    .await?;
                if answer.0.is_empty() {
                    return Ok(answer);
                }
                // The error comes once its description is acknowledged.
                self.say(login, vec![1]).await?;
                Err(failed(login, "the token was refused".to_owned()))
            }
            Secret::Scram(secret) => {
                let distrust =
                    |error: ScramError| failed(login, format!("the broker sent {error}"));
                let (client, first) = ScramClient::begin(secret.hash, &secret.user, random_text());
                let (challenge, _) = self.say(login, first).await?;
                let proved = client.prove(&challenge, |salt, rounds| secret.salted(salt, rounds));
                let (proof, last) = proved.map_err(distrust)?;
                let answer = self.say(login, last).await?;
                proof.verify(&answer.0).map_err(distrust)?;
                Ok(answer)
            }
        }
    }

    /// The exchange of GSSAPI.
    async fn show_ticket(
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
        let end_ms = self.clock.now_ms() + TICKET_WAIT_MS;
        while self.clock.now_ms() < end_ms {
            self.wait_within::<SaslHandshakeRequest<'_>>(NO_REQUEST, TICKET_POLL)
                .await?;
            if let Some(begun) = request.take() {
                return Ok(begun);
            }
        }
        let message = format!("no KDC has answered within {TICKET_WAIT_MS} ms; {NO_KDC_REMEDY}");
        Ok(Err(TicketError::Unavailable(message)))
    }

    /// Sends a message of the exchange. Returns the answer, and the lifetime of the session.
    async fn say(
        &mut self,
        login: &Login,
        message: Vec<u8>,
    ) -> Result<(Vec<u8>, u64), ClientError> {
        let auth_bytes = message.into();
        let reply = self.ask(&SaslAuthenticateRequest { auth_bytes }).await?;
        let answer = reply.read()?;
        ClientError::check(
            format!("{login:?}"),
            answer.error_code,
            answer.error_message.as_deref(),
        )?;
        Ok((
            answer.auth_bytes.to_vec(),
            answer.session_lifetime_ms.max(0).unsigned_abs(),
        ))
    }

    /// As [`Link::call`], without a look at the session.
    async fn ask<R: Request>(&mut self, request: &R) -> Result<Reply<R>, ClientError> {
        let id = self.send_in(request, self.version(R::KEY)?, &[]).await?;
        self.wait(id).await
    }
}
