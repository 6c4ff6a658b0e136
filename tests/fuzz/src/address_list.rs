//! The bytes from an HTTP client, in which mq shortens address lists before the HTTP library reads them.
//!
//! The result must not depend on the pieces in which the bytes arrive. Only the value of an `:authority` field may change;
//! a separate parser, written from RFC 9113 and RFC 7541, finds those values.

use mq_port::fuzzing::shorten_address_lists;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADERS_FRAME: u8 = 1;
const PADDED_OR_PRIORITY: u8 = 0x28;
const AUTHORITY_INDEX: usize = 1;

/// Checks what holds for any bytes.
pub fn check(data: &[u8]) {
    let mut edited = shorten_address_lists(data, usize::MAX);
    for piece_bytes in [1, 7] {
        assert_eq!(shorten_address_lists(data, piece_bytes), edited);
    }

    let mut sent = data.to_vec();
    erase_authorities(&mut sent);
    erase_authorities(&mut edited);
    assert_eq!(edited, sent, "only authorities are edited");
}

/// Overwrites the bytes that may be edited.
fn erase_authorities(mut rest: &mut [u8]) {
    if take(&mut rest, PREFACE.len()) != PREFACE {
        return;
    }
    while let [high, middle, low, kind, flags, _, _, _, _] = *take(&mut rest, 9) {
        let mut payload = take(&mut rest, u32::from_be_bytes([0, high, middle, low]) as usize);
        if kind == HEADERS_FRAME && flags & PADDED_OR_PRIORITY == 0 {
            while erase_field(&mut payload).is_some() {}
        }
    }
}

/// Takes one header field, and erases it if it is an authority. Returns `None` at the end of the block.
fn erase_field(rest: &mut &mut [u8]) -> Option<()> {
    let name_index = match *rest.first()? {
        0x80.. => return integer(rest, 0x7f).map(drop), // an indexed field
        0x40..0x80 => integer(rest, 0x3f)?,
        0x20..0x40 => return integer(rest, 0x1f).map(drop), // a new table size
        ..0x20 => integer(rest, 0x0f)?,
    };
    let mut is_authority = name_index == AUTHORITY_INDEX;
    if name_index == 0 {
        let (name, is_huffman) = string(rest)?;
        is_authority = !is_huffman && name == b":authority";
    }

    let (value, is_huffman) = string(rest)?;
    if is_authority && is_huffman {
        value.fill(0);
    } else if is_authority {
        // The first address must stay as it is.
        let first_bytes = value.iter().take_while(|byte| !b",;".contains(byte)).count();
        value[first_bytes..].fill(b'0');
    }
    Some(())
}

/// Takes a string, and returns whether it is Huffman-coded.
fn string<'a>(rest: &mut &'a mut [u8]) -> Option<(&'a mut [u8], bool)> {
    let is_huffman = *rest.first()? >= 0x80;
    let size_bytes = integer(rest, 0x7f)?;
    Some((take(rest, size_bytes), is_huffman))
}

/// Takes an integer that begins in these bits of the first byte.
fn integer(rest: &mut &mut [u8], mask: u8) -> Option<usize> {
    let mut value = usize::from(*rest.split_off_first_mut()? & mask);
    let mut continues = value == usize::from(mask);
    let mut weight = 1_usize;
    while continues {
        let byte = *rest.split_off_first_mut()?;
        value = value.saturating_add(weight.saturating_mul((byte & 0x7f).into()));
        weight = weight.saturating_mul(128);
        continues = byte >= 0x80;
    }
    Some(value)
}

/// Takes up to `count` bytes.
fn take<'a>(rest: &mut &'a mut [u8], count: usize) -> &'a mut [u8] {
    let count = count.min(rest.len());
    rest.split_off_mut(..count).expect("so many bytes are left")
}

/// The first inputs: a list as gRPC's C library sends it, and `a:1;a:1` as Go compresses it.
pub fn seeds() -> Vec<Vec<u8>> {
    let blocks: [&[u8]; 2] = [
        b"\x40\x05:path\x03/a,\x40\x0a:authority\x07a:1,b:2\x40\x01a\x03b,c",
        b"\x3f\xe1\x1f\x83\x86\x45\x02/;\x41\x86\x1d\xc0\xfd\x8e\xe0\x7f",
    ];
    let connection = |block: &[u8]| {
        let sent = [PREFACE, &[0, 0, block.len() as u8, HEADERS_FRAME, 4, 0, 0, 0, 1], block].concat();
        assert_ne!(shorten_address_lists(&sent, usize::MAX), sent, "the list is recognised");
        sent
    };
    blocks.map(connection).into()
}
