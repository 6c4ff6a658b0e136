//! The formats of `consume -f` and `produce -f`.

use std::io::{BufReader, Cursor, Read};

use mq_client::{ProducerRecord, v1};
use mqctl::{
    input_format::{InputError, InputFormat},
    record_format::{FormatError, RecordFormat},
};

fn record() -> v1::Record {
    let header = |key: &str, value: Option<&'static str>| v1::Header {
        key: key.to_owned(),
        value: value.map(|value| value.as_bytes().into()),
    };
    v1::Record {
        key: Some("k".into()),
        value: Some(vec![b'v', 0xff, b'\n'].into()),
        headers: vec![header("a", Some("1")), header("a", None)],
        timestamp: Some(prost_types::Timestamp { seconds: 1_700_000_000, nanos: 123_000_000 }),
        offset: 7,
    }
}

fn printed(format: &str, record: &v1::Record) -> Vec<u8> {
    let mut out = Vec::new();
    let format = RecordFormat::parse(format).unwrap_or_else(|error| panic!("{format}: {error}"));
    format.write(&mut out, "orders", 3, record, 1_700_000_000_456).expect("memory takes it");
    out
}

/// Reads all records of an input through a buffer of `buffer_bytes`.
fn read_with(format: &str, input: &[u8], buffer_bytes: usize) -> Result<Vec<ProducerRecord>, InputError> {
    let format = InputFormat::parse(format).unwrap_or_else(|error| panic!("{format}: {error}"));
    let mut input = BufReader::with_capacity(buffer_bytes, Cursor::new(input));
    (1..).map(|number| format.read(&mut input, number).transpose()).map_while(|read| read).collect()
}

fn values(format: &str, input: &[u8]) -> Vec<Vec<u8>> {
    let read = |buffer_bytes| {
        let records = read_with(format, input, buffer_bytes).expect("it fits the format");
        records.into_iter().map(|record| record.value.expect("%v was read").to_vec()).collect::<Vec<_>>()
    };
    let whole = read(1 << 16);
    assert_eq!(read(1), whole, "what is read does not depend on how it comes in");
    whole
}

#[test]
fn every_field_is_printed() {
    let out = printed("%t/%p @%o %d %a [%h] %k=%v%%", &record());
    assert_eq!(out, b"orders/3 @7 1700000000123 1700000000456 [a=1,a=] k=v\xff\n%");
}

#[test]
fn escapes_become_their_bytes_and_text_stays() {
    assert_eq!(printed(r"\n\r\t\\\0\x1f\xFFé", &record()), b"\n\r\t\\\0\x1f\xff\xc3\xa9");
}

#[test]
fn nulls_are_printed_as_nothing() {
    assert_eq!(printed("<%k|%v|%h|%d>", &v1::Record::default()), b"<|||-1>");
}

#[test]
fn an_invalid_format_is_refused() {
    let refused = |format: &str| RecordFormat::parse(format).expect_err(format);
    assert!(matches!(refused("%s"), FormatError::UnknownField { letter: 's', .. }));
    assert_eq!(refused(r"\q"), FormatError::UnknownEscape { letter: 'q' });
    assert_eq!(refused("%"), FormatError::Unfinished { sign: '%' });
    assert_eq!(refused("\\"), FormatError::Unfinished { sign: '\\' });
    assert_eq!(refused(r"\x1"), FormatError::BadHex);
    assert_eq!(refused(r"\xzz"), FormatError::BadHex);
}

#[test]
fn every_line_is_a_record_even_if_empty_or_without_a_final_newline() {
    assert_eq!(values(r"%v\n", b"a\n\nb"), [b"a".to_vec(), b"".to_vec(), b"b".to_vec()]);
    assert_eq!(values(r"%v\n", b"a\n"), [b"a".to_vec()]);
    assert_eq!(values(r"%v\n", b"\n"), [b"".to_vec()]);
    assert!(values(r"%v\n", b"").is_empty());
}

#[test]
fn bytes_are_kept_as_they_are() {
    assert_eq!(values(r"%v\n", b"\xff\x00\r\n"), [b"\xff\x00\r".to_vec()]);
    assert_eq!(values("%v", b"a\nb\n"), [b"a\nb\n".to_vec()]);
}

#[test]
fn a_separator_of_several_bytes_may_begin_within_itself() {
    assert_eq!(values(r"%vaab", b"xaaabyaab"), [b"xa".to_vec(), b"y".to_vec()]);
}

#[test]
fn keys_and_partitions_are_read_beside_values() {
    let records = read_with(r"%p %k %v\n", b"1 key the value\n0  x\n", 8).expect("it fits");
    assert_eq!(records[0].partition, Some(1));
    assert_eq!(records[0].key.as_deref(), Some(&b"key"[..]));
    assert_eq!(records[0].value.as_deref(), Some(&b"the value"[..]));
    assert_eq!(records[1].key.as_deref(), Some(&b""[..]));
    assert_eq!(records[1].value.as_deref(), Some(&b"x"[..]));
}

#[test]
fn times_and_headers_are_read_as_they_are_printed() {
    let mut original = record();
    original.headers = vec![v1::Header { key: "a".to_owned(), value: Some("1=2".into()) }; 2];
    let read = read_with(r"%d|%h|%v", &printed("%d|%h|%v", &original), 8).expect("it fits");
    assert_eq!(read[0].timestamp_ms, Some(1_700_000_000_123));
    assert_eq!(read[0].headers, original.headers);
    let absent = read_with(r"%d|%h|%v", &printed("%d|%h|%v", &v1::Record::default()), 8).expect("it fits");
    assert_eq!((absent[0].timestamp_ms, absent[0].headers.len()), (None, 0));
}

fn json(input: &str) -> Result<Vec<ProducerRecord>, InputError> {
    read_with("json", input.as_bytes(), 16)
}

#[test]
fn json_tells_null_from_empty_and_text_from_bytes() {
    let read = json(concat!(
        r#"{"value":null,"key":"","headers":[{"key":"a","value":null},{"key":"a","value_hex":"00fF"}]}"#,
        "\r\n\n",
        r#"{"topic":"t","partition":2,"offset":7,"timestamp_ms":-1,"value_hex":"","key":null}"#,
    ));
    let read = read.expect("two records");
    assert_eq!(read.len(), 2);
    assert_eq!((read[0].value.as_deref(), read[0].key.as_deref()), (None, Some(&b""[..])));
    let headers: Vec<Option<&[u8]>> = read[0].headers.iter().map(|header| header.value.as_deref()).collect();
    assert_eq!(headers, [None, Some(&[0, 0xff][..])]);
    assert_eq!((read[0].partition, read[0].timestamp_ms), (None, None));
    assert_eq!((read[1].value.as_deref(), read[1].key.as_deref()), (Some(&b""[..]), None));
    assert_eq!(
        (read[1].partition, read[1].timestamp_ms),
        (None, None),
        "a copy only names where it was read"
    );
    assert_eq!(json(r#"{"partition":2,"key":"k","value":""}"#).expect("a record")[0].partition, Some(2));
}

#[test]
fn json_headers_may_be_an_object_whose_order_and_repeated_names_are_kept() {
    let read =
        json(r#"{"value":"v","headers":{"z":"1","a":null,"z":2.50,"key":{"b":true}}}"#).expect("a record");
    let headers = read[0].headers.iter().map(|header| (&header.key[..], header.value.as_deref()));
    let expected = [("z", Some("1")), ("a", None), ("z", Some("2.50")), ("key", Some(r#"{"b":true}"#))];
    assert_eq!(Vec::from_iter(headers), expected.map(|(key, value)| (key, value.map(str::as_bytes))));
}

#[test]
fn incomplete_or_ambiguous_json_is_refused() {
    for (input, why) in [
        (r#"{"key":"k"}"#, "no \"value\""),
        (r#"{"value":"v","vlaue":"w"}"#, "vlaue"),
        (r#"{"value":"v","value_hex":"00"}"#, "leave one of them out"),
        (r#"{"value_hex":"0"}"#, "hexadecimal"),
        (r#"{"value_hex":"0g"}"#, "hexadecimal"),
        (r#"{"value":"v","partition":-1}"#, "-1 is not a partition"),
        (r#"{"value":"v","headers":[{"key":"a"}]}"#, "a header has no"),
        (r#"{"value":"v","headers":"a=1"}"#, "expected headers, such as"),
        (r#"{"value_hex":5}"#, "expected a string"),
        ("{\n\"value\":\"v\"}", "one JSON object a line"),
        ("a line of text", "one JSON object a line"),
    ] {
        let error = json(&format!("{{\"value\":\"good\"}}\n{input}\n")).expect_err(input).to_string();
        assert!(error.starts_with("record 2 of the input: ") && error.contains(why), "{input}: {error}");
    }
}

#[test]
fn input_that_does_not_fit_names_the_record() {
    let error = read_with(r"%k\t%v\n", b"k\tv\nno tab\n", 64).expect_err("the second line has no tab");
    assert!(matches!(error, InputError::NoSeparator { record: 2, field: 'k', .. }), "{error}");
    let error =
        read_with(r"%k\t%v\n", b"k\tv\nno tab\nk\tv\n", 64).expect_err("nor is the third line's its own");
    assert!(matches!(error, InputError::NoSeparator { record: 2, field: 'k', .. }), "{error}");
    for input in [&b"one v\n"[..], b"-1 v\n", b" v\n"] {
        let error = read_with(r"%p %v\n", input, 64).expect_err("no partition");
        assert!(matches!(error, InputError::BadPartition { record: 1, .. }), "{error}");
    }
    let error = read_with(r"%d %v\n", b"1700000000 v\nnow v\n", 64).expect_err("a word is no time");
    assert!(matches!(error, InputError::BadTime { record: 2, .. }), "{error}");
    for input in [&b"a v\n"[..], b"=1 v\n", b"a=1, v\n", b"\xff=1 v\n"] {
        let error = read_with(r"%h %v\n", input, 64).expect_err("no header");
        assert!(matches!(error, InputError::BadHeader { record: 1, .. }), "{error}");
    }
    let error = read_with(r"> %v\n", b"> a\nb\n", 64).expect_err("the second line lacks the prefix");
    assert!(matches!(error, InputError::NoPrefix { record: 2, .. }), "{error}");
}

#[test]
fn a_separator_that_holds_the_end_of_the_record_lets_a_field_hold_it_too() {
    let records = read_with(r"%k\n\n%v\n", b"a\nkey\n\nvalue\n", 64).expect("it fits");
    assert_eq!(records[0].key.as_deref(), Some(&b"a\nkey"[..]));
    assert_eq!(records[0].value.as_deref(), Some(&b"value"[..]));
}

#[test]
fn an_ambiguous_input_format_is_refused() {
    let refused = |format: &str| InputFormat::parse(format).expect_err(format);
    assert_eq!(refused("%k%v"), FormatError::NoSeparator { first: 'k', second: 'v' });
    assert_eq!(refused(r"%v %v\n"), FormatError::FieldTwice { letter: 'v' });
    assert_eq!(refused(r"\n"), FormatError::NoField);
    assert!(matches!(refused("%o"), FormatError::UnknownField { letter: 'o', .. }));
}

#[test]
fn input_that_ends_within_a_record_is_refused() {
    for (format, input, message) in [
        (r"%k=%v\n", "k=v\nk", "record 2 of the input has no \"=\" after %k"),
        (r"> %v\n", "> a\n>", "record 2 of the input does not begin with \"> \""),
    ] {
        assert_eq!(read_with(format, input.as_bytes(), 64).expect_err(input).to_string(), message);
    }
}

#[test]
fn a_failure_to_read_is_not_blamed_on_the_input() {
    let unreadable = std::fs::File::open("/").expect("a directory can be opened");
    let mut input = BufReader::new(b">".chain(unreadable));
    let read = InputFormat::parse("> %v").expect("a format").read(&mut input, 1);
    assert!(matches!(read, Err(InputError::Read(_))), "{read:?}");
}

#[test]
fn input_without_its_separator_does_not_fill_the_memory() {
    let mut input = BufReader::with_capacity(1 << 20, std::io::repeat(b'x').take(100 << 20));
    let read = InputFormat::parse(r"%v\n").expect("a format").read(&mut input, 1);
    assert!(matches!(read, Err(InputError::TooLarge { record: 1 })));
    assert_eq!(input.get_ref().limit(), 35 << 20, "it stops with the first buffer beyond 64 MiB");
}

#[test]
fn append_times_are_looked_up_only_for_a_format_that_prints_them() {
    for (format, expected) in [("%v %a", true), ("%d %%a", false)] {
        assert_eq!(RecordFormat::parse(format).expect(format).has_append_time(), expected, "{format}");
    }
}
