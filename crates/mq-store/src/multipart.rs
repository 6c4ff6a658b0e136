//! Sends a paced upload in parts. MinIO syncs a request's body at its end, however slowly that has come: 64 MiB hold up the
//! syncs of logs on the same disk for about 100 ms.

use crate::paced::{Spread, wait_until_due};
use bytes::Bytes;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload};
use std::time::{Duration, Instant};

/// The smallest part that S3 allows.
pub(crate) const PART_BYTES: usize = 5 << 20;

/// After a failure, the server is asked to drop the parts that it has.
pub(crate) async fn put(
    objects: &dyn ObjectStore,
    path: &Path,
    blocks: Vec<Bytes>,
    spread: Spread,
) -> object_store::Result<()> {
    let mut upload = objects.put_multipart(path).await?;
    let sent = send(&mut *upload, parts(blocks, PART_BYTES, spread)).await;
    if sent.is_err() {
        _ = upload.abort().await; // the first error says more
    }
    sent
}

async fn send(upload: &mut dyn MultipartUpload, parts: Vec<Part>) -> object_store::Result<()> {
    let began = Instant::now();
    for Part { due, pieces } in parts {
        wait_until_due(began, due).await;
        upload.put_part(PutPayload::from_iter(pieces)).await?;
    }
    upload.complete().await.map(drop)
}

struct Part {
    /// The time after the beginning of the upload.
    due: Duration,
    pieces: Vec<Bytes>,
}

/// All parts but the last have the same size, since some servers demand that.
fn parts(blocks: Vec<Bytes>, part_bytes: usize, spread: Spread) -> Vec<Part> {
    let total_bytes: usize = blocks.iter().map(Bytes::len).sum();
    let part_at = |position: usize| Part { due: spread.due(position, total_bytes), pieces: Vec::new() };
    let mut parts = Vec::from_iter((0..total_bytes).step_by(part_bytes).map(part_at));

    let mut position = 0;
    for mut block in blocks {
        while !block.is_empty() {
            let room_bytes = part_bytes - position % part_bytes;
            let piece = block.split_to(room_bytes.min(block.len()));
            let part = &mut parts[position / part_bytes];
            position += piece.len();
            part.pieces.push(piece);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_have_one_size_whatever_the_blocks_are() {
        let blocks = ["abcde", "", "f", "ghij"].map(Bytes::from).into();
        let parts = parts(blocks, 4, Spread(Duration::from_secs(10)));
        let seen = Vec::from_iter(parts.iter().map(|part| (part.due.as_secs(), part.pieces.concat())));
        assert_eq!(seen, [(0, "abcd".into()), (4, "efgh".into()), (8, "ij".into())]);
    }
}
