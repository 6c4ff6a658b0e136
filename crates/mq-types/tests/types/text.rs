//! Text as people save it, and text that is safe to show.

use mq_types::printable::{printable, printable_except, printable_json};
use mq_types::text::{Decoder, TextError, decode, decode_line};

const CLEAN: &str = "anna\tgrün 🦀\n\nbob\t\n";

/// The text with each kind of line end: in UTF-8 with and without a BOM, and in UTF-16 with one.
fn saved_forms(clean: &str) -> Vec<Vec<u8>> {
    let encoded = |text: String| {
        let with_bom = format!("\u{feff}{text}");
        let utf16 = |bytes: fn(u16) -> [u8; 2]| Vec::from_iter(with_bom.encode_utf16().flat_map(bytes));
        [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), with_bom.as_bytes().to_vec(), text.into_bytes()]
    };
    ["\n", "\r\n", "\r"].into_iter().flat_map(|end| encoded(clean.replace('\n', end))).collect()
}

#[test]
fn each_saved_form_gives_the_clean_text_in_pieces_of_any_size() {
    for bytes in saved_forms(CLEAN) {
        assert_eq!(decode(&bytes).as_deref(), Ok(CLEAN), "{bytes:?}");
        for size in 1..=5 {
            let (mut decoder, mut text) = (Decoder::default(), String::new());
            bytes.chunks(size).for_each(|piece| decoder.push(piece, false, &mut text).unwrap());
            decoder.push(&[], true, &mut text).unwrap();
            assert_eq!(text, CLEAN, "{bytes:?} in pieces of {size}");
        }
    }
    assert_eq!(decode(b"").as_deref(), Ok(""));
    assert_eq!(decode(b"a").as_deref(), Ok("a"));
}

#[test]
fn a_bom_is_dropped_only_at_the_start_of_a_line() {
    assert_eq!(decode("\u{feff}a\r\n\u{feff}b\u{feff}".as_bytes()).as_deref(), Ok("a\nb\u{feff}"));
}

#[test]
fn bytes_that_are_no_text_are_refused_with_their_line() {
    assert_eq!(decode(b"a\r\ngr\xfcn\r\n"), Err(TextError::Malformed { encoding: "UTF-8", line: 2 }));
    assert_eq!(decode(b"ab\xc3"), Err(TextError::Malformed { encoding: "UTF-8", line: 1 }));
    assert_eq!(decode(b"\xff\xfea\0\n\0b"), Err(TextError::Malformed { encoding: "UTF-16LE", line: 2 }));
    assert_eq!(decode(b"\xff\xfe\x00\xdca\0"), Err(TextError::Malformed { encoding: "UTF-16LE", line: 1 }));
    assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(TextError::Nul { line: 1 }));
    assert_eq!(decode(b"ab\nc\0d\0"), Err(TextError::Nul { line: 2 }));
    assert_eq!(decode(b"a\0b\0"), Err(TextError::Nul { line: 1 }), "UTF-16 without a BOM is not guessed");
    assert_eq!(decode(b"\xff"), Err(TextError::Malformed { encoding: "UTF-8", line: 1 }));
}

#[test]
fn a_secret_is_the_one_line_that_is_not_blank() {
    for bytes in saved_forms("\n pass wörd \n \n") {
        assert_eq!(decode_line(&bytes).as_deref(), Ok(" pass wörd "), "{bytes:?}");
    }
    assert_eq!(decode_line(b"\r\n"), Err(TextError::NotOneLine { count: 0 }));
    assert_eq!(decode_line(b"a\nb"), Err(TextError::NotOneLine { count: 2 }));
}

#[test]
fn control_and_bidirectional_characters_are_escaped() {
    let text = "ü\x1b[2J\r\n\u{9b}\u{202e}\u{2066}";
    assert_eq!(printable(text), r"ü\u{1b}[2J\r\n\u{9b}\u{202e}\u{2066}");
    assert_eq!(printable_except("a\tb\n\x07", &['\n', '\t']), "a\tb\n\\u{7}");
    assert_eq!(printable_json("[\"\x7f\u{202e}ü\"]\n"), "[\"\\u007f\\u202eü\"]\n");
}
