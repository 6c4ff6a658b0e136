//! Only the authority in a frame of headers is changed, in whatever pieces it arrives.

use super::{AddressLists, HEADERS_FRAME, NAME, PREFACE};

fn frame(kind: u8, authority: &str) -> Vec<u8> {
    let length =
        (authority.len() as u8).checked_sub(127).map_or(vec![authority.len() as u8], |more| vec![127, more]);
    let payload = [b"@", NAME, &length, authority.as_bytes(), b"\x40\x01a\x03b,c"].concat();
    [&[0, 0, payload.len() as u8, kind, 4, 0, 0, 0, 1], &payload[..]].concat()
}

#[test]
fn a_list_of_addresses_becomes_an_authority_with_the_first_host() {
    for (others_count, piece_bytes) in [(0, 7), (2, 1), (2, 999), (15, 5)] {
        let others = ",[::2]:8081".repeat(others_count);
        let (list, first) =
            (format!("[::1]:8081{others}"), format!("[::1]:8081{}", "0".repeat(others.len())));
        assert_eq!(first.parse::<http::uri::Authority>().unwrap().host(), "[::1]");
        for (start, expected) in [(PREFACE, &first), (b"POST / HTTP/1.1\r\na:b\r\n\r\n", &list)] {
            let with = |authority| {
                [start, &[0; 9], &frame(0, &list), &frame(HEADERS_FRAME, authority), &frame(0, &list)]
                    .concat()
            };
            let (mut bytes, mut lists) = (with(&list), AddressLists::START);
            bytes.chunks_mut(piece_bytes).for_each(|piece| lists.shorten(piece));
            assert_eq!(bytes, with(expected));
        }
    }
}
