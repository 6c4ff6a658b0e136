//! The filter of a queue, then a zero and the value of a record's headers.
//!
//! An error has a position within the text. No record matches both a condition and its negation, and every list of tags
//! matches its first one.

use mq_model::queues::Condition;
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader};
use mq_types::queue_header::TAG_HEADER;

fn record(value: &str) -> Record {
    let headers = ["a", TAG_HEADER]
        .map(|key| RecordHeader { key: key.to_owned(), value: Some(value.to_owned().into()) });
    Record { offset: Offset(0), timestamp_ms: 0, key: None, value: None, headers: headers.into() }
}

/// Checks what holds for any bytes.
pub fn check(data: &[u8]) {
    let data = String::from_utf8_lossy(data);
    let (text, value) = data.split_once('\0').unwrap_or((&data, ""));
    match text.parse::<Condition>() {
        Ok(condition) => {
            let negation = format!("NOT ({text})").parse::<Condition>();
            assert!(
                !(condition.matches(&record(value)) && negation.is_ok_and(|it| it.matches(&record(value))))
            );
        }
        Err(error) => assert!((1..=text.chars().count() + 1).contains(&error.position), "{error}"),
    }
    let (tags, first) =
        (Condition::text_for_tags(text), text.split("||").map(str::trim).find(|tag| !tag.is_empty()));
    if let Some(first) = first.filter(|_| (1..=4_096).contains(&tags.len())) {
        assert!(tags.parse::<Condition>().expect("tags are quoted").matches(&record(first)));
    }
}

/// The first inputs: every operator.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "a > 1.5e3 AND NOT (b IS NULL OR a <> -7)\x009000",
        "TAGS NOT IN ('air', 'it''s') OR a BETWEEN 1 AND 2\0air",
        "a CONTAINS 'x' AND a STARTSWITH 'y' AND \"a\" NOT ENDSWITH 'z' OR a = TRUE\0yx",
        "air || rail",
    ];
    seeds.map(Vec::from).into()
}
