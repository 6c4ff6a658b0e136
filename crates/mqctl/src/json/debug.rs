//! The JSON that `debug bundle` prints. What is in the bundle's file is for people, and may change.

use serde::Serialize;

/// `debug bundle`.
#[derive(Debug, Serialize)]
pub struct Written {
    pub file: String,
    pub problems: Vec<Problem>,
}

/// Why a part of the bundle is missing or incomplete.
#[derive(Debug, Serialize)]
pub struct Problem {
    /// The part's key in the bundle.
    pub part: &'static str,
    pub message: String,
}
