//! Files as editors, shells and spreadsheets save them: with a BOM, with CRLF, in UTF-16, and with empty lines.

use std::io::{BufReader, Read};

use mqctl::{
    input_format::{InputError, InputFormat},
    text_input::{Artifact, Decoded},
};
use serde_json::json;

use crate::{
    broker::broker_after,
    program::{Mqctl, json_of, outcome},
};

/// The text as PowerShell's `>` saves it.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The lines that `produce` says about its input.
async fn notices(mqctl: &Mqctl, line: &str, input: impl AsRef<[u8]>) -> Vec<String> {
    let ran = mqctl.run_with_input(line, input).await;
    let (code, _, said) = outcome(&ran);
    assert_eq!(code, 0, "{said}");
    said.lines().filter(|line| line.contains("--text")).map(str::to_owned).collect()
}

#[tokio::test]
async fn text_and_json_give_the_records_of_a_clean_file() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    for (options, input) in [
        (r"--text -Z -f %k\t%v\n", "\u{feff}anna\tgrün\r\n\r\nanna\t\r\n".into()),
        (r"--text -Z -f %k\t%v\n", utf16("anna\tgrün\nanna\t\n\n")),
        ("-f json", utf16("{\"key\":\"anna\",\"value\":\"grün\"}\n\n{\"key\":\"anna\",\"value\":null}")),
    ] {
        assert_eq!(notices(&mqctl, &format!("produce t {options}"), input).await, [""; 0]);
        let printed = mqctl.ok("consume t -o -2 -n 2 -f json").await;
        let records = printed.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let records: Vec<_> = records.map(|record| json!([record["key"], record["value"]])).collect();
        assert_eq!(records, [json!(["anna", "grün"]), json!(["anna", null])], "{options}");
    }
    let lines = mqctl.run_with_input("produce t --text -o json", utf16("\none\n  \ntwo\n")).await;
    assert_eq!((&json_of(&lines)["records"], &json_of(&lines)["bytes"]), (&json!(2), &json!(6)));
    assert!(mqctl.fails(2, r"produce t --text -f %v\r\n").await.contains(r"leave \r out"));
}

#[tokio::test]
async fn plain_lines_stay_bytes_and_each_artifact_is_named_once() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    let input = "\u{feff}a\nb\r\nc\r\n\n\n";
    let said = notices(&mqctl, "produce t", input).await;
    let expected =
        ["record 1 begins with a byte order mark", "record 2 has a carriage", "record 4 is an empty"];
    assert_eq!(said.len(), expected.len(), "{said:?}");
    assert!(said.iter().zip(expected).all(|(line, expected)| line.contains(expected)), "{said:?}");
    assert_eq!(mqctl.ok("consume t -o start:end").await, input);

    let said = notices(&mqctl, "produce t", utf16("one\n\ntwo\n")).await;
    assert!(matches!(said.as_slice(), [only] if only.contains("UTF-16")), "{said:?}");
    assert_eq!(notices(&mqctl, "produce t -f %v", input).await, [""; 0], "a whole file is not lines");
}

#[test]
fn binary_records_are_not_taken_for_utf16() {
    assert_eq!(Artifact::at_start(&utf16("one")), Some(Artifact::Utf16));
    for start in [&b"\x08\0\x12\x03"[..], b"\0\0\0\0\x07", b"o\0n\0e\0", b"a", b""] {
        assert_eq!(Artifact::at_start(start), None, "{start:?}");
    }
}

#[test]
fn empty_lines_are_skipped_only_where_they_cannot_be_a_record() {
    let keys = |format: &str, mut input: &[u8]| {
        let format = InputFormat::parse(format).expect("a format");
        let records = (1..).map_while(|number| format.read(&mut input, number).transpose());
        records.map(|record| Ok(record?.key.unwrap_or_default())).collect::<Result<Vec<_>, InputError>>()
    };
    assert_eq!(keys(r"%k\t%v\n", b"\na\t1\n\r\n\nb\t2\n\n").unwrap(), ["a", "b"]);
    assert_eq!(keys(r"%k\t%v\r\n", b"a\t1\r\n\r\n\nb\t2\r\n\r\n").unwrap(), ["a", "\nb"]);
    assert_eq!(keys(r"%k\n%v\n", b"\n1\nb\n2\n").unwrap(), ["", "b"]);
    assert!(matches!(keys(r"%k\t%v\n", b"\nno tab\n"), Err(InputError::NoSeparator { record: 1, .. })));
    assert!(matches!(keys(r"> %k\n", b"> a\n\n> b\n"), Err(InputError::EmptyLine { record: 2, .. })));
}

#[test]
fn text_is_read_up_to_the_line_that_cannot_be_decoded() {
    for buffer_bytes in [1, 64] {
        let mut decoded = Decoded::new(BufReader::with_capacity(buffer_bytes, &b"one\r\ngr\xfcn\r\n"[..]));
        let mut read = Vec::new();
        let error = decoded.read_to_end(&mut read).unwrap_err().to_string();
        assert!(read == b"one\ngr" && error.contains("not UTF-8 text: line 2"), "{read:?}: {error}");
    }
}
