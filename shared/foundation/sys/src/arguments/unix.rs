//! The command line on Linux and macOS. The kernel lays the arguments out one after the other, each with a final zero, and
//! shows that memory of the process to `ps`.

use std::{
    ffi::{CStr, OsString, c_char},
    os::unix::ffi::OsStrExt,
};

/// Keeps the first `public_bytes` of each argument, and overwrites the others with `*`. `arguments` are those of
/// [`std::env::args_os`], which returns the overwritten ones from then on.
///
/// Call it at the start of `main`, before another thread may read the arguments.
pub fn conceal(arguments: &[OsString], public_bytes: &[usize]) {
    // With this, the walk below stays within the process's own arguments, whatever the caller has passed.
    if !std::env::args_os().eq(arguments.iter().cloned()) {
        return;
    }

    let mut next = first_argument();
    for (argument, &public) in arguments.iter().zip(public_bytes) {
        // SAFETY: `next` is the first argument, or follows one that is not the last. So it is a string that lives as long
        // as the process.
        if next.is_null() || unsafe { CStr::from_ptr(next) }.to_bytes() != argument.as_bytes() {
            return;
        }

        let public = public.min(argument.len());
        // SAFETY: the string has this length and is writable, and no reference to it exists. Its final zero stays.
        unsafe {
            next.add(public).write_bytes(b'*', argument.len() - public);
            next = next.add(argument.len() + 1);
        }
    }
}

#[cfg(target_os = "linux")]
fn first_argument() -> *mut c_char {
    unsafe extern "C" {
        static mut program_invocation_name: *mut c_char;
    }
    // SAFETY: the C library sets it to `argv[0]` before `main`, and nothing changes it.
    unsafe { program_invocation_name }
}

#[cfg(target_os = "macos")]
fn first_argument() -> *mut c_char {
    // SAFETY: the call returns the address of `argv`, which has at least its final null pointer.
    unsafe { **libc::_NSGetArgv() }
}
