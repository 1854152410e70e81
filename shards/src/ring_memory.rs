//! Checks that the rings fit the memory that this process may lock, and waits until they do.
//!
//! The kernel frees the memory of a dropped ring in the background, about 20 ms later. So rings
//! that just fitted in a test may be refused right after it. The same is true for memory of another
//! process of the same user.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use glommio::Placement;
use io_uring::IoUring;

use crate::node::{RING_ENTRIES, executor};
use crate::probe::{UringRefused, memlock_bytes};

/// The locked memory of a core with glommio, in units of small rings: its four rings, and three
/// buffers of 64 KiB that glommio registers, which equal seven more rings of 28 KiB.
const RINGS_PER_CORE: usize = 11;
/// glommio's own minimum, which it checks even if the kernel has no limit for this process.
const MEMLOCK_BYTES_MIN: u64 = 512 << 10;
/// Much longer than the kernel takes to free the memory.
const GIVEN_BACK_WITHIN: Duration = Duration::from_secs(2);
/// The time between two attempts, long enough for the kernel to free what the previous attempt
/// used.
const TRY_EVERY: Duration = Duration::from_millis(50);

/// Checks whether the rings of this many cores fit the memory that this process may lock. Creates
/// real rings, because the rules differ for privileged processes and old kernels.
///
/// # Errors
/// [`UringRefused`], usually [`UringRefused::Memlock`].
pub fn try_ring_memory(cores: usize, with_glommio: bool) -> Result<(), UringRefused> {
    if memlock_bytes() < MEMLOCK_BYTES_MIN {
        return Err(io::Error::from_raw_os_error(libc::ENOMEM).into());
    }
    if with_glommio {
        // glommio checks only once whether it may create rings, and remembers a refusal. So let it
        // check while there is room.
        drop(executor(&Placement::Unbound)?);
    }
    let mut rings = Vec::new();
    for _ in 0..cores * if with_glommio { RINGS_PER_CORE } else { 1 } {
        match patiently(|| IoUring::new(RING_ENTRIES)) {
            Ok(ring) => rings.push(ring),
            Err(error) if is_of_memory(&error) => return Err(error.into()),
            // The caller that needs this ring will report the error.
            Err(_) => break,
        }
    }
    Ok(())
}

/// Calls `make`, which creates rings. If memory is short, tries again until the memory of dropped
/// rings was freed. Blocks, so use it only when a core starts.
///
/// # Errors
/// The error of `make`.
pub(crate) fn patiently<T>(make: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let began = Instant::now();
    loop {
        match make() {
            Err(error) if is_of_memory(&error) && began.elapsed() < GIVEN_BACK_WITHIN => {
                thread::sleep(TRY_EVERY);
            }
            result => return result,
        }
    }
}

fn is_of_memory(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::ENOMEM)
}

/// glommio's first check of a ring reports a lack of memory only as text.
pub(crate) fn with_its_code(error: io::Error) -> io::Error {
    let of_memory = io::Error::from_raw_os_error(libc::ENOMEM);
    if error.to_string().contains(&of_memory.to_string()) {
        return of_memory;
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_memory_in_words_names_the_limit() {
        for (code, is_memlock) in [(libc::ENOMEM, true), (libc::EMFILE, false)] {
            let cause = io::Error::from_raw_os_error(code);
            let error = io::Error::other(format!("failed to create an io_uring: {cause}"));
            let refusal = UringRefused::from(with_its_code(error)).to_string();
            assert_eq!(refusal.contains("ulimit -l"), is_memlock, "{refusal}");
        }
    }
}
