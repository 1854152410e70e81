//! Real seccomp filters, for tests that run a program as a container runtime does.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use libc::{BPF_ABS, BPF_ALU, BPF_AND, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W};

/// Positions in the kernel's `seccomp_data`: the number of the call, and the low half of its first
/// argument on a little-endian machine.
const NUMBER_AT: u32 = 0;
const FIRST_ARGUMENT_AT: u32 = 16;

/// What the kernel does with a system call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallAction {
    /// It carries the call out.
    Allow,
    /// It returns this `errno`.
    Fail(u16),
    /// It ends the process, as systemd's filters do by default.
    Kill,
}

impl CallAction {
    fn instruction(self) -> libc::sock_filter {
        let action = match self {
            CallAction::Allow => libc::SECCOMP_RET_ALLOW,
            CallAction::Fail(errno) => libc::SECCOMP_RET_ERRNO | u32::from(errno),
            CallAction::Kill => libc::SECCOMP_RET_KILL_PROCESS,
        };
        instruction(BPF_RET | BPF_K, action, 0)
    }
}

/// Rules for system calls, by their numbers on this machine. The first rule that matches counts.
#[derive(Debug, Clone)]
pub struct CallFilter {
    rules: Vec<libc::sock_filter>,
    otherwise: CallAction,
}

impl CallFilter {
    /// A filter without rules.
    pub fn new(otherwise: CallAction) -> CallFilter {
        CallFilter {
            rules: Vec::new(),
            otherwise,
        }
    }

    /// Refuses `io_uring` with `EPERM`, as the default profiles of Docker and containerd do.
    pub fn docker() -> CallFilter {
        CallFilter::without_io_uring(CallAction::Fail(1))
    }

    /// Allows everything except the three calls of `io_uring`.
    pub fn without_io_uring(action: CallAction) -> CallFilter {
        let mut filter = CallFilter::new(CallAction::Allow);
        for call in [
            libc::SYS_io_uring_setup,
            libc::SYS_io_uring_enter,
            libc::SYS_io_uring_register,
        ] {
            filter.add(u32::try_from(call).expect("a small number"), (0, 0), action);
        }
        filter
    }

    /// Adds a rule for a call whose first argument has this `value` in the bits of `mask`. `(0, 0)`
    /// matches every argument.
    pub fn add(&mut self, call: u32, (mask, value): (u32, u32), action: CallAction) {
        let load = BPF_LD | BPF_W | BPF_ABS;
        let unless_equal = BPF_JMP | BPF_JEQ | BPF_K;
        self.rules.extend([
            instruction(load, NUMBER_AT, 0),
            instruction(unless_equal, call, 4),
            instruction(load, FIRST_ARGUMENT_AT, 0),
            instruction(BPF_ALU | BPF_AND | BPF_K, mask, 0),
            instruction(unless_equal, value, 1),
            action.instruction(),
        ]);
    }

    /// Puts the process of `command` under the filter, and every process that it starts.
    pub fn apply<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let mut program = self.program();
        // SAFETY: between `fork` and `exec`, the closure neither allocates nor takes a lock.
        unsafe { command.pre_exec(move || install(&mut program)) }
    }

    /// Runs `body` on a new thread under the filter, with every thread and process that it starts.
    pub fn run<T: Send>(&self, body: impl FnOnce() -> T + Send) -> T {
        let filtered = || {
            install(&mut self.program()).expect("the kernel has seccomp");
            body()
        };
        let ended = std::thread::scope(|scope| scope.spawn(filtered).join());
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    fn program(&self) -> Vec<libc::sock_filter> {
        [&self.rules[..], &[self.otherwise.instruction()]].concat()
    }
}

/// Puts the calling thread under a filter.
fn install(program: &mut [libc::sock_filter]) -> io::Result<()> {
    let header = libc::sock_fprog {
        len: u16::try_from(program.len()).map_err(|_| io::ErrorKind::InvalidInput)?,
        filter: program.as_mut_ptr(),
    };
    let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
    // SAFETY: the call takes no pointer.
    if unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
    // SAFETY: the header and its instructions are valid to read. The kernel copies them.
    match unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const header) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// One instruction of classic BPF. A comparison that fails skips `skipped` instructions.
fn instruction(code: u32, operand: u32, skipped: u8) -> libc::sock_filter {
    libc::sock_filter {
        code: u16::try_from(code).expect("a code has 16 bits"),
        jt: 0,
        jf: skipped,
        k: operand,
    }
}

/// Runs tests of this test program again, one at a time, where `io_uring` is refused as Docker
/// refuses it. A process has one backend, so they need a process of their own.
///
/// `names` are parts of their names. The calling test must not be among them.
///
/// # Panics
/// If a test fails, or one of `names` selects none.
pub fn pass_without_io_uring(names: &[&str]) {
    let mut tests = Command::new(std::env::current_exe().expect("the test program exists"));
    tests
        .args(["--test-threads=1", "--color=never"])
        .args(names);
    let ran = CallFilter::docker().run(|| {
        // A new process holds copies of all descriptors for a moment, and the tests beside this one
        // expect a port or a lock to be free once they close it.
        // SAFETY: this closes descriptors only in a table of this thread's own, which uses none.
        unsafe {
            libc::syscall(
                libc::SYS_close_range,
                3,
                u32::MAX,
                libc::CLOSE_RANGE_UNSHARE,
            )
        };
        let ran = tests.output();
        ran.expect("the test program starts")
    });
    let said = String::from_utf8_lossy(&ran.stdout) + String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{}\n{said}", ran.status);
    for name in names {
        let is_its = |line: &str| line.starts_with("test ") && line.contains(name);
        assert!(said.lines().any(is_its), "no test is named {name}\n{said}");
    }
}
