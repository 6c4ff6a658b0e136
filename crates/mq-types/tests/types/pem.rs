//! PEM files as people save, paste and join them.

use mq_types::pem::decode;
use mq_types::text::TextError;

#[test]
fn every_block_is_found_however_the_file_was_saved() {
    let block = format!("-----BEGIN A B-----\n{}\nQQ==\n-----END A B-----\n", "x".repeat(64));
    let saved = [
        block.clone(),
        block.trim_end().to_owned(),
        format!("\u{feff}{}", block.replace('\n', "\r\n")),
        format!("  {}", block.replace('\n', " \n\n\u{a0} ")),
        block.replace('\n', "\r"),
        block.replace('\n', " "),
        format!("\n# Müller\n{block}"),
    ];
    for first in &saved {
        for second in &saved {
            let joined = format!("{first}{second}");
            let utf16 = Vec::from_iter(format!("\u{feff}{joined}").encode_utf16().flat_map(u16::to_le_bytes));
            assert_eq!(decode(joined.as_bytes()), Ok(block.repeat(2)));
            assert_eq!(decode(&utf16), Ok(block.repeat(2)));
        }
    }
}

#[test]
fn a_block_in_a_comment_is_left_out_and_one_without_its_end_is_not() {
    assert_eq!(decode(b"# -----BEGIN A-----\nQQ==\n-----END A-----\n").as_deref(), Ok(""));
    assert_eq!(decode(b"-----BEGIN A-----\nQQ").as_deref(), Ok("-----BEGIN A-----\n"));
}

#[test]
fn a_file_of_mixed_encodings_is_refused_instead_of_read_in_part() {
    let block = "-----BEGIN A-----\nQQ==\n-----END A-----\n";
    let utf16 = Vec::from_iter(format!("\u{feff}{block}").encode_utf16().flat_map(u16::to_le_bytes));
    let utf8_first = decode(&[block.as_bytes(), &utf16].concat());
    assert_eq!(utf8_first, Err(TextError::Malformed { encoding: "UTF-8", line: 4 }));
    for padding in ["", "\n"] {
        for comment in ["", "#"] {
            let utf16_first =
                decode(&[&utf16, comment.as_bytes(), block.as_bytes(), padding.as_bytes()].concat());
            assert!(utf16_first.is_err(), "{utf16_first:?}");
        }
    }
}
