//! Keys that a KDC has refused. It may lock a principal after a few failures, so all logins of the
//! process wait before they try such a key again.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use streambus_gssapi::{Cause, GssError, Keytab};

/// A new key may not have reached each KDC, so the pause ends. Each failure doubles it.
const FIRST_PAUSE: Duration = Duration::from_mins(10);
const KEYS_MAX: usize = 1_024;

struct RefusedKey {
    error: GssError,
    at: Instant,
    pause: Duration,
}

/// By a hash of the keytab.
static REFUSED: Mutex<BTreeMap<u64, RefusedKey>> = Mutex::new(BTreeMap::new());

/// Calls `attempt`, or repeats the last refusal of these keys.
pub(super) fn unless_refused<T>(
    keys: &Keytab,
    attempt: impl FnOnce() -> Result<T, GssError>,
) -> Result<T, GssError> {
    let refused = || REFUSED.lock().unwrap_or_else(PoisonError::into_inner);
    let mut hash = DefaultHasher::new();
    hash.write(&keys.to_bytes());
    let pause = match refused().get(&hash.finish()) {
        Some(last) if last.at.elapsed() < last.pause => return Err(last.error.clone()),
        Some(last) => 2 * last.pause,
        None => FIRST_PAUSE,
    };
    attempt().inspect_err(|error| {
        if error.cause == Cause::WrongKey {
            let mut all = refused();
            let error = error.clone();
            let at = Instant::now();
            if all.len() == KEYS_MAX {
                all.pop_first();
            }
            all.insert(hash.finish(), RefusedKey { error, at, pause });
        }
    })
}
