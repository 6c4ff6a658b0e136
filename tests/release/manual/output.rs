//! Compares what a command has printed with what its page shows.

const ANYTHING: &str = "…";

/// Whether the lines are the same. The widths of columns and empty lines do not count.
pub(super) fn matches(shown: &[String], printed: &str) -> bool {
    lines_match(&squeezed(shown.iter().map(String::as_str)), &squeezed(printed.lines()))
}

fn squeezed<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    lines
        .map(|line| Vec::from_iter(line.split_whitespace()).join(" "))
        .filter(|line| !line.is_empty())
        .collect()
}

fn lines_match(shown: &[String], printed: &[String]) -> bool {
    match shown {
        [] => printed.is_empty(),
        [first, rest @ ..] if first == ANYTHING => {
            (0..=printed.len()).any(|skipped| lines_match(rest, &printed[skipped..]))
        }
        [first, rest @ ..] => {
            printed.first().is_some_and(|line| line_matches(first, line)) && lines_match(rest, &printed[1..])
        }
    }
}

fn line_matches(shown: &str, printed: &str) -> bool {
    let Some((before, after)) = shown.split_once(ANYTHING) else { return shown == printed };
    let Some(rest) = printed.strip_prefix(before) else { return false };
    (0..=rest.len()).filter_map(|skipped| rest.get(skipped..)).any(|end| line_matches(after, end))
}

#[test]
fn only_an_ellipsis_stands_for_other_text() {
    let check =
        |shown: &[&str], printed| matches(&Vec::from_iter(shown.iter().map(|&line| line.into())), printed);
    assert!(check(&["a  b", "c"], "a b\n\nc\n"));
    assert!(check(&["took … ms", "…", "done"], "took 12 ms\none\ntwo\ndone\n"));
    assert!(!check(&["a"], "a\nb\n"));
    assert!(!check(&["a", "b"], "a\n"));
    assert!(!check(&["took … ms"], "took 12 s\n"));
    assert!(!check(&["…", "done"], "done\nfailed\n"));
}
