//! An encoded request or response, in parts, so that records reach the socket without being copied.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes};

/// The bytes to send, beginning with their length.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    /// None is empty: to the users of a `Buf`, an empty chunk means the end.
    parts: VecDeque<Bytes>,
    remaining_bytes: usize,
}

impl Frame {
    pub(crate) fn push(&mut self, part: Bytes) {
        if !part.is_empty() {
            self.remaining_bytes += part.len();
            self.parts.push_back(part);
        }
    }
}

impl Buf for Frame {
    fn remaining(&self) -> usize {
        self.remaining_bytes
    }

    fn chunk(&self) -> &[u8] {
        self.parts.front().map_or(&[], |part| part)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        for (slice, part) in slices.iter_mut().zip(&self.parts) {
            *slice = IoSlice::new(part);
        }
        slices.len().min(self.parts.len())
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.remaining_bytes, "advanced beyond the end of a frame");
        self.remaining_bytes -= count;
        while let Some(part) = self.parts.front_mut() {
            if count < part.len() {
                part.advance(count);
                return;
            }
            count -= part.len();
            self.parts.pop_front();
        }
    }
}
