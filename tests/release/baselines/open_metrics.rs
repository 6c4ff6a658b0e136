//! A strict reader of OpenMetrics text, for the types of metrics that brokers have. A scraper drops the whole page for
//! one wrong line.

use std::collections::{BTreeMap, BTreeSet};

/// Values by name, with their escapes.
type Labels = BTreeMap<String, String>;

/// A metric with its series.
pub(super) struct Family {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) help: String,
    pub(super) samples: Vec<Sample>,
}

/// One line with a value.
pub(super) struct Sample {
    /// What follows the family's name, such as `_total`.
    suffix: String,
    pub(super) labels: Labels,
    value: f64,
}

/// Reads a page. An error names the first line or metric that breaks a rule.
pub(super) fn parse(page: &str) -> Result<Vec<Family>, String> {
    let lines = page.strip_suffix("# EOF\n").ok_or("the page does not end with # EOF")?;
    let mut families = Vec::new();
    for line in lines.split_terminator('\n') {
        add_line(&mut families, line).map_err(|problem| format!("{problem}: {line}"))?;
    }
    let mut names = BTreeSet::new();
    for family in &families {
        check_family(family, &mut names).map_err(|problem| format!("{problem}: {}", family.name))?;
    }
    Ok(families)
}

fn require(holds: bool, problem: &'static str) -> Result<(), &'static str> {
    holds.then_some(()).ok_or(problem)
}

fn add_line(families: &mut Vec<Family>, line: &str) -> Result<(), &'static str> {
    let words = Vec::from_iter(line.splitn(4, ' '));
    if let ["#", "HELP", name, help] = words[..] {
        require(is_name(name), "the name is invalid")?;
        require(
            !help.is_empty() && escaped_length(help)? == help.len(),
            "the help is empty, or has a bare quote",
        )?;
        let (name, help) = (name.to_owned(), help.to_owned());
        families.push(Family { name, kind: String::new(), help, samples: Vec::new() });
        return Ok(());
    }
    let family = families.last_mut().ok_or("HELP must come first")?;
    match words[..] {
        ["#", "TYPE", name, kind] if name == family.name && family.kind.is_empty() => {
            family.kind = kind.to_owned();
        }
        ["#", "UNIT", name, unit] if name == family.name && family.samples.is_empty() => {
            require(name.ends_with(&format!("_{unit}")), "the name does not end with the unit")?;
        }
        ["#", ..] => return Err("the comment is misplaced"),
        _ => {
            let sample = parse_sample(family, line)?;
            family.samples.push(sample);
        }
    }
    Ok(())
}

fn parse_sample(family: &Family, line: &str) -> Result<Sample, &'static str> {
    let (name, rest) = line.split_at(line.find(['{', ' ']).ok_or("the value is missing")?);
    let suffix = name.strip_prefix(&family.name).ok_or("the series is outside its family")?;
    require(suffixes(&family.kind)?.contains(&suffix), "the name does not fit the type")?;
    let (labels, rest) = match rest.strip_prefix('{') {
        Some(rest) => parse_labels(rest)?,
        None => (Labels::new(), rest),
    };
    let value = rest.strip_prefix(' ').and_then(|value| value.parse::<f64>().ok());
    let value = value.filter(|value| value.is_finite()).ok_or("the value is no number")?;
    require(family.kind == "gauge" || value >= 0.0, "the value is negative")?;
    require(labels.contains_key("le") == (suffix == "_bucket"), "buckets have le, and nothing else has")?;
    Ok(Sample { suffix: suffix.to_owned(), labels, value })
}

/// The labels after an opening brace, and what follows the closing one.
fn parse_labels(mut text: &str) -> Result<(Labels, &str), &'static str> {
    let mut labels = Labels::new();
    loop {
        let (name, rest) = text.split_once("=\"").ok_or("a label has no value")?;
        let (value, rest) = rest.split_at(escaped_length(rest)?);
        require(is_name(name), "a label's name is invalid")?;
        require(labels.insert(name.to_owned(), value.to_owned()).is_none(), "a label is repeated")?;
        if let Some(rest) = rest.strip_prefix("\"}") {
            return Ok((labels, rest));
        }
        text = rest.strip_prefix("\",").ok_or("a label's value has a bare quote")?;
    }
}

/// The bytes before the first quote that is not escaped.
fn escaped_length(text: &str) -> Result<usize, &'static str> {
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => return Ok(at),
            b'\\' => require(matches!(bytes.next(), Some((_, b'\\' | b'"' | b'n'))), "an escape is invalid")?,
            _ => {}
        }
    }
    Ok(text.len())
}

fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn suffixes(kind: &str) -> Result<&'static [&'static str], &'static str> {
    match kind {
        "gauge" => Ok(&[""]),
        "counter" => Ok(&["_total"]),
        "histogram" => Ok(&["_bucket", "_count", "_sum"]),
        _ => Err("the type is missing or unknown"),
    }
}

/// `names` has those that earlier families have taken.
fn check_family(family: &Family, names: &mut BTreeSet<String>) -> Result<(), &'static str> {
    for suffix in BTreeSet::from_iter(suffixes(&family.kind)?.iter().copied().chain([""])) {
        require(names.insert(format!("{}{suffix}", family.name)), "the name is taken")?;
    }
    let series = BTreeSet::from_iter(family.samples.iter().map(|sample| (&sample.suffix, &sample.labels)));
    require(series.len() == family.samples.len(), "a series is repeated")?;
    if family.kind != "histogram" {
        return Ok(());
    }
    let without_bound = |sample: &Sample| {
        let mut labels = sample.labels.clone();
        labels.remove("le");
        labels
    };
    family
        .samples
        .chunk_by(|one, next| without_bound(one) == without_bound(next))
        .try_for_each(check_histogram)
}

fn check_histogram(samples: &[Sample]) -> Result<(), &'static str> {
    let find = |suffix: &str| samples.iter().find(|sample| sample.suffix == suffix);
    let count = find("_sum").and(find("_count")).ok_or("_sum or _count is missing")?;
    let buckets = Vec::from_iter(samples.iter().filter(|sample| sample.suffix == "_bucket"));
    let last =
        buckets.last().filter(|last| last.labels["le"] == "+Inf").ok_or("the last bucket is not +Inf")?;
    require(last.value == count.value, "the bucket +Inf differs from _count")?;
    let bound = |bucket: &Sample| bucket.labels["le"].parse().unwrap_or(f64::NAN);
    let rises = |pair: &[&Sample]| bound(pair[0]) < bound(pair[1]) && pair[0].value <= pair[1].value;
    require(buckets.windows(2).all(rises), "the buckets do not rise")
}

#[test]
fn a_page_that_breaks_a_rule_is_refused() {
    let valid = r#"# HELP wait_seconds Waits.
# TYPE wait_seconds histogram
# UNIT wait_seconds seconds
wait_seconds_sum 0.5
wait_seconds_count 2
wait_seconds_bucket{le="1.0"} 1
wait_seconds_bucket{le="+Inf"} 2
# HELP acks Acks.
# TYPE acks counter
acks_total{group="a\"b\\,}"} 3
acks_total{group="c"} 4
# EOF
"#;
    assert_eq!(parse(valid).map(|families| families[1].samples.len()), Ok(2));
    for (right, wrong, problem) in [
        ("# EOF\n", "", "does not end with"),
        ("+Inf", "1.7976931348623157e308", "is not +Inf"),
        ("_count 2", "_count 3", "differs from _count"),
        ("\"1.0\"} 1", "\"1.0\"} 3", "do not rise"),
        ("wait_seconds_sum 0.5\n", "", "_sum or _count is missing"),
        (" seconds\n", " bytes\n", "does not end with the unit"),
        ("acks", "wait_seconds_sum", "the name is taken"),
        ("acks_total", "acks", "does not fit the type"),
        ("# TYPE acks counter\n", "", "type is missing"),
        ("a\\\"b", "a\"b", "bare quote"),
        ("a\\\"b", "a\\b", "escape is invalid"),
        ("a\\\"b\\\\,}", "c", "a series is repeated"),
        ("} 4", "} -4", "negative"),
        ("} 4", "} NaN", "no number"),
    ] {
        let refused = parse(&valid.replace(right, wrong)).err().unwrap_or_default();
        assert!(refused.contains(problem), "{wrong:?} for {right:?}: {refused}");
    }
}
