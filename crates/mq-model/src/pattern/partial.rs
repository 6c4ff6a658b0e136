//! The patterns of RabbitMQ's policies and permissions.
//!
//! RabbitMQ matches bytes with PCRE. Our library takes linear time, and so has no look-around. One form is too common to
//! refuse, `^(?!amq\.)`: a negative look-ahead at the start is compiled as a second expression that must not match.
//! A pattern that the library refuses is translated, and tried again.

use regex::bytes::{Regex, RegexBuilder};

/// The longest pattern, in bytes.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// How large a new pattern may be when it is compiled, in bytes.
const NEW_BYTES_MAX: usize = 256 << 10;
/// The same for a stored one. Another version of the library may need more, and must still match the same names.
const STORED_BYTES_MAX: usize = 16 * NEW_BYTES_MAX;
/// How much a pattern may remember of its earlier searches, in bytes.
const CACHE_BYTES_MAX: usize = 64 << 10;
const LOOK_AHEAD: &str = "(?!";

/// A regular expression that may match any part of a name.
#[derive(Debug)]
pub struct PartialPattern {
    required: Regex,
    forbidden: Option<Regex>,
}

/// Why a text is no pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPattern {
    /// The text is too long.
    #[error("it has {0} bytes; expected {TEXT_BYTES_MAX} at most")]
    TooLong(usize),
    /// The look-ahead holds only for the first of several alternatives.
    #[error("a look-ahead must hold for the whole pattern; put the alternatives after it in a group")]
    AlternativeAfterLookAhead,
    /// The library refuses the text.
    #[error("{0}")]
    Syntax(String),
}

impl PartialPattern {
    /// Compiles a pattern that a client has sent.
    ///
    /// # Errors
    /// The text is not valid, too large, or needs backtracking.
    pub fn new(text: &str) -> Result<PartialPattern, InvalidPattern> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(InvalidPattern::TooLong(text.len()));
        }
        PartialPattern::compile(text, NEW_BYTES_MAX)
    }

    /// Compiles a pattern that [`PartialPattern::new`] has accepted before. `None` matches nothing.
    pub fn stored(text: &str) -> Option<PartialPattern> {
        PartialPattern::compile(text, STORED_BYTES_MAX).ok()
    }

    /// Whether a part of this name matches.
    pub fn matches(&self, name: &str) -> bool {
        let name = name.as_bytes();
        self.required.is_match(name) && !self.forbidden.as_ref().is_some_and(|it| it.is_match(name))
    }

    /// A text that compiles as it is written keeps that meaning, so no stored permission changes.
    fn compile(text: &str, bytes_max: usize) -> Result<PartialPattern, InvalidPattern> {
        PartialPattern::compile_as_written(text, bytes_max).or_else(|error| {
            let translated = super::pcre::translate(text);
            let translated = anywhere_to_start(&translated).unwrap_or(translated);
            PartialPattern::compile_as_written(&translated, bytes_max).map_err(|_| error)
        })
    }

    fn compile_as_written(text: &str, bytes_max: usize) -> Result<PartialPattern, InvalidPattern> {
        if super::may_fold_unicode(text) {
            return Err(InvalidPattern::Syntax("the flags i and u cannot be used together".to_owned()));
        }
        let build = |text: &str| {
            let mut builder = RegexBuilder::new(text);
            builder.unicode(false).size_limit(bytes_max).dfa_size_limit(CACHE_BYTES_MAX);
            builder.build().map_err(|error| syntax_error(&error))
        };

        let (forbidden, rest) = split_look_aheads(text);
        if forbidden.is_empty() {
            return Ok(PartialPattern { required: build(text)?, forbidden: None });
        }
        if outside_groups(rest).any(|(_, byte)| byte == b'|') {
            return Err(InvalidPattern::AlternativeAfterLookAhead);
        }
        let forbidden = Vec::from_iter(forbidden.iter().map(|it| format!("^(?:{it})"))).join("|");
        Ok(PartialPattern { required: build(&format!("^{rest}"))?, forbidden: Some(build(&forbidden)?) })
    }
}

/// The library draws the pattern over several lines, and gives the reason in the last one.
fn syntax_error(error: &regex::Error) -> InvalidPattern {
    let text = error.to_string();
    let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
    let hint = if reason.starts_with("look-around") { ", except for ^(?!…) at the start" } else { "" };
    InvalidPattern::Syntax(format!("{reason}{hint}"))
}

/// Rewrites `^((?!X).)*$`, the usual way to exclude names that contain X, with a single look-ahead at the start.
fn anywhere_to_start(text: &str) -> Option<String> {
    let inside = text.strip_prefix("^((?!").or_else(|| text.strip_prefix("^(?:(?!"))?;
    let (end, _) = outside_groups(inside).find(|(_, byte)| *byte == b')')?;
    let rest = inside[end..].strip_prefix(").)").filter(|rest| ["*$", "+$"].contains(rest))?;
    Some(format!("^(?!.*(?:{})).{rest}", &inside[..end]))
}

/// What the negative look-aheads after a leading `^` contain, and what follows them.
fn split_look_aheads(text: &str) -> (Vec<&str>, &str) {
    let mut forbidden = Vec::new();
    let Some(mut rest) = text.strip_prefix('^') else { return (forbidden, text) };
    while let Some(inside) = rest.strip_prefix(LOOK_AHEAD) {
        let Some((end, _)) = outside_groups(inside).find(|(_, byte)| *byte == b')') else { break };
        let after = &inside[end + 1..];
        // A look-ahead that may be repeated no times forbids nothing. It is left for the library to refuse.
        if after.starts_with(['?', '*', '{']) {
            break;
        }
        forbidden.push(&inside[..end]);
        rest = after;
    }
    (forbidden, rest)
}

/// The bytes that are neither escaped nor in a class or a group, with their positions.
fn outside_groups(text: &str) -> impl Iterator<Item = (usize, u8)> {
    let mut depth = 0_usize;
    let mut is_escaped = false;
    // Where the items of an open class begin. A `]` there is one of them.
    let mut class_start = None;
    text.bytes().enumerate().filter(move |&(at, byte)| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        match (byte, class_start) {
            (b'\\', _) => is_escaped = true,
            (b']', Some(start)) if at > start => class_start = None,
            (_, Some(_)) => {}
            (b'[', None) => class_start = Some(at + 1 + usize::from(text[at + 1..].starts_with('^'))),
            (b'(', None) => depth += 1,
            (b')', None) if depth > 0 => depth -= 1,
            (_, None) => return depth == 0,
        }
        false
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_pcre() {
        for (pattern, matched, unmatched) in [
            ("log.*", &["log", "catalog.eu"][..], &["lo"][..]),
            ("", &["", "any"], &[]),
            (r"^(?!amq\.)", &["", "jobs", "x.amq.y", "amqx"], &["amq.gen-1"]),
            (r"^(?!amq\.).*\.eu$", &["jobs.eu"], &["amq.eu", "jobs.us"]),
            (r"^(?!(amq\.)|(.*_fanout_)|(reply_)).*", &["nova"], &["amq.x", "a_fanout_b", "reply_1"]),
            (r"^(?!a)(?!b)(c|ab|d)", &["c", "dx"], &["ab", "b", "xc"]),
            (r"^(?![)|]\))x?", &["", ")"], &["))", "|)"]),
            ("^bücher$", &["bücher"], &["bucher"]),
            (r"^[\w-.]+$", &["a-b.c_1"], &["a/b", "a,b", ""]),
            (r"^[\d-/]$", &["1", "-", "/"], &[".", "a"]),
            (r"^[^.-\w]$", &["/"], &["-", ".", "a"]),
            (r"^[a-c[\w-.]&&$", &["[&&", "-&&"], &["[", "&&&"]),
            (r"^[[:digit:]-x\s-.]$", &["1", "-", "x", " ", "."], &["a", ":"]),
            (r"^[]\w-ü]+$", &["]ü-"], &["é"]),
            (r"^{eu}\.a{2}\<$", &["{eu}.aa<"], &["eu.aa<", "{eu}.a{2}<"]),
            (r"^\Qa.*\E+(?#stars)\Z", &["a.*", "a.**"], &["ab", "a.*b"]),
            (r"^(?!amq\.)[\w-.]+$", &["a-b"], &["amq.x", "a b"]),
            (r"^((?!tmp|\.x).)*$", &["", "jobs"], &["a.tmp.b", "a.x", "a\nb"]),
        ] {
            let compiled = PartialPattern::new(pattern).unwrap();
            assert!(matched.iter().all(|name| compiled.matches(name)), "{pattern}");
            assert!(!unmatched.iter().any(|name| compiled.matches(name)), "{pattern}");
        }
    }

    #[test]
    fn what_would_match_otherwise_than_in_pcre_is_refused_in_one_line() {
        let large = "a{1000}{1000}";
        for pattern in [
            "(",
            r"^(?!a)b|c",
            r"(?!a)b",
            r"^((?!a).)*b$",
            "[b-a]",
            "[a",
            "a{,3}",
            r"^(?!a)?b",
            r"(a)\1",
            "^(?!a",
            large,
        ] {
            let refusal = PartialPattern::new(pattern).unwrap_err().to_string();
            assert_eq!(refusal.lines().count(), 1, "{pattern}: {refusal}");
        }
    }
}
