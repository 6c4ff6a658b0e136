//! "Did you mean": finds the known names most similar to a mistyped one.

use super::table::KEYS;

/// The longest word to look for, in bytes. Longer text is no mistyped name, and comparing it would take time and
/// memory.
const WORD_BYTES_MAX: usize = 100;

/// The known name most similar to `word`; `None` if no name is similar enough to be a typing mistake.
pub(super) fn nearest(word: &str, known: impl IntoIterator<Item = String>) -> Option<String> {
    if word.len() > WORD_BYTES_MAX {
        return None;
    }
    // Keys that 0.15 accepted have these words, and are too far from their replacements to look like a typo.
    let meant = word.to_lowercase().replace("answer", "response").replace("positions", "followed_partitions");
    let distance = |known: &str| strsim::damerau_levenshtein(&meant, &known.to_lowercase());
    // One mistake per three letters is a typo; with more it is another word.
    let mistakes_max_count = (word.chars().count() / 3).max(1);
    let near = known.into_iter().map(|known| (distance(&known), known));
    near.filter(|(distance, _)| *distance <= mistakes_max_count).min().map(|(_, known)| known)
}

/// Suggestions for an unknown key: the most similar key, else all keys with the same name in other sections.
pub(super) fn keys(unknown: &str) -> Vec<String> {
    let last = unknown.rsplit('.').next().unwrap_or(unknown);
    let near = nearest(unknown, KEYS.iter().map(|key| key.name.to_owned()));
    let elsewhere = KEYS.iter().filter(|key| key.split().1 == last).map(|key| key.name.to_owned());
    match near {
        // A similar full name is a better guess than the same name in another section.
        Some(near) => vec![near],
        None => elsewhere.collect(),
    }
}
