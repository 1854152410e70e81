//! The one policy for trying again: after which errors, how soon, and for how long.
//!
//! The client's calls follow it with the client's patience. Use [`Retry`] for a loop of your own.

use std::time::{Duration, Instant};

use streambus_proto::error_code::ErrorCode;

use crate::category::Category;
use crate::error::ClientError;
use crate::member::GroupError;
use crate::transactional::TransactionError;

/// The first pause. A leader takes about this long to move.
pub const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The longest pause after a [`Category::Retriable`] error.
const RETRIABLE_PAUSE_MAX: Duration = Duration::from_millis(200);
/// The longest pause after a [`Category::Transient`] error.
const TRANSIENT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// A pause is this part of the time waited so far. So backing off prolongs an outage by 5 %.
const WAITED_PER_PAUSE: u32 = 20;

/// The attempts of one call.
#[derive(Debug, Clone, Copy)]
pub struct Retry {
    began: Instant,
    patience: Duration,
}

impl Retry {
    /// Attempts may begin for this long from now. With zero, there is only the first.
    pub fn within(patience: Duration) -> Retry {
        Retry {
            began: Instant::now(),
            patience,
        }
    }

    /// Attempts may begin until this time.
    pub fn until(deadline: Instant) -> Retry {
        Retry::within(deadline.saturating_duration_since(Instant::now()))
    }

    /// How long to pause before the next attempt. `None` if the error lasts, or the time is over.
    pub fn pause_after(&self, error: &ClientError) -> Option<Duration> {
        self.pause_for(error.category())
            .filter(|_| error.may_pass())
    }

    /// As [`Retry::pause_after`], for an error of another type.
    pub fn pause_for(&self, category: Category) -> Option<Duration> {
        pause(category, self.began.elapsed(), self.patience)
    }
}

pub(crate) fn pause(category: Category, waited: Duration, patience: Duration) -> Option<Duration> {
    let pause_max = match category {
        Category::Retriable => RETRIABLE_PAUSE_MAX,
        Category::Transient => TRANSIENT_PAUSE_MAX,
        Category::Fatal | Category::InvalidInput => return None,
    };
    let left = patience
        .checked_sub(waited)
        .filter(|left| !left.is_zero())?;
    Some(
        (waited / WAITED_PER_PAUSE)
            .clamp(PAUSE_MIN, pause_max)
            .min(left),
    )
}

impl ClientError {
    /// Whether the same call may succeed after a pause, with nothing else done in between.
    pub fn may_pass(&self) -> bool {
        matches!(self.category(), Category::Retriable | Category::Transient) && !self.needs_caller()
    }

    /// Whether the caller must act or decide before another attempt makes sense.
    fn needs_caller(&self) -> bool {
        match self {
            // Abort, join again, flush, or find out whether the batch is stored.
            ClientError::Transaction(TransactionError::Abortable(_))
            | ClientError::Group(GroupError::Fenced(_) | GroupError::Refused(_))
            | ClientError::Append(_)
            | ClientError::Delivery(_)
            | ClientError::Protocol(_)
            | ClientError::GaveUp(_) => true,
            // These last until a member joins, a node returns, or a whole partition is copied.
            _ => matches!(
                self,
                ClientError::Refused { refusal, .. } if matches!(
                    refusal.code,
                    ErrorCode::RebalanceInProgress
                        | ErrorCode::ReassignmentInProgress
                        | ErrorCode::PreferredLeaderNotAvailable
                        | ErrorCode::EligibleLeadersNotAvailable
                )
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Category::{Fatal, InvalidInput, Retriable, Transient};
    use super::*;
    use crate::reaction::{Reaction, reaction};

    #[test]
    fn pauses_grow_with_the_wait_and_end_with_the_patience() {
        let ms = Duration::from_millis;
        for (category, waited, patience, expected) in [
            (Retriable, 0, 0, None),
            (Retriable, 0, 60_000, Some(50)),
            (Retriable, 30_000, 60_000, Some(200)),
            (Transient, 0, 60_000, Some(50)),
            (Transient, 6_000, 60_000, Some(300)),
            (Transient, 30_000, 60_000, Some(1_000)),
            (Transient, 59_990, 60_000, Some(10)),
            (Transient, 60_001, 60_000, None),
            (Fatal, 0, 60_000, None),
            (InvalidInput, 0, 60_000, None),
        ] {
            let found = pause(category, ms(waited), ms(patience));
            assert_eq!(found, expected.map(ms), "{category:?} after {waited} ms");
        }
    }

    #[test]
    fn calls_repeat_the_codes_that_producers_and_consumers_repeat() {
        for code in ErrorCode::ALL {
            if let Err(error) = ClientError::check("t", code.code(), None) {
                assert_eq!(
                    error.may_pass(),
                    reaction(*code) != Reaction::GiveUp,
                    "{code}"
                );
            }
        }
    }

    #[test]
    fn a_write_that_may_be_stored_is_not_repeated() {
        let error = crate::producer::DeliveryError::Unknown.into();
        assert_eq!(Retry::within(Duration::MAX).pause_after(&error), None);
    }
}
