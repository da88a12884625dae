//! The calls of MIT Kerberos' GSS-API library (RFC 2744) that a client needs.
//!
//! This file contains all unsafe code of the crate. The library is loaded only when GSSAPI is configured, so that the program
//! runs on machines without it. The existing crates for this API link to it instead.

#![expect(unsafe_code, reason = "calls of a C library that is loaded at run time")]

use std::ffi::{CString, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

const FILE: &str = "libgssapi_krb5.so.2";

/// The object identifiers of Kerberos 5, of its principal names, and of names such as `kafka@broker`.
const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
const PRINCIPAL: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
const SERVICE: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";

/// The bits of a major status that indicate an error, and the one that asks for another message.
const ERROR: u32 = 0xffff_0000;
const CONTINUE_NEEDED: u32 = 1;
/// Requests a proof of the broker's identity, and protected messages.
const MUTUAL: u32 = 2;
const INTEGRITY: u32 = 32;
const INITIATE: c_int = 1;
const INDEFINITE: u32 = u32::MAX;
/// The kinds of status codes.
const MAJOR: c_int = 1;
const MINOR: c_int = 2;

type Handle = *mut c_void;
/// An optional argument that is always null.
type Unused = *mut c_void;
type Release = unsafe extern "C" fn(*mut u32, *mut Handle) -> u32;

#[repr(C)]
struct Buffer<'a> {
    length: usize,
    value: *const u8,
    bytes: PhantomData<&'a [u8]>,
}

#[repr(C)]
struct Oid {
    length: u32,
    elements: *const u8,
}

#[repr(C)]
struct OidSet {
    count: usize,
    elements: *const Oid,
}

#[repr(C)]
struct KeyValue {
    key: *const c_char,
    value: *const c_char,
}

#[repr(C)]
struct KeyValueSet {
    count: u32,
    elements: *const KeyValue,
}

type In<'a> = *const Buffer<'a>;
type Out = *mut Buffer<'static>;
type AcquireCredFrom = unsafe extern "C" fn(
    *mut u32,
    Handle,
    u32,
    *const OidSet,
    c_int,
    *const KeyValueSet,
    *mut Handle,
    Unused,
    Unused,
) -> u32;
type InitSecContext = unsafe extern "C" fn(
    *mut u32,
    Handle,
    *mut Handle,
    Handle,
    *const Oid,
    u32,
    u32,
    Unused,
    In<'_>,
    Unused,
    Out,
    Unused,
    Unused,
) -> u32;

/// The functions, with the signatures of `gssapi.h` and `gssapi_ext.h`.
#[derive(Debug)]
pub(super) struct Library {
    import_name: unsafe extern "C" fn(*mut u32, In<'_>, *const Oid, *mut Handle) -> u32,
    acquire_cred_from: AcquireCredFrom,
    init_sec_context: InitSecContext,
    wrap: unsafe extern "C" fn(*mut u32, Handle, c_int, u32, In<'_>, Unused, Out) -> u32,
    unwrap: unsafe extern "C" fn(*mut u32, Handle, In<'_>, Out, Unused, Unused) -> u32,
    display_status: unsafe extern "C" fn(*mut u32, u32, c_int, *const Oid, *mut u32, Out) -> u32,
    release_buffer: unsafe extern "C" fn(*mut u32, Out) -> u32,
    release_name: Release,
    release_cred: Release,
    delete_sec_context: unsafe extern "C" fn(*mut u32, *mut Handle, Out) -> u32,
    /// Keeps the functions valid.
    _loaded: libloading::Library,
}

/// A failed call.
#[derive(Debug)]
pub(super) struct Status {
    /// The error code of Kerberos.
    pub(super) minor: u32,
    pub(super) text: String,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum NameType {
    /// For example `kafka/broker@EXAMPLE.COM`.
    Principal,
    /// For example `kafka@broker`.
    Service,
}

/// The name of a client or a broker.
#[derive(Debug)]
pub(super) struct Name(&'static Library, Handle);

/// A client's tickets or keys.
#[derive(Debug)]
pub(super) struct Credential(&'static Library, Handle);

/// The state of an exchange with a broker.
#[derive(Debug)]
pub(super) struct Context {
    handle: Handle,
    credential: Credential,
    broker: Name,
    is_established: bool,
}

// SAFETY: The library permits the use of a handle from any thread, one call at a time. A context owns its three handles, and is
// not `Sync`.
unsafe impl Send for Context {}

impl<'a> Buffer<'a> {
    fn of(bytes: &'a [u8]) -> Self {
        Self {
            length: bytes.len(),
            value: if bytes.is_empty() { null() } else { bytes.as_ptr() },
            bytes: PhantomData,
        }
    }
}

impl Oid {
    fn of(bytes: &'static [u8]) -> Self {
        Self { length: u32::try_from(bytes.len()).unwrap_or_default(), elements: bytes.as_ptr() }
    }
}

impl Library {
    /// Loads the library once. It is never unloaded.
    pub(super) fn get() -> Result<&'static Self, String> {
        static LIBRARY: OnceLock<Result<Library, String>> = OnceLock::new();
        LIBRARY.get_or_init(|| Self::load().map_err(|error| error.to_string())).as_ref().map_err(Clone::clone)
    }

    fn load() -> Result<Self, libloading::Error> {
        // SAFETY: The library's initializers have no preconditions, and the number in its name fixes the signatures.
        unsafe {
            let loaded = libloading::Library::new(FILE)?;
            Ok(Self {
                import_name: *loaded.get(b"gss_import_name")?,
                acquire_cred_from: *loaded.get(b"gss_acquire_cred_from")?,
                init_sec_context: *loaded.get(b"gss_init_sec_context")?,
                wrap: *loaded.get(b"gss_wrap")?,
                unwrap: *loaded.get(b"gss_unwrap")?,
                display_status: *loaded.get(b"gss_display_status")?,
                release_buffer: *loaded.get(b"gss_release_buffer")?,
                release_name: *loaded.get(b"gss_release_name")?,
                release_cred: *loaded.get(b"gss_release_cred")?,
                delete_sec_context: *loaded.get(b"gss_delete_sec_context")?,
                _loaded: loaded,
            })
        }
    }

    /// Makes a call that may fill a buffer. Returns its major and minor status, and a copy of the buffer.
    ///
    /// # Safety
    /// `call` leaves the buffer empty, or lets the library fill it.
    unsafe fn raw(&self, call: impl FnOnce(*mut u32, Out) -> u32) -> (u32, u32, Vec<u8>) {
        let mut minor = 0;
        let mut buffer = Buffer::of(&[]);
        let major = call(&raw mut minor, &raw mut buffer);
        if buffer.value.is_null() {
            return (major, minor, Vec::new());
        }
        // SAFETY: The library has allocated `length` bytes, which are copied before they are released.
        unsafe {
            let bytes = std::slice::from_raw_parts(buffer.value, buffer.length).to_vec();
            (self.release_buffer)(&mut 0, &raw mut buffer);
            (major, minor, bytes)
        }
    }

    /// Does the same as [`Self::raw`], and explains an error.
    ///
    /// # Safety
    /// As for [`Self::raw`].
    unsafe fn call(&self, call: impl FnOnce(*mut u32, Out) -> u32) -> Result<(u32, Vec<u8>), Status> {
        // SAFETY: The caller's condition is the same.
        let (major, minor, bytes) = unsafe { self.raw(call) };
        if major & ERROR == 0 {
            return Ok((major, bytes));
        }
        let is_specific =
            |text: &String| minor != 0 && !["", "Success", "Unknown error"].contains(&text.as_str());
        let text =
            Some(self.text(minor, MINOR)).filter(is_specific).unwrap_or_else(|| self.text(major, MAJOR));
        Err(Status { minor, text })
    }

    /// Returns the message for a status of the last call in this thread.
    fn text(&self, status: u32, kind: c_int) -> String {
        // SAFETY: All pointers refer to local variables, and the mechanism is optional.
        let (_, _, text) =
            unsafe { self.raw(|minor, out| (self.display_status)(minor, status, kind, null(), &mut 0, out)) };
        String::from_utf8_lossy(&text).trim_end_matches('\0').to_owned()
    }
}

impl Name {
    pub(super) fn new(library: &'static Library, text: &str, kind: NameType) -> Result<Self, Status> {
        let kind = Oid::of(match kind {
            NameType::Principal => PRINCIPAL,
            NameType::Service => SERVICE,
        });
        let text = Buffer::of(text.as_bytes());
        let mut name = Self(library, null_mut());
        // SAFETY: The library copies the text and the type.
        unsafe { library.call(|minor, _| (library.import_name)(minor, &text, &kind, &mut name.1)) }?;
        Ok(name)
    }
}

impl Credential {
    /// Finds the credentials of a client, or of the default one, in the store with these options.
    pub(super) fn new(
        library: &'static Library,
        client: Option<&Name>,
        store: &[(&str, String)],
    ) -> Result<Self, Status> {
        let text = |text: &str| {
            CString::new(text).map_err(|_| Status { minor: 0, text: "a path contains NUL".to_owned() })
        };
        let texts = store
            .iter()
            .map(|(key, value)| Ok((text(key)?, text(value)?)))
            .collect::<Result<Vec<_>, Status>>()?;
        let options: Vec<_> =
            texts.iter().map(|(key, value)| KeyValue { key: key.as_ptr(), value: value.as_ptr() }).collect();
        let options = KeyValueSet {
            count: u32::try_from(options.len()).unwrap_or_default(),
            elements: options.as_ptr(),
        };
        let store = if store.is_empty() { null() } else { &raw const options };
        let kerberos = Oid::of(KERBEROS);
        let mechanisms = OidSet { count: 1, elements: &kerberos };
        let client = client.map_or(null_mut(), |name| name.1);
        let mut credential = Self(library, null_mut());
        let acquire = library.acquire_cred_from;
        let no = null_mut();
        // SAFETY: All pointers refer to values that outlive the call, and the library copies what it keeps.
        unsafe {
            library.call(|minor, _| {
                acquire(minor, client, INDEFINITE, &mechanisms, INITIATE, store, &mut credential.1, no, no)
            })
        }?;
        Ok(credential)
    }
}

impl Context {
    pub(super) fn new(credential: Credential, broker: Name) -> Self {
        Self { handle: null_mut(), credential, broker, is_established: false }
    }

    /// Returns true once the broker has proved its identity.
    pub(super) fn is_established(&self) -> bool {
        self.is_established
    }

    /// Processes a token of the broker, which is empty at first, and returns the next one for it. The first step may wait for
    /// the KDC.
    pub(super) fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, Status> {
        let Credential(library, credential) = &self.credential;
        let broker = self.broker.1;
        let token = Buffer::of(token);
        let kerberos = Oid::of(KERBEROS);
        let flags = MUTUAL | INTEGRITY;
        let no = null_mut();
        let init = library.init_sec_context;
        let context = &raw mut self.handle;
        // SAFETY: The handles are valid or, for a new context, null. The library copies the mechanism, and keeps no pointer to the token.
        let (major, token) = unsafe {
            library.call(|minor, out| {
                init(minor, *credential, context, broker, &kerberos, flags, 0, no, &token, no, out, no, no)
            })
        }?;
        self.is_established = major & CONTINUE_NEEDED == 0;
        Ok(token)
    }

    /// Signs a message.
    pub(super) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, Status> {
        let library = self.credential.0;
        let message = Buffer::of(message);
        // SAFETY: The handle is valid or null, which the library refuses. It only reads the message.
        Ok(unsafe {
            library.call(|minor, out| (library.wrap)(minor, self.handle, 0, 0, &message, null_mut(), out))
        }?
        .1)
    }

    /// Verifies a signed message, and returns its contents.
    pub(super) fn unwrap(&mut self, message: &[u8]) -> Result<Vec<u8>, Status> {
        // The library rotates the bytes of some messages in place.
        let mut copy = message.to_vec();
        let message = Buffer { length: copy.len(), value: copy.as_mut_ptr(), bytes: PhantomData };
        let library = self.credential.0;
        let no = null_mut();
        // SAFETY: The handle is valid or null, which the library refuses. The copy outlives the call.
        Ok(unsafe { library.call(|minor, out| (library.unwrap)(minor, self.handle, &message, out, no, no)) }?
            .1)
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        // SAFETY: The handle is owned or null, which the library ignores.
        unsafe { (self.0.release_name)(&mut 0, &mut self.1) };
    }
}

impl Drop for Credential {
    fn drop(&mut self) {
        // SAFETY: The handle is owned or null, which the library refuses.
        unsafe { (self.0.release_cred)(&mut 0, &mut self.1) };
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: The handle is owned or null, which the library refuses. The buffer is optional.
        unsafe { (self.credential.0.delete_sec_context)(&mut 0, &mut self.handle, null_mut()) };
    }
}
