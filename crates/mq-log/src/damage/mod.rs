//! Finds and describes damage to files: corrupt frames, bad blocks, and files that are gone. `healing` and `repair` mend it.

pub(crate) mod bad_blocks;
pub(crate) mod corrupt_frame;
pub(crate) mod corrupt_range;
pub(crate) mod file_checks;
pub(crate) mod flipped_byte;
pub(crate) mod scrub;
