//! Planted bugs, which show that the tests find bugs.
//!
//! Two kinds of builds have the bugs. In a debug build, the environment variable `PLANTED_BUG` switches one on, so the
//! tests need no second build. With `--cfg mq_planted`, which is for the simulator, each thread calls `switch_on`. In
//! all other builds, and so in all that are shipped, `planted!` is the constant `false`.

/// Whether this bug is planted.
#[macro_export]
macro_rules! planted {
    ($name:literal) => {
        $crate::planted::is_on($name)
    };
}

/// Whether this bug is switched on.
#[cfg(not(any(mq_planted, debug_assertions)))]
#[must_use]
pub const fn is_on(_: &str) -> bool {
    false
}

/// Whether this bug is switched on.
#[cfg(all(debug_assertions, not(mq_planted)))]
#[must_use]
pub fn is_on(name: &str) -> bool {
    static ON: std::sync::LazyLock<Option<String>> =
        std::sync::LazyLock::new(|| std::env::var("PLANTED_BUG").ok());
    ON.as_deref() == Some(name)
}

#[cfg(mq_planted)]
pub use switch::{is_on, switch_on};

/// Each thread has its own switch, because the simulator looks for a different bug on each.
#[cfg(mq_planted)]
mod switch {
    use std::cell::Cell;

    thread_local! {
        static ON: Cell<Option<&'static str>> = const { Cell::new(None) };
    }

    /// Whether this bug is switched on in this thread.
    #[must_use]
    pub fn is_on(name: &str) -> bool {
        ON.get() == Some(name)
    }

    /// Switches this bug on in this thread, and all others off.
    pub fn switch_on(name: Option<&'static str>) {
        ON.set(name);
    }
}
