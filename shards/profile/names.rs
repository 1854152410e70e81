//! Names the functions at an address.
//!
//! A function with code of its own is named by the program's symbol table. A build may also have
//! line tables. They know what was inlined, but give each function only the last part of its name,
//! such as `poll` or `{async_fn#0}`. So an inlined one gets the module of its file in front.

use std::ffi::c_void;
use std::fs::File;
use std::ops::Range;
use std::sync::LazyLock;

use backtrace::SymbolName;
use memmap2::Mmap;
use object::{Object, ObjectSymbol, SymbolKind};

use crate::unwind;

/// A place in the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The function with its path.
    pub function: String,
    /// Its file, if the binary has line tables.
    pub file: String,
    /// The line in that file, or 0.
    pub line: u32,
}

/// The functions at an address: those that were inlined first, and last the one that contains them.
/// The first call reads the binary's symbols, which takes time and memory.
pub fn frames_at(address: u64) -> Vec<Frame> {
    let mut frames = Vec::new();
    // The library expects a return address, and looks at the byte before it.
    backtrace::resolve(address.wrapping_add(1) as *mut c_void, |symbol| {
        if let Some(name) = symbol.name() {
            let file = symbol.filename().map(|file| file.display().to_string());
            let file = file.unwrap_or_default();
            frames.push(Frame {
                function: with_path(&format!("{name:#}"), &file),
                file,
                line: symbol.lineno().unwrap_or(0),
            });
        }
    });
    match (frames.last_mut(), symbol_at(address)) {
        (Some(outermost), Some(name)) => outermost.function = format!("{name:#}"),
        (Some(_), None) => {}
        (None, _) => frames.push(Frame {
            function: format!("[{}]", unwind::library_at(address)),
            file: String::new(),
            line: 0,
        }),
    }
    frames
}

/// A function of the program: its addresses in memory, and its mangled name.
type Symbol = (Range<u64>, &'static [u8]);

pub(crate) fn symbol_at(address: u64) -> Option<SymbolName<'static>> {
    static SORTED: LazyLock<Vec<Symbol>> = LazyLock::new(|| read_symbols().unwrap_or_default());
    let after = SORTED.partition_point(|(code, _)| code.start <= address);
    let (code, name) = SORTED[..after].last()?;
    code.contains(&address).then(|| SymbolName::new(name))
}

fn read_symbols() -> Option<Vec<Symbol>> {
    // This is the running program even after an upgrade has replaced its file.
    let file = File::open("/proc/self/exe").ok()?;
    // SAFETY: the kernel refuses writes to the file of a running program.
    let mapped = unsafe { Mmap::map(&file) }.ok()?;
    let bytes: &'static [u8] = &Box::leak(Box::new(mapped))[..];
    let program = object::File::parse(bytes).ok()?;
    let bias = unwind::program_bias()?;
    let mut all = Vec::new();
    for symbol in program.symbols() {
        if symbol.kind() == SymbolKind::Text && symbol.size() > 0 {
            let start = bias.wrapping_add(symbol.address());
            all.push((start..start + symbol.size(), symbol.name_bytes().ok()?));
        }
    }
    all.sort_unstable_by_key(|(code, _)| code.start);
    Some(all)
}

/// Gives a bare name the module of its file. Type arguments go, as they do in a symbol.
pub(crate) fn with_path(name: &str, file: &str) -> String {
    let bare = name.split('<').next().unwrap_or(name);
    match file.strip_suffix(".rs") {
        Some(file) if !bare.is_empty() && !bare.contains("::") => {
            let mut path = module_of(file);
            path.push(bare);
            path.join("::").replace('-', "_")
        }
        _ => name.to_owned(),
    }
}

/// The folders of a file below this workspace, or from its crate's on, and then its own name.
fn module_of(file: &str) -> Vec<&str> {
    let root = env!("CARGO_MANIFEST_DIR").trim_end_matches("shards/profile");
    let (package, inside) = match (file.strip_prefix(root), file.rsplit_once("/src/")) {
        (Some(own), _) => ("", own),
        (None, Some((folder, inside))) => (folder.rsplit('/').next().unwrap_or(folder), inside),
        (None, None) => ("", file),
    };
    // A crate of a registry lies in a folder such as `futures-util-0.3.34`.
    let versioned = package
        .split_once('.')
        .and_then(|(start, _)| start.rsplit_once('-'));
    let package = versioned.map_or(package, |(name, _)| name);
    // What a build script has written lies deep in the build's folder.
    let inside = inside.rsplit("/out/").next().unwrap_or(inside);
    let parts = [package].into_iter().chain(inside.split('/'));
    parts
        .filter(|part| !["", "src", "lib", "mod"].contains(part))
        .collect()
}
