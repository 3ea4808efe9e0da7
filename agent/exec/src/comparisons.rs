//! Counts comparisons in tests, which check that work grows no faster than a cluster without measuring time.

use std::cell::Cell;

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
}

/// Records one comparison of two objects.
pub(crate) fn count() {
    COUNT.set(COUNT.get() + 1);
}

/// How many comparisons `work` makes on this thread.
pub(crate) fn of(work: impl FnOnce()) -> u64 {
    COUNT.set(0);
    work();
    COUNT.get()
}
