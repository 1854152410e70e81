//! Why a call of the library fails.

/// What the library says, and what kind of failure that is. It never holds a key.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct GssError {
    /// What decides the remedy.
    pub cause: Cause,
    message: String,
}

/// The kinds of failures that have a remedy of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The library can't be loaded. The message has the remedy.
    NoLibrary,
    /// No KDC answers.
    NoKdc,
    /// The KDC does not know the client.
    UnknownClient,
    /// The KDC has locked the client, or its account or password has expired.
    Locked,
    /// The KDC or the keytab does not know the service.
    UnknownService,
    /// The keytab has another key than the KDC.
    WrongKey,
    /// The client has no ticket.
    NoTicket,
    /// A ticket has expired.
    Expired,
    /// Two clocks differ by too much.
    ClockSkew,
    /// The acceptor has seen this message before.
    Replay,
    /// Anything else.
    Other,
}

/// A message may quote a name that a stranger has chosen.
const MESSAGE_CHARS_MAX: usize = 1_000;
/// MIT adds this to the error codes of RFC 4120. Its own codes follow from 128.
const FIRST_CODE: i32 = -1_765_328_384;

impl GssError {
    pub(crate) fn new(cause: Cause, message: &str) -> GssError {
        let shown = message.chars().take(MESSAGE_CHARS_MAX);
        let message = shown
            .map(|it| if it.is_control() { '?' } else { it })
            .collect();
        GssError { cause, message }
    }

    pub(crate) fn other(message: &str) -> GssError {
        GssError::new(Cause::Other, message)
    }
}

impl Cause {
    /// That of a status of GSSAPI. The third byte of `major` has the errors of RFC 2744.
    pub(crate) fn of(major: u32, minor: u32) -> Cause {
        match (
            major.to_le_bytes()[2],
            minor.cast_signed().wrapping_sub(FIRST_CODE),
        ) {
            (_, 29 | 156 | 220) => Cause::NoKdc,
            (_, 1 | 18 | 23) => Cause::Locked,
            (_, 6) => Cause::UnknownClient,
            (_, 7 | 35) => Cause::UnknownService,
            (_, 24 | 31 | 44 | 45) => Cause::WrongKey,
            (_, 33 | 37) => Cause::ClockSkew,
            (_, 34) => Cause::Replay,
            (11, _) | (_, 32) => Cause::Expired,
            (7, _) | (_, 141 | 195) => Cause::NoTicket,
            _ => Cause::Other,
        }
    }
}
