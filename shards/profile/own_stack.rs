//! The calls that lead to the running function.

use crate::Stack;
use crate::names::symbol_at;

const CALLS_MAX: usize = 256;
/// Half of the longest line of the log.
const TRACE_BYTES_MAX: usize = 4 << 10;

/// The stack of the calling thread. It takes some microseconds, and reads no file.
pub fn own_stack() -> Stack {
    let mut stack = Stack::new();
    let keep = |frame: &backtrace::Frame| {
        stack.push((frame.ip().addr() as u64).saturating_sub(1));
        stack.len() < CALLS_MAX
    };
    // SAFETY: on Linux the unwinder may run on many threads. The safe variant takes a lock.
    unsafe { backtrace::trace_unsynchronized(keep) };
    stack
}

/// Whether a function belongs to Rust's own libraries, which say little about a stack.
pub fn is_of_rust(function: &str) -> bool {
    let path = function.trim_start_matches('<');
    ["core::", "std::", "alloc::", "__rust"]
        .iter()
        .any(|start| path.starts_with(start))
}

/// The callers in one line, the innermost first. It lacks inlined functions, because a node that
/// has met a bug should not also load its line tables.
pub fn stack_trace() -> String {
    let names = own_stack()
        .into_iter()
        .filter_map(symbol_at)
        .map(|name| format!("{name:#}"));
    let names = names.filter(|name| !is_of_rust(name));
    let callers = names
        .skip_while(|name| name.starts_with("backtrace::") || name.starts_with(module_path!()));
    let mut trace = callers.collect::<Vec<_>>().join(" < ");
    trace.truncate(trace.floor_char_boundary(TRACE_BYTES_MAX));
    trace
}
