//! Features that wait for a level.
//!
//! A version that adds a command, a message or a format declares a [`Feature`] with its new level. Requests for it go
//! through [`Image::require`]; what a broker does by itself asks [`Image::has`]. The next release deletes the
//! feature, or moves it to [`crate::old_levels`] if it decides what stored data means.

use mq_types::Level;

/// Something that brokers of older versions could not read, and that is therefore not used below its level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// What users call it, as the subject of a sentence: "the config retention.remote.ms".
    pub name: &'static str,
    /// The first level that has it.
    pub level: Level,
}

/// What the next level adds in the build that tests upgrades. It is never shipped.
#[cfg(mq_next_level)]
pub const NEXT_LEVEL: Feature =
    Feature { name: "the topic \"next-level\"", level: mq_types::Levels::SUPPORTED.newest };
