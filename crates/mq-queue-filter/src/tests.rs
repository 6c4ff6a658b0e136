//! What conditions match, and where bad ones are refused.

use super::Condition;
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader};

fn matches(text: &str) -> bool {
    let headers = [
        ("mq-tag", "air"),
        ("weight", "70"),
        ("id", "9007199254740993"),
        ("content-type", "it's"),
        ("paid", "True"),
        ("limit", "8"),
        ("same", "70"),
        ("padded", " 70.0"),
        ("mq-message-key", "a"),
        ("mq-message-key", "b"),
        ("mq-message-id", "7F"),
        // From the exchange "x", with the header region=eu.
        ("mq-amqp", "\x01x\x20\0\0\0\0\x0e\x06regionS\0\0\0\x02eu"),
    ];
    let headers = headers.map(|(key, value)| RecordHeader { key: key.to_owned(), value: Some(value.into()) });
    let record =
        Record { offset: Offset(0), timestamp_ms: 0, key: None, value: None, headers: headers.into() };
    text.parse::<Condition>().unwrap_or_else(|error| panic!("{text}: {error}")).matches(&record)
}

#[test]
fn a_condition_is_true_false_or_unknown() {
    let true_ones = [
        "weight > 50 and TAGS <> 'rail'",
        "weight >= 70.0 AND weight <= 7e1 AND 8 < weight AND 70L >= weight AND weight > -1",
        "weight BETWEEN 70 AND 70 AND weight NOT BETWEEN 1 AND 69",
        "TAGS IN ('sea', 'air') AND weight NOT IN (7, '070')",
        "id > 9007199254740992",
        "\"content-type\" = 'it''s'",
        "TAGS CONTAINS 'i' AND TAGS STARTSWITH 'a' AND TAGS ENDSWITH 'r' AND TAGS NOT ENDSWITH 'a'",
        "color IS NULL AND weight IS NOT NULL AND tags IS NULL",
        "color = 'red' OR paid = TRUE",
        "TRUE OR FALSE AND FALSE",
        "1=1",
        "region = 'eu' AND amqp.exchange = 'x'",
        "KEYS = 'a b' AND UNIQ_KEY = '7F' AND BORN_TIMESTAMP = 0 AND __SHARDINGKEY IS NULL",
    ];
    let false_ones = [
        "weight < 8",
        "color = 'red' AND FALSE",
        "(TRUE OR FALSE) AND FALSE",
        "TAGS = 'AIR'",
        "2 < 1",
        "color CONTAINS 'a'",
        "color NOT CONTAINS 'a'",
    ];
    let unknown_ones = [
        "color <> 'red'",
        "color NOT IN ('red')",
        "TAGS > 5",
        "color = 1 OR FALSE",
        "color = weight",
        "weight > color",
    ];
    for (texts, expected) in
        [(&true_ones[..], (true, false)), (&false_ones, (false, true)), (&unknown_ones, (false, false))]
    {
        for text in texts {
            assert_eq!((matches(text), matches(&format!("NOT ({text})"))), expected, "{text}");
        }
    }
}

/// Each of these is true for the filter of RocketMQ 5.5, with the same properties.
#[test]
fn rare_forms_match_as_in_rocketmq() {
    let long = Condition::text_for_tags(&String::from_iter((0..3_000).map(|number| format!("t{number}||"))));
    for text in [
        "weight = same",
        "weight > limit",
        "color = nope",
        "weight <> color",
        "weight BETWEEN limit AND same",
        "70 BETWEEN limit AND weight",
        "weight > - 5",
        "weight > -(5)",
        "(weight = 70) = TRUE",
        "(weight) = 70",
        "weight = (70)",
        "'a' = 'a'",
        "weight = 70 -- why\n",
        "weight /* why */ = 70",
        &format!("NOT ({long})"),
        "NOT (padded <> 70.0)",
        "1 = 1 AND (-5 < weight OR TRUE)",
        "weight BETWEEN 1 AND 99",
    ] {
        assert!(matches(text), "{text}");
    }
}

#[test]
fn tags_become_one_text_in_any_order() {
    assert_eq!(Condition::text_for_tags("sea||o'air || sea"), "TAGS IN ('o''air','sea')");
    assert_eq!(Condition::text_for_tags(" * "), "");
    assert!(matches(&Condition::text_for_tags("sea || air")));
}

#[test]
fn a_bad_condition_is_refused_with_its_position() {
    let nested = |depth: usize| format!("{}TRUE{}", "(".repeat(depth), ")".repeat(depth));
    assert!(matches(&nested(32)) && matches(&format!("TRUE{}", " ".repeat(65_532))));
    let cases = [
        ("", 1),
        ("weight >", 9),
        ("größe = 'a", 9),
        ("air", 4),
        ("a = - b", 8),
        ("a = 1 /* b", 7),
        ("air || rail", 5),
        ("content-type = 'a'", 8),
        ("a IN ()", 7),
        ("(a = 1", 7),
        ("a = 1 b", 7),
        ("a IS 1", 6),
        ("a = 1e999", 5),
        (&nested(33), 33),
        (&"NOT ".repeat(1_000), 129),
        (&"é".repeat(40_000), 32_769),
    ];
    for (text, position) in cases {
        assert_eq!(text.parse::<Condition>().expect_err(text).position, position, "{text}");
    }
}
