//! Chooses how the executors of this process wait for the kernel.

use std::fmt;
use std::sync::OnceLock;

use crate::probe::{self, UringRefused};
use crate::ring_memory::try_ring_memory;

static CHOICE: OnceLock<BackendChoice> = OnceLock::new();

/// How real executors do their I/O. All ways give the same guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// Our own scheduler runs the tasks, and each core has a ring for files.
    Uring,
    /// The same ring, but glommio runs the tasks. Each of its sleeps costs several system calls.
    Glommio,
    /// Our own scheduler runs the tasks, and threads work on files. Makes no call of `io_uring`.
    Epoll,
}

/// The backend of a process, and the reason for it.
#[derive(Debug)]
pub struct BackendChoice {
    /// The backend in use.
    pub backend: Backend,
    /// Why `io_uring` is not used, if it was tried.
    pub refusal: Option<UringRefused>,
}

impl BackendChoice {
    fn new(
        wanted: Option<Backend>,
        try_uring: impl FnOnce() -> Result<(), UringRefused>,
    ) -> Result<BackendChoice, UringRefused> {
        let (backend, refusal) = match wanted {
            Some(Backend::Epoll) => (Backend::Epoll, None),
            Some(with_ring) => try_uring().map(|()| (with_ring, None))?,
            None => match try_uring() {
                Ok(()) => (Backend::Uring, None),
                Err(refused) => (Backend::Epoll, Some(refused)),
            },
        };
        Ok(BackendChoice { backend, refusal })
    }
}

impl fmt::Display for BackendChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.backend, &self.refusal) {
            (Backend::Uring, _) => write!(f, "io_uring"),
            (Backend::Glommio, _) => write!(f, "io_uring, with glommio"),
            (Backend::Epoll, None) => write!(f, "epoll"),
            (Backend::Epoll, Some(refused)) => write!(f, "epoll, as a fallback; {refused}"),
        }
    }
}

/// Sets the backend of this process. Without a `wanted` one, that is `io_uring` if the rings of
/// this many `executors` can be created, and epoll otherwise.
///
/// Call this before the first executor starts. A process has one backend, so a later call returns
/// the first choice.
///
/// # Errors
/// [`UringRefused`] if `io_uring` is wanted and not available.
pub fn choose_backend(
    wanted: Option<Backend>,
    executors: usize,
) -> Result<&'static BackendChoice, UringRefused> {
    let try_uring = || {
        probe::io_uring()
            .and_then(|()| try_ring_memory(executors, wanted == Some(Backend::Glommio)))
    };
    let choice = BackendChoice::new(wanted, try_uring)?;
    Ok(CHOICE.get_or_init(|| choice))
}

/// The backend of this process. If none was chosen, it is `io_uring` where that is allowed.
pub fn chosen_backend() -> &'static BackendChoice {
    CHOICE.get_or_init(|| BackendChoice::new(None, probe::io_uring).expect("it falls back"))
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    fn forbidden() -> Result<(), UringRefused> {
        Err(io::Error::from_raw_os_error(libc::EPERM).into())
    }

    #[test]
    fn only_an_open_choice_falls_back() {
        // Proves each combination of the wanted backend and the kernel's answer.
        let words = |choice: Result<BackendChoice, _>| choice.unwrap().to_string();
        assert_eq!(words(BackendChoice::new(None, || Ok(()))), "io_uring");
        let fallback = words(BackendChoice::new(None, forbidden));
        assert!(fallback.starts_with("epoll, as a fallback; io_uring is forbidden here"));
        let uring = Some(Backend::Uring);
        assert_eq!(words(BackendChoice::new(uring, || Ok(()))), "io_uring");
        assert!(BackendChoice::new(uring, forbidden).is_err());
        let untried = BackendChoice::new(Some(Backend::Epoll), || panic!("a filter may kill"));
        assert_eq!(words(untried), "epoll");
    }
}
