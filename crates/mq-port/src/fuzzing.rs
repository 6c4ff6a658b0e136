//! The entry point for fuzzing the code that edits a connection's bytes before the HTTP library reads them.

use crate::address_list::AddressLists;

/// The HTTP library's input if a client's bytes arrive in pieces of this size.
pub fn shorten_address_lists(sent: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut bytes = sent.to_vec();
    let mut lists = AddressLists::START;
    bytes.chunks_mut(piece_bytes).for_each(|piece| lists.shorten(piece));
    bytes
}
