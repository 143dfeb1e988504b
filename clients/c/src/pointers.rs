//! The pointers that cross the C interface.

use std::ffi::{CStr, c_char};
use std::marker::PhantomData;
use std::mem::MaybeUninit;
use std::ptr;

use super::error::Error;

/// A `const char *` argument. It is null or comes from C, where the header requires it to end with a NUL.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Text<'a>(*const c_char, PhantomData<&'a CStr>);

impl<'a> Text<'a> {
    pub const NULL: Text<'static> = Text(ptr::null(), PhantomData);

    pub fn optional(self, name: &str) -> Result<Option<&'a str>, Error> {
        let text = self.bytes().map(str::from_utf8).transpose();
        text.map_err(|_| Error::invalid(format!("{name} is not valid UTF-8")))
    }

    pub fn required(self, name: &str) -> Result<&'a str, Error> {
        required(self.optional(name)?, name)
    }

    pub fn bytes(self) -> Option<&'a [u8]> {
        // SAFETY: see the type.
        (!self.0.is_null()).then(|| unsafe { CStr::from_ptr(self.0) }.to_bytes())
    }
}

/// An argument that points to an array, whose length is another argument. Only C can make one.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct Array<'a, T>(*mut T, PhantomData<&'a T>);

impl<'a, T> Array<'a, T> {
    /// `length` must be the length that C has given with the pointer.
    pub fn read(self, length: usize, name: &str) -> Result<&'a [T], Error> {
        // SAFETY: the header requires so many elements, and `start` has refused a null pointer.
        Ok(unsafe { std::slice::from_raw_parts(self.start(length, name)?, length) })
    }

    /// Like [`Self::read`], for an array that the function fills.
    pub fn write(self, length: usize, name: &str) -> Result<&'a mut [MaybeUninit<T>], Error> {
        // SAFETY: as in `read`. The elements need not be initialised.
        Ok(unsafe { std::slice::from_raw_parts_mut(self.start(length, name)?.cast(), length) })
    }

    fn start(&self, length: usize, name: &str) -> Result<*mut T, Error> {
        if length > isize::MAX.unsigned_abs() / size_of::<T>() {
            return Err(Error::invalid(format!("{name} cannot have the size {length}")));
        }
        if length == 0 { Ok(ptr::dangling_mut()) } else { required((!self.0.is_null()).then_some(self.0), name) }
    }
}

/// An argument through which a function returns a value.
pub type Out<'a, T> = Option<&'a mut MaybeUninit<T>>;

pub fn required<T>(pointer: Option<T>, name: &str) -> Result<T, Error> {
    pointer.ok_or_else(|| Error::invalid(format!("{name} is NULL")))
}

/// Bytes that are followed by a NUL, so that C can read them as a string. They may contain a NUL too.
#[derive(Clone)]
pub struct Terminated(Vec<u8>);

impl Terminated {
    pub fn new(bytes: impl AsRef<[u8]>) -> Terminated {
        Terminated([bytes.as_ref(), &[0]].concat())
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0[..self.0.len() - 1]
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }
}

impl Default for Terminated {
    fn default() -> Terminated {
        Terminated::new([])
    }
}

/// Returns a pointer that is valid as long as `value` is unchanged, or null.
pub fn lend(value: Option<&Terminated>) -> *const c_char {
    value.map_or(ptr::null(), |value| value.0.as_ptr().cast())
}

/// Like [`lend`], and stores the size if C has asked for it.
pub fn lend_sized(value: Option<&Terminated>, size: Out<'_, usize>) -> *const c_char {
    if let Some(size) = size {
        size.write(value.map_or(0, |value| value.bytes().len()));
    }
    lend(value)
}
