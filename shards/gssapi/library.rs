//! Loads the library, and declares the functions that we use (RFC 2744, and MIT's additions).

use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::sync::LazyLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::Duration;

use crate::{Cause, GssError};

/// How long the end of the process waits for calls. A longer call sleeps until a KDC answers.
const EXIT_WAIT_MS: usize = 100;

/// An object of the library, or an optional argument that we leave null.
pub(crate) type Opaque = *mut c_void;

/// `gss_buffer_desc`.
#[repr(C)]
pub(crate) struct Buffer<'a> {
    pub(crate) length: usize,
    pub(crate) bytes: *const u8,
    pub(crate) borrow: PhantomData<&'a [u8]>,
}

impl<'a> Buffer<'a> {
    pub(crate) fn of(bytes: &'a [u8]) -> Buffer<'a> {
        Buffer {
            length: bytes.len(),
            bytes: bytes.as_ptr(),
            borrow: PhantomData,
        }
    }
}

/// `gss_OID_desc`.
#[repr(C)]
pub(crate) struct Oid(u32, *const u8);

/// The mechanism, 1.2.840.113554.1.2.2.
pub(crate) const KERBEROS: &Oid = &Oid(9, b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02".as_ptr());
/// The form `name/instance@REALM`.
pub(crate) const PRINCIPAL: &Oid = &Oid(10, b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01".as_ptr());
/// The form `service@host`.
pub(crate) const SERVICE: &Oid = &Oid(10, b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04".as_ptr());

/// `gss_OID_set_desc`.
#[repr(C)]
pub(crate) struct OidSet(pub(crate) usize, pub(crate) &'static Oid);

/// `gss_key_value_set_desc`.
#[repr(C)]
pub(crate) struct Store(pub(crate) u32, pub(crate) *const [*const c_char; 2]);

macro_rules! functions {
    ($($name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        /// The functions of the library. It is never unloaded.
        pub(crate) struct Library {
            $($name: unsafe extern "C" fn($($type),*) $(-> $result)?,)*
        }

        impl Library {
            fn open(file: &CStr) -> Option<Library> {
                // SAFETY: the name ends with a zero.
                let library = unsafe { libc::dlopen(file.as_ptr(), libc::RTLD_NOW) };
                if library.is_null() {
                    return None;
                }
                Some(Library {$($name: {
                    type Function = unsafe extern "C" fn($($type),*) $(-> $result)?;
                    let name = concat!(stringify!($name), "\0");
                    // SAFETY: the library is open, and the name ends with a zero.
                    let found = unsafe { libc::dlsym(library, name.as_ptr().cast()) };
                    // SAFETY: the address is null, or that of a function with this signature.
                    unsafe { std::mem::transmute::<Opaque, Option<Function>>(found) }?
                },)*})
            }

            $(
                #[allow(clippy::too_many_arguments, reason = "the signature is the library's")]
                pub(crate) unsafe fn $name(&self, $($argument: $type),*) $(-> $result)? {
                    let _call = RunningCall::begin();
                    // SAFETY: the caller keeps to the contract of the function.
                    unsafe { (self.$name)($($argument),*) }
                }
            )*
        }
    };
}

functions! {
    gss_import_name(minor: &mut u32, text: &Buffer<'_>, form: &Oid, name: &mut Opaque) -> u32;
    gss_display_name(minor: &mut u32, name: Opaque, text: &mut Buffer<'_>, form: Opaque) -> u32;
    gss_release_name(minor: &mut u32, name: &mut Opaque) -> u32;
    gss_acquire_cred_from(minor: &mut u32, name: Opaque, seconds: u32, mechanisms: &OidSet,
        usage: c_int, store: Option<&Store>, credential: &mut Opaque, chosen: Opaque,
        left: Opaque) -> u32;
    gss_release_cred(minor: &mut u32, credential: &mut Opaque) -> u32;
    gss_accept_sec_context(minor: &mut u32, context: &mut Opaque, credential: Opaque,
        input: &Buffer<'_>, bindings: Opaque, client: &mut Opaque, mechanism: Opaque,
        output: &mut Buffer<'_>, flags: Opaque, left: Opaque, delegated: Opaque) -> u32;
    gss_init_sec_context(minor: &mut u32, credential: Opaque, context: &mut Opaque, target: Opaque,
        mechanism: &Oid, wanted: u32, seconds: u32, bindings: Opaque, input: &Buffer<'_>,
        chosen: Opaque, output: &mut Buffer<'_>, flags: Opaque, left: Opaque) -> u32;
    gss_export_sec_context(minor: &mut u32, context: &mut Opaque, output: &mut Buffer<'_>) -> u32;
    gss_import_sec_context(minor: &mut u32, input: &Buffer<'_>, context: &mut Opaque) -> u32;
    gss_delete_sec_context(minor: &mut u32, context: &mut Opaque, output: Opaque) -> u32;
    gss_wrap(minor: &mut u32, context: Opaque, encrypts: c_int, quality: u32, input: &Buffer<'_>,
        state: Opaque, output: &mut Buffer<'_>) -> u32;
    gss_unwrap(minor: &mut u32, context: Opaque, input: &Buffer<'_>, output: &mut Buffer<'_>,
        state: Opaque, quality: Opaque) -> u32;
    gss_release_buffer(minor: &mut u32, buffer: &mut Buffer<'_>) -> u32;
    gss_display_status(minor: &mut u32, status: u32, kind: c_int, mechanism: &Oid, more: &mut u32,
        text: &mut Buffer<'_>) -> u32;
    krb5_init_context(context: &mut Opaque) -> i32;
    krb5_free_context(context: Opaque);
    krb5_get_default_realm(context: Opaque, realm: &mut *mut c_char) -> i32;
    krb5_free_default_realm(context: Opaque, realm: *mut c_char);
    krb5_cc_resolve(context: Opaque, name: *const c_char, cache: &mut Opaque) -> i32;
    krb5_cc_destroy(context: Opaque, cache: Opaque) -> i32;
}

pub(crate) fn library() -> Result<&'static Library, GssError> {
    static LOADED: LazyLock<Option<Library>> = LazyLock::new(|| {
        let library = Library::open(c"libgssapi_krb5.so.2")?;
        // SAFETY: the function lives as long as the process, and does not unwind.
        unsafe { libc::atexit(end_calls) };
        Some(library)
    });
    let missing = "Kerberos needs libgssapi_krb5.so.2, which can't be loaded; install the package libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs (Red Hat)";
    LOADED
        .as_ref()
        .ok_or_else(|| GssError::new(Cause::NoLibrary, missing))
}

static CALLS: AtomicUsize = AtomicUsize::new(0);
static IS_EXITING: AtomicBool = AtomicBool::new(false);

/// At the end of the process the library destroys its locks. A call that then uses one aborts.
extern "C" fn end_calls() {
    IS_EXITING.store(true, SeqCst);
    for _ in (0..EXIT_WAIT_MS).take_while(|_| CALLS.load(SeqCst) > 0) {
        thread::sleep(Duration::from_millis(1));
    }
}

/// Counts a call for [`end_calls`].
struct RunningCall;

impl RunningCall {
    fn begin() -> RunningCall {
        CALLS.fetch_add(1, SeqCst);
        if IS_EXITING.load(SeqCst) {
            CALLS.fetch_sub(1, SeqCst);
            loop {
                thread::park();
            }
        }
        RunningCall
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        CALLS.fetch_sub(1, SeqCst);
    }
}
