//! What JavaScript calls. It writes a request into the buffer, calls, and reads the answer from the same buffer.

#![cfg_attr(
    target_arch = "wasm32",
    allow(unsafe_code, reason = "exports need fixed names; no block is unsafe")
)]

use std::cell::RefCell;

use crate::call::{Handles, answer};

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static HANDLES: RefCell<Handles> = RefCell::default();
}

/// Makes room for a request of this many bytes, and returns its address.
#[cfg_attr(target_arch = "wasm32", unsafe(no_mangle))]
pub extern "C" fn qb_input(bytes: usize) -> *mut u8 {
    BUFFER.set(vec![0; bytes]);
    BUFFER.with_borrow_mut(Vec::as_mut_ptr)
}

/// Replaces the request with its answer, and returns the answer's length in bytes.
#[cfg_attr(target_arch = "wasm32", unsafe(no_mangle))]
pub extern "C" fn qb_call() -> usize {
    BUFFER.with_borrow_mut(|buffer| {
        *buffer = HANDLES.with_borrow_mut(|handles| answer(buffer, handles));
        buffer.len()
    })
}

/// The address of the answer.
#[cfg_attr(target_arch = "wasm32", unsafe(no_mangle))]
pub extern "C" fn qb_output() -> *const u8 {
    BUFFER.with_borrow(Vec::as_ptr)
}
