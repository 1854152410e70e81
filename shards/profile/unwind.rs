//! Finds the calls in a copied stack, with the unwind tables of the loaded libraries.

use std::ffi::{CStr, c_int, c_void};
use std::ops::Range;

use framehop::{CacheNative, ExplicitModuleSectionInfo, Module, UnwindRegsNative, UnwinderNative};

use crate::Stack;
use crate::snapshots::{Registers, Snapshot};

/// The most frames of a stack.
const FRAMES_MAX: usize = 128;
/// How `.eh_frame_hdr` begins if four signed bytes follow that point to `.eh_frame`.
const USUAL_HEADER: [u8; 2] = [1, 0x1b];

/// The program, or a library. Ranges are the addresses in its file.
struct Library {
    name: String,
    /// What the loader has added to these addresses.
    bias: u64,
    loaded: Vec<Range<u64>>,
    unwind_header: Option<Range<u64>>,
}

fn libraries() -> Vec<Library> {
    extern "C" fn add(info: *mut libc::dl_phdr_info, _: usize, all: *mut c_void) -> c_int {
        // SAFETY: the loader passes a valid description.
        let info = unsafe { &*info };
        // SAFETY: the description has this many headers.
        let headers = unsafe { std::slice::from_raw_parts(info.dlpi_phdr, info.dlpi_phnum.into()) };
        // SAFETY: its name is a C string, which is empty for the program.
        let name = unsafe { CStr::from_ptr(info.dlpi_name) }.to_string_lossy();
        let ranges = |kind: u32| {
            let of_kind = headers.iter().filter(move |header| header.p_type == kind);
            of_kind.map(|header| header.p_vaddr..header.p_vaddr + header.p_filesz)
        };
        let library = Library {
            name: name.rsplit('/').next().unwrap_or_default().to_owned(),
            bias: info.dlpi_addr,
            loaded: ranges(libc::PT_LOAD).collect(),
            unwind_header: ranges(libc::PT_GNU_EH_FRAME).next(),
        };
        // SAFETY: `all` is the vector below, which nothing else uses meanwhile.
        unsafe { &mut *all.cast::<Vec<Library>>() }.push(library);
        0
    }
    let mut all: Vec<Library> = Vec::new();
    // SAFETY: `add` takes the vector that is passed.
    unsafe { libc::dl_iterate_phdr(Some(add), (&raw mut all).cast()) };
    all
}

/// What the loader has added to the addresses in the program's file. It lists the program first.
pub(crate) fn program_bias() -> Option<u64> {
    libraries().first().map(|program| program.bias)
}

/// The name of the library with this address.
pub(crate) fn library_at(address: u64) -> String {
    let found = libraries().into_iter().find(|library| {
        let in_file = address.wrapping_sub(library.bias);
        library.loaded.iter().any(|range| range.contains(&in_file))
    });
    let name = found.map(|library| library.name);
    let name = name.filter(|name| !name.is_empty());
    name.unwrap_or_else(|| "unknown".to_owned())
}

impl Library {
    /// Its bytes from an address to the end of their segment.
    fn bytes_from(&self, start: u64) -> Option<&'static [u8]> {
        let segment = self.loaded.iter().find(|range| range.contains(&start))?;
        let length = usize::try_from(segment.end - start).ok()?;
        let first = self.bias.wrapping_add(start) as *const u8;
        // SAFETY: the segment with the unwind tables is mapped and constant, and the program never
        // unloads a library.
        Some(unsafe { std::slice::from_raw_parts(first, length) })
    }

    fn module(self) -> Option<Module<&'static [u8]>> {
        let header_range = self.unwind_header.clone()?;
        let header = self.bytes_from(header_range.start)?;
        let distance = header
            .strip_prefix(&USUAL_HEADER)?
            .get(2..)?
            .first_chunk()?;
        let start =
            (header_range.start + 4).checked_add_signed(i32::from_ne_bytes(*distance).into())?;
        let tables = self.bytes_from(start)?;
        let sections = ExplicitModuleSectionInfo {
            eh_frame_svma: Some(start..start + tables.len() as u64),
            eh_frame: Some(tables),
            eh_frame_hdr_svma: Some(header_range),
            eh_frame_hdr: Some(header),
            ..ExplicitModuleSectionInfo::default()
        };
        let first = self.loaded.first()?;
        let last = self.loaded.last()?;
        let mapped = self.bias.wrapping_add(first.start)..self.bias.wrapping_add(last.end);
        Some(Module::new(self.name, mapped, self.bias, sections))
    }
}

#[cfg(target_arch = "x86_64")]
fn native(registers: Registers) -> UnwindRegsNative {
    UnwindRegsNative::new(registers.instruction, registers.stack, registers.frame)
}

#[cfg(target_arch = "aarch64")]
fn native(registers: Registers) -> UnwindRegsNative {
    UnwindRegsNative::new(registers.link, registers.stack, registers.frame)
}

/// The unwind tables of this process.
pub(crate) struct StackWalker {
    unwinder: UnwinderNative<&'static [u8]>,
    cache: CacheNative,
}

impl StackWalker {
    pub(crate) fn new() -> StackWalker {
        let mut unwinder = UnwinderNative::new();
        for module in libraries().into_iter().filter_map(Library::module) {
            unwinder.add_module(module);
        }
        let cache = CacheNative::new();
        StackWalker { unwinder, cache }
    }

    /// The calls of a snapshot, as far as they can be found.
    pub(crate) fn walk(&mut self, snapshot: &Snapshot) -> Stack {
        let registers = snapshot.registers;
        let mut stack = Vec::new();
        let mut read = |address| snapshot.word(address).ok_or(());
        let first = registers.instruction;
        let cache = &mut self.cache;
        let mut frames = (self.unwinder).iter_frames(first, native(registers), cache, &mut read);
        while stack.len() < FRAMES_MAX
            && let Ok(Some(frame)) = frames.next()
        {
            stack.push(frame.address_for_lookup());
        }
        stack
    }
}
