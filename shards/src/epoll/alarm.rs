//! Ends the sleep of an executor when its next timer is due.
//!
//! The timeout of `epoll_wait` counts milliseconds, and long work pauses for 20 µs. A `timerfd` is
//! exact, and follows the same clock as [`now`].

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};

use crate::time::{Instant, now};

/// A `timerfd` in an epoll set. It is never read: the set reports each time that it expires.
pub(super) struct Alarm {
    timer: OwnedFd,
    set_to: Option<Instant>,
}

impl Alarm {
    pub(super) fn new(set: &Registry, token: Token) -> io::Result<Alarm> {
        // SAFETY: the call takes no pointer.
        let timer = unsafe { libc::timerfd_create(libc::CLOCK_BOOTTIME, libc::TFD_CLOEXEC) };
        if timer < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the kernel just gave us this descriptor, and nobody else knows it.
        let timer = unsafe { OwnedFd::from_raw_fd(timer) };
        set.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Alarm {
            timer,
            set_to: None,
        })
    }

    /// Makes the alarm ring at `deadline` or before. An earlier time stays, because most timers are
    /// dropped before they are due, and each change is a system call.
    pub(super) fn ring_by(&mut self, deadline: Instant) {
        if self
            .set_to
            .is_some_and(|set| set <= deadline && set > now())
        {
            return;
        }
        self.set_to = Some(deadline);
        let at = deadline.since_start();
        let once = libc::itimerspec {
            it_interval: libc::timespec {
                tv_sec: 0,
                tv_nsec: 0,
            },
            it_value: libc::timespec {
                tv_sec: at.as_secs().cast_signed(),
                tv_nsec: at.subsec_nanos().into(),
            },
        };
        let timer = self.timer.as_raw_fd();
        let flags = libc::TFD_TIMER_ABSTIME;
        // SAFETY: `once` is valid to read, and the old value may be null.
        let code =
            unsafe { libc::timerfd_settime(timer, flags, &raw const once, std::ptr::null_mut()) };
        assert_eq!(code, 0, "timerfd_settime: {}", io::Error::last_os_error());
    }
}
