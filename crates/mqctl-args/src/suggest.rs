//! "Did you mean": finds the known word most similar to a mistyped one.

/// The candidate most similar to `word`; `None` if no candidate is similar enough to be a typing mistake.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let distance =
        |candidate: &str| strsim::damerau_levenshtein(&word.to_lowercase(), &candidate.to_lowercase());
    // One mistake per three letters is a typo; with more it is another word.
    let mistakes_max = (word.chars().count() / 3).max(1);
    let near = candidates.into_iter().map(|candidate| (distance(candidate), candidate));
    // A candidate that differs in every letter was not meant.
    let letters = word.chars().count();
    near.filter(|&(distance, _)| distance <= mistakes_max && distance < letters)
        .min()
        .map(|(_, candidate)| candidate)
}

/// The hint for a name that does not exist: the most similar of `names`, or else the command that lists them.
pub fn name_hint<'a>(name: &str, names: impl IntoIterator<Item = &'a String>, command: &str) -> String {
    match nearest(name, names.into_iter().map(String::as_str)) {
        Some(near) => format!("did you mean {near:?}?"),
        None => format!("mqctl {command} shows those that exist"),
    }
}
