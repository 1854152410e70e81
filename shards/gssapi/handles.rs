//! The objects of the library, each with one owner that frees it.

use std::ffi::{CStr, CString, c_int};
use std::marker::PhantomData;
use std::ptr::{null, null_mut};

use crate::library::{Buffer, KERBEROS, Library, Oid, OidSet, Opaque, Store, library};
use crate::{Cause, GssError};

const NONE: Opaque = null_mut();
/// `GSS_S_CONTINUE_NEEDED`.
const CONTINUES: u32 = 1;
/// Ordered messages and integrity. The ticket is never delegated.
const CLIENT_FLAGS: u32 = 0x8 | 0x20;
/// The server must prove itself too.
const MUTUAL: u32 = 0x2;

/// Calls a function that may fill a buffer. Returns its status and a copy of the bytes.
fn filled(library: &Library, call: impl FnOnce(&mut Buffer<'_>) -> u32) -> (u32, Vec<u8>) {
    let mut output = Buffer {
        length: 0,
        bytes: null(),
        borrow: PhantomData,
    };
    let major = call(&mut output);
    if output.bytes.is_null() {
        return (major, Vec::new());
    }
    // SAFETY: the library has written this many bytes.
    let bytes = unsafe { std::slice::from_raw_parts(output.bytes, output.length) }.to_vec();
    // SAFETY: the library has allocated them.
    unsafe { library.gss_release_buffer(&mut 0, &mut output) };
    (major, bytes)
}

/// As [`filled`], with an error for any status but `expected`.
fn checked(
    expected: u32,
    call: impl FnOnce(&Library, &mut u32, &mut Buffer<'_>) -> u32,
) -> Result<Vec<u8>, GssError> {
    let library = library()?;
    let mut minor = 0;
    let (major, bytes) = filled(library, |output| call(library, &mut minor, output));
    if major == expected {
        return Ok(bytes);
    }
    // Only Kerberos's own codes, which are negative, say more than the major status.
    let (status, kind) = if minor.cast_signed() < 0 {
        (minor, 2)
    } else {
        (major, 1)
    };
    // SAFETY: all arguments are numbers or references.
    let (_, text) = filled(library, |text| unsafe {
        library.gss_display_status(&mut 0, status, kind, KERBEROS, &mut 0, text)
    });
    Err(GssError::new(
        Cause::of(major, minor),
        &String::from_utf8_lossy(&text),
    ))
}

macro_rules! handle {
    ($name:ident, $free:ident $(, $argument:expr)?) => {
        /// Null, or a live object of the library.
        pub(crate) struct $name(Opaque);

        // SAFETY: the library allows any thread to use an object, one at a time.
        unsafe impl Send for $name {}

        impl Drop for $name {
            fn drop(&mut self) {
                if !self.0.is_null() && let Ok(library) = library() {
                    // SAFETY: the object is live, and has no other owner.
                    unsafe { library.$free(&mut 0, &mut self.0 $(, $argument)?) };
                }
            }
        }
    };
}

handle!(Name, gss_release_name);
handle!(Credential, gss_release_cred);
handle!(Context, gss_delete_sec_context, NONE);

impl Name {
    pub(crate) fn new(text: &str, form: &Oid) -> Result<Name, GssError> {
        let mut name = Name(NONE);
        // SAFETY: all arguments are references. The library copies the text.
        checked(0, |it, minor, _| unsafe {
            it.gss_import_name(minor, &Buffer::of(text.as_bytes()), form, &mut name.0)
        })?;
        Ok(name)
    }

    fn text(&self) -> Result<String, GssError> {
        // SAFETY: the name is live, or null, which is an error.
        let text = checked(0, |it, minor, text| unsafe {
            it.gss_display_name(minor, self.0, text, NONE)
        })?;
        String::from_utf8(text).map_err(|_| GssError::other("the client's name is not UTF-8"))
    }
}

/// `gss_cred_usage_t`.
#[derive(Clone, Copy)]
pub(crate) enum Usage {
    Initiate = 1,
    Accept = 2,
}

fn c_string(text: &str) -> Result<CString, GssError> {
    CString::new(text).map_err(|_| GssError::other("the name of a cache has a zero byte"))
}

impl Credential {
    /// `places` names keytabs and caches. The environment names those that it leaves out.
    pub(crate) fn new(
        usage: Usage,
        name: Option<&Name>,
        places: &[(&CStr, String)],
    ) -> Result<Credential, GssError> {
        let values = places.iter().map(|(_, value)| c_string(value));
        let values = values.collect::<Result<Vec<_>, _>>()?;
        let pairs = places.iter().zip(&values);
        let pairs: Vec<_> = pairs
            .map(|((key, _), value)| [key.as_ptr(), value.as_ptr()])
            .collect();
        let store = Store(
            pairs.len().try_into().expect("they are few"),
            pairs.as_ptr(),
        );
        let store = (!pairs.is_empty()).then_some(&store);
        let mut made = Credential(NONE);
        let name = name.map_or(NONE, |name| name.0);
        let only = OidSet(1, KERBEROS);
        let usage = usage as c_int;
        // SAFETY: the name is live or null. The strings of the store outlive the call.
        checked(0, |it, minor, _| unsafe {
            it.gss_acquire_cred_from(minor, name, 0, &only, usage, store, &mut made.0, NONE, NONE)
        })?;
        Ok(made)
    }
}

impl Context {
    pub(crate) fn new() -> Context {
        Context(NONE)
    }

    /// Checks a ticket. Returns the client's principal, and our proof if it wants one.
    pub(crate) fn accept(
        &mut self,
        own: &Credential,
        token: &[u8],
    ) -> Result<(String, Vec<u8>), GssError> {
        let mut client = Name(NONE);
        let input = Buffer::of(token);
        let context = &mut self.0;
        let name = &mut client.0;
        // SAFETY: the credential is live, and the context is live or null.
        let proof = checked(0, |it, minor, out| unsafe {
            it.gss_accept_sec_context(
                minor, context, own.0, &input, NONE, name, NONE, out, NONE, NONE, NONE,
            )
        })?;
        Ok((client.text()?, proof))
    }

    /// Without a `proof`, returns the token with the ticket. With one, checks it.
    pub(crate) fn initiate(
        &mut self,
        own: &Credential,
        target: &Name,
        is_mutual: bool,
        proof: Option<&[u8]>,
    ) -> Result<Vec<u8>, GssError> {
        let flags = CLIENT_FLAGS | if is_mutual { MUTUAL } else { 0 };
        let status = if is_mutual && proof.is_none() {
            CONTINUES
        } else {
            0
        };
        let context = &mut self.0;
        let input = Buffer::of(proof.unwrap_or_default());
        // SAFETY: the credential and the name are live, and the context is live or null.
        checked(status, |it, minor, out| unsafe {
            it.gss_init_sec_context(
                minor, own.0, context, target.0, KERBEROS, flags, 0, NONE, &input, NONE, out, NONE,
                NONE,
            )
        })
    }

    pub(crate) fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        // SAFETY: the context is live, or null, which is an error.
        checked(0, |it, minor, out| unsafe {
            it.gss_wrap(minor, self.0, 0, 0, &Buffer::of(message), NONE, out)
        })
    }

    pub(crate) fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        // The library may reorder the bytes in place.
        let mut copy = token.to_vec();
        let input = Buffer {
            bytes: copy.as_mut_ptr(),
            ..Buffer::of(token)
        };
        // SAFETY: the context is live, or null, which is an error. The copy outlives the call.
        checked(0, |it, minor, out| unsafe {
            it.gss_unwrap(minor, self.0, &input, out, NONE, NONE)
        })
    }

    pub(crate) fn export(mut self) -> Result<Vec<u8>, GssError> {
        // SAFETY: the context is live or null. The library sets it to null when it frees it.
        checked(0, |it, minor, out| unsafe {
            it.gss_export_sec_context(minor, &mut self.0, out)
        })
    }

    pub(crate) fn import(exported: &[u8]) -> Result<Context, GssError> {
        let mut context = Context::new();
        // SAFETY: all arguments are references.
        checked(0, |it, minor, _| unsafe {
            it.gss_import_sec_context(minor, &Buffer::of(exported), &mut context.0)
        })?;
        Ok(context)
    }
}

/// Calls `work` with a live `krb5_context`.
fn configured<T>(work: impl FnOnce(&Library, Opaque) -> T) -> Result<T, GssError> {
    let library = library()?;
    let mut context = NONE;
    // SAFETY: the argument is a reference.
    if unsafe { library.krb5_init_context(&mut context) } != 0 {
        return Err(GssError::other(
            "the settings of Kerberos can't be read; correct the file in KRB5_CONFIG, or else /etc/krb5.conf",
        ));
    }
    let result = work(library, context);
    // SAFETY: the context is live, and not used again.
    unsafe { library.krb5_free_context(context) };
    Ok(result)
}

/// `default_realm` of `krb5.conf`.
///
/// # Errors
/// If the library is missing, or that file is malformed.
pub fn default_realm() -> Result<Option<String>, GssError> {
    configured(|library, context| {
        let mut realm = null_mut();
        // SAFETY: the context is live.
        if unsafe { library.krb5_get_default_realm(context, &mut realm) } != 0 {
            return None;
        }
        // SAFETY: the library has returned a string that ends with a zero.
        let text = unsafe { CStr::from_ptr(realm) }
            .to_string_lossy()
            .into_owned();
        // SAFETY: the string is not used again.
        unsafe { library.krb5_free_default_realm(context, realm) };
        Some(text)
    })
}

pub(crate) fn destroy_cache(name: &str) -> Result<(), GssError> {
    let name = c_string(name)?;
    let mut cache = NONE;
    configured(|library, context| {
        // SAFETY: the context is live, and the name ends with a zero.
        if unsafe { library.krb5_cc_resolve(context, name.as_ptr(), &mut cache) } == 0 {
            // SAFETY: the cache is open. This also closes it.
            unsafe { library.krb5_cc_destroy(context, cache) };
        }
    })
}
