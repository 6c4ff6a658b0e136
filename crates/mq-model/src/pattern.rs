//! Regular expressions that clients send. Those of filters must match whole names; RabbitMQ's may match a part.

mod partial;
mod pcre;

pub use partial::{InvalidPattern, PartialPattern};

use regex::bytes::{Regex, RegexBuilder};
use std::sync::LazyLock;

/// How large the pattern of a filter may be when it is compiled, in bytes.
const FILTER_BYTES_MAX: usize = 1 << 20;

/// Whether a pattern may have both flags `i` and `u`. Then each of its classes can take milliseconds to parse, and no limit
/// on the compiled size stops that. Only the text is looked at, so what merely looks like a flag counts too.
pub fn may_fold_unicode(pattern: &str) -> bool {
    may_have_flag(pattern, b'i') && may_have_flag(pattern, b'u')
}

fn may_have_flag(pattern: &str, flag: u8) -> bool {
    static FLAGS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\?([imsRUux]+)[-:)]").expect("it is valid"));
    FLAGS.captures_iter(pattern.as_bytes()).any(|found| found[1].contains(&flag))
}

/// Compiles the pattern by which a client filters a list, for whole names. With the flag `i` it knows only ASCII.
///
/// # Errors
/// The pattern is not valid, is too large when compiled, or [`may_fold_unicode`].
pub fn compile_filter(pattern: &str) -> Result<Regex, regex::Error> {
    if may_fold_unicode(pattern) {
        return Err(regex::Error::Syntax("the flags i and u cannot be used together".to_owned()));
    }
    compile_whole(pattern, !may_have_flag(pattern, b'i'), FILTER_BYTES_MAX)
}

/// Compiles a pattern for whole names, to at most so many bytes.
///
/// # Errors
/// The pattern is not valid, or too large.
pub fn compile_whole(pattern: &str, knows_unicode: bool, bytes_max: usize) -> Result<Regex, regex::Error> {
    let build = |text: &str| RegexBuilder::new(text).unicode(knows_unicode).size_limit(bytes_max).build();
    // The pattern must compile alone first. Otherwise a closing bracket too many in it would close the group around it.
    build(pattern).and_then(|_| build(&format!("^(?:{pattern})$")))
}
