//! The manifests of backups. Whatever a store returns, decoding it and planning its restore never panic.
//!
//! The checksums are set here, or hardly any input would get past them.

use mq_archive::{Manifest, Omission, plan_restore};
use mq_model::archive::{CutAt, Object, SavedPartition};
use mq_model::groups::SavedGroup;
use mq_model::image::{Image, Restore};
use mq_types::{Levels, QuorumId};

/// The magic, the version and the size of a section.
const HEADER_BYTES: usize = 12;

/// Checks one input.
pub fn check(data: &[u8]) {
    let Ok(manifest) = Manifest::decode(with_checksums(data).into(), "key") else { return };
    let summary = manifest.summary();
    assert!(summary.topics_count as usize <= manifest.image.topics.len());

    let image = Image { level: Levels::SUPPORTED.newest, ..Image::default() };
    let restore = Restore { token: 1, skips_damage: true, ..Restore::default() };
    if let Ok(plan) = plan_restore(&manifest, &restore, &image) {
        assert!(plan.size_bytes <= summary.size_bytes && plan.topics.len() <= summary.topics_count as usize);
        plan.topics.iter().for_each(|topic| drop(restore.closed_queues(topic)));
        drop(restore.finish(&manifest.image));
    }
}

/// A manifest without topics. The corpus has those of real clusters.
pub fn seeds() -> Vec<Vec<u8>> {
    let objects = vec![Object { end_offset: 5, size_bytes: 100, ..Object::default() }];
    let cut = Some(CutAt { term: 2, end_offset: 5, last_stable: 5 });
    let manifest = Manifest {
        groups: vec![SavedGroup { name: "g".to_owned(), ..SavedGroup::default() }],
        partitions: [(
            QuorumId(1_024),
            SavedPartition { quorum: 1_024, objects, cut, ..SavedPartition::default() },
        )]
        .into(),
        omissions: vec![Omission { quorum: 1_025, why: "t/1: no leader".to_owned() }],
        ..Manifest::default()
    };
    vec![manifest.encode().concat()]
}

fn with_checksums(data: &[u8]) -> Vec<u8> {
    let mut bytes = data.to_vec();
    let mut start = 0;
    while let Some(size) = bytes.get(start + HEADER_BYTES - 4..).and_then(<[u8]>::first_chunk) {
        let end = start + HEADER_BYTES + u32::from_be_bytes(*size) as usize;
        if end + 4 > bytes.len() {
            break;
        }
        let checksum = crc32fast::hash(&bytes[start..end]);
        bytes[end..end + 4].copy_from_slice(&checksum.to_be_bytes());
        start = end + 4;
    }
    bytes
}
