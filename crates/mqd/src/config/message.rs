//! Parts of the messages about a configuration.

use mq_types::printable::printable;

/// The most characters of a user's text that a message repeats.
const SHOWN_CHARS_MAX_COUNT: usize = 200;

/// Prepares a user's text for a message: escapes control characters, and cuts long text.
pub(super) fn shown(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS_MAX_COUNT) {
        Some((end, _)) => format!("{}…", printable(&text[..end])),
        None => printable(text).into_owned(),
    }
}

pub(super) fn did_you_mean<'a>(near: impl IntoIterator<Item = &'a String>) -> String {
    let near: Vec<String> = near.into_iter().map(|name| format!("\"{name}\"")).collect();
    if near.is_empty() {
        "; mqd --print-config shows every key".to_owned()
    } else {
        format!("; did you mean {}?", near.join(" or "))
    }
}
