//! Logs in on a connection, and again before its session ends (KIP-368).

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use streambus_auth::random_text;
use streambus_auth::scram::{ScramClient, ScramError};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use super::Link;
use crate::driver::{Pending, TransportError};
use crate::error::{ClientError, Refusal};
use crate::request::{Reply, Request};
use crate::security::{Login, Secret};

/// The part of a session after which it is renewed. Java's client takes 85 to 95.
const RENEWED_AT_PERCENT: u64 = 80;
/// How long a connection waits for a ticket or a token. By default a broker ends a login after 10
/// s.
pub(super) const CREDENTIAL_WAIT_MS: u64 = 8_000;
/// How often it looks for that. A transport that blocks has no other way to be woken.
const CREDENTIAL_POLL: Duration = Duration::from_millis(1);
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

impl Link {
    pub(crate) fn is_login_due(&self) -> bool {
        self.renewal
            .as_ref()
            .is_some_and(|(_, due_ms)| *due_ms <= self.clock.now_ms())
    }

    /// Logs in again if that is due. The request that follows waits for it.
    pub(crate) async fn renew_login(&mut self) -> Result<(), ClientError> {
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
            #[cfg(unix)]
            Secret::Kerberos(tickets) => self.show_ticket(login, tickets).await,
            #[cfg(not(unix))]
            Secret::Kerberos(_) => Err(failed(
                login,
                "Kerberos needs Unix; use another mechanism".to_owned(),
            )),
            Secret::Token(token) => {
                let mut token = token();
                let token = self.await_credential(|cx| token.as_mut().poll(cx)).await?;
                let token = token
                    .unwrap_or_else(|| Err(format!("none within {CREDENTIAL_WAIT_MS} ms").into()));
                // The next connection asks again, so this is no refusal.
                let missing = |why| {
                    TransportError::Io(io::Error::other(format!("no token for OAUTHBEARER: {why}")))
                };
                let message = token.map_err(missing)?.message();
                let answer = self
                    .say(login, message.map_err(|why| failed(login, why))?)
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

    /// Polls until there is a result, while it watches the connection. `None` if that takes too
    /// long.
    pub(super) async fn await_credential<T>(
        &mut self,
        mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Result<Option<T>, ClientError> {
        let end_ms = self.clock.now_ms() + CREDENTIAL_WAIT_MS;
        while self.clock.now_ms() < end_ms {
            if let Poll::Ready(done) = poll_fn(|cx| Poll::Ready(poll(cx))).await {
                return Ok(Some(done));
            }
            self.listen(CREDENTIAL_POLL).await;
            self.arrival(NO_REQUEST)?;
        }
        Ok(None)
    }

    /// Sends a message of the exchange. Returns the answer, and the lifetime of the session.
    pub(super) async fn say(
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
