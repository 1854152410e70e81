//! Runs code on cores, and lets cores talk to each other. All other crates use time, disk, network,
//! tasks and random numbers through this one.
//!
//! | Part | What it provides |
//! |---|---|
//! | [`spawn`], [`spawn_begun`], [`spawn_in`], [`Task`], [`Queue`] | tasks of one core, in queues of different priority |
//! | [`now`], [`wall_ms`], [`sleep`], [`timeout`] | clocks and timers |
//! | [`rng_u64`] | random numbers, but not for keys |
//! | [`sync`] | synchronisation between tasks of one core |
//! | [`Buf`], [`BufMut`], [`stock_log_memory`] | buffers that are shared without copies |
//! | [`File`], [`disk`] | files, through the core's own `io_uring` or its threads |
//! | [`SurvivingMemory`] | memory that the next process finds after a crash |
//! | [`Listener`], [`Stream`] | TCP and TLS |
//! | [`off_core()`] | computations that would stall a core |
//! | [`Mesh`], [`CoreId`] | requests and replies between cores |
//! | [`run_node`], [`run_alone`], [`spawn_thread`] | starting executors |
//! | [`choose_backend`], [`Backend`] | whether they run on `io_uring` or on epoll |
//! | [`probe`], [`try_ring_memory`], [`resources()`] | what the machine allows |
//! | `sim` | the simulated world, with the feature `sim` |
//!
//! Each of these is real, or simulated if the thread runs a simulation. The calling code cannot
//! tell the difference.
//!
//! This crate knows nothing of Kafka. It is the only crate with `unsafe`, and the only one that
//! uses glommio. No other crate on the data path uses a clock, a file, a socket, a thread or a
//! random number directly.
//!
//! `unsafe` is in: `buffer` (raw memory, and its address given to the kernel), `ring` (slots handed
//! between threads), `uring` and `disk::real` (pointers given to the kernel), `real_task` (a pinned
//! field), `net::real` (uninitialised receive space), `node`, `time`, `rng`, `dir_lock`,
//! `activity`, `affinity`, `off_core`, `epoll::alarm`, `disk::threaded`, `disk::writers`, `seccomp`
//! and `probe` (libc calls), `surviving` (a mapped file), and `scheduler::dump` (a waker).

mod activity;
mod affinity;
mod atomics;
mod backend;
pub mod buffer;
mod dir_lock;
pub mod disk;
mod doorbell;
mod epoll;
mod file_threads;
mod heap;
mod heartbeat;
mod mesh;
mod net;
mod node;
mod off_core;
pub mod polls;
pub mod probe;
mod real_task;
mod resources;
mod ring;
mod ring_memory;
#[cfg(test)]
mod ring_tests;
mod rng;
mod scheduler;
#[cfg(any(test, feature = "sim"))]
pub mod seccomp;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
#[cfg(not(any(test, feature = "sim")))]
#[path = "sim/absent.rs"]
mod sim;
mod sockets;
mod spin;
mod stop;
mod surviving;
pub mod sync;
mod task;
mod time;
mod timers;
mod tuning;
mod uring;
mod usage;

pub use activity::{Stall, longest_stalls, task_count};
pub use affinity::{CpuRoles, assign_cpus, keep_memory_local, take_control_cpu};
pub use backend::{Backend, BackendChoice, choose_backend, chosen_backend};
pub use buffer::{
    BLOCK_BYTES, BULK_PIECE_BYTES, Buf, BufMut, LOG_PIECE_BYTES, log_memory_is_short,
    stock_log_memory,
};
pub use dir_lock::{DirLock, LockError};
pub use disk::{DiskError, File, OpenOptions};
pub use heap::{give_memory_back, keep_large_allocations};
pub use heartbeat::upkeep_pause;
pub use mesh::{CoreId, CoreStopped, Mesh, MeshSeed, Reply, Traffic, mesh_seeds};
pub use net::{BoundAddress, DetachedStream, Listener, Stream, WriteCursor, check_free};
pub use node::{
    CoreContext, NodePlan, StartFailed, abort_on_panic, halt, online_cpus, run_alone, run_node,
    spawn_thread,
};
pub use off_core::off_core;
pub use resources::{Resources, memory_bytes, resources};
pub use ring_memory::try_ring_memory;
pub use rng::rng_u64;
pub use scheduler::{TaskWaits, dump_tasks, wake_last};
pub use spin::{POLL, look_for_work};
pub use stop::{
    ask_to_stop, catch_stop_signals, on_hangup, stop_requested, wait_for_stop_signal, watch_stop,
};
pub use surviving::{SurvivalError, SurvivingMemory};
pub use task::{
    LastingTask, Queue, Task, spawn, spawn_begun, spawn_in, yield_if_needed, yield_now,
};
pub use time::{Elapsed, Instant, now, sleep, timeout, wall_ms};
pub use usage::{CpuContention, ThreadUsage};
