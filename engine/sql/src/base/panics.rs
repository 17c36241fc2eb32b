//! Catches panics in the interpreter and turns them into SQL errors.

use std::panic::AssertUnwindSafe;
use std::panic::catch_unwind;

use crate::base::limits::with_stack;
use crate::base::{ErrorKind, SqlResult, sqlstate};

thread_local! {
    static IS_PANIC_CONTAINED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Whether [`contain_panics`] would catch a panic on this thread. A panic hook that exits the
/// process must check this, because hooks run before the panic is caught.
pub fn is_panic_contained() -> bool {
    IS_PANIC_CONTAINED.get()
}

/// Turns a panic into an error, so that a bug fails one call and not the node.
pub fn contain_panics<T>(run: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
    let was_contained = IS_PANIC_CONTAINED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(|| with_stack(run)));
    IS_PANIC_CONTAINED.set(was_contained);
    result.unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or(panic.downcast_ref::<&str>().copied());
        Err(error!(
            sqlstate::INTERNAL_ERROR,
            "internal error in the SQL interpreter: {}",
            message.unwrap_or("panic")
        )
        .with_kind(ErrorKind::Panic))
    })
}
