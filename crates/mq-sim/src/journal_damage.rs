//! Damages the journal of a broker that has crashed, anywhere, while the cluster can do without that broker's disk.
//!
//! Garbage, flipped bits and a missing file must always be noticed, and truncation once the broker keeps receipts. Zeros and
//! an older copy look like blocks that were never written, so they need receipts that no power cut has set back.
//!
//! A recovery of the undamaged disk shows what the logs should hold, and so which frames the damage has made corrupt.

use crate::bit_flips::BitFlips;
use crate::random::Random;
use crate::{sometimes, stored_files};
use mq_log::{Disk, MemDisk};
use mq_types::persist::{RecoveredReplica, ReplicaHealth};
use mq_types::{QuorumId, ReplicaId};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4 << 10;

#[derive(Clone, Copy, Debug)]
enum Harm {
    FlippedBit,
    Garbage,
    Missing,
    Truncated,
    Zeroed,
    OlderCopy,
}

/// The damage to the journals of one disk.
#[derive(Debug, Default)]
pub(crate) struct JournalDamage {
    /// Whether the next crash damages a journal.
    pub(crate) is_planned: bool,
    older_copies: BTreeMap<PathBuf, Vec<u8>>,
    /// From the damage until the next start: the disk as a recovery would have left it otherwise.
    undamaged: Option<MemDisk>,
}

impl JournalDamage {
    /// Copies the journals as they are now. False: there is none.
    pub(crate) fn copy_journals(&mut self, disk: &MemDisk) -> bool {
        let journals = stored_files::journals(disk);
        self.older_copies.retain(|file, _| journals.contains(file));
        for file in journals {
            self.older_copies.entry(file).or_insert_with_key(|file| disk.bytes(file).expect("it was listed"));
        }
        !self.older_copies.is_empty()
    }

    /// Carries out the planned damage, if any, just after a crash.
    pub(crate) fn strike(&mut self, disk: &MemDisk, is_power_loss: bool, random: &mut Random) {
        let journals = stored_files::journals(disk);
        if !std::mem::take(&mut self.is_planned) || journals.is_empty() {
            return;
        }
        let undamaged = disk.fork();
        undamaged.set_capacity_bytes(u64::MAX);
        if mq_log::open(undamaged.clone(), mq_log::Options::new(1, [0; 32])).is_err() {
            return; // the next start reports that
        }
        self.undamaged = Some(undamaged);

        let file = random.pick(&journals);
        let mut harms = vec![Harm::FlippedBit, Harm::Garbage, Harm::Garbage, Harm::Missing];
        if disk.bytes(&file.with_file_name("receipts")).is_ok_and(|bytes| !bytes.is_empty()) {
            harms.extend([Harm::Truncated; 2]);
            if is_power_loss {
                // The receipts may be set back, so that only the file's length shows the loss.
                harms.extend([Harm::Truncated; 3]);
            } else {
                harms.extend([Harm::Zeroed, Harm::OlderCopy].repeat(3));
            }
        }
        if !is_power_loss {
            // A power cut before the next start must not set the receipts back.
            _ = disk.damage(&file.with_file_name("receipts"), |_| {});
        }
        self.harm(disk, file, *random.pick(&harms), random);
        sometimes!("a journal was damaged");
    }

    fn harm(&mut self, disk: &MemDisk, file: &Path, harm: Harm, random: &mut Random) {
        let mut bytes = disk.bytes(file).expect("it was listed");
        let Some(last_used) = bytes.iter().rposition(|byte| *byte != 0) else { return };
        let at = random.between(0..=last_used as u64) as usize;
        let size_bytes = *random.pick(&[SECTOR_BYTES, PAGE_BYTES, 3 * PAGE_BYTES, bytes.len()]);
        let from = at - at % size_bytes.min(PAGE_BYTES);
        let range = from..bytes.len().min(from + size_bytes);

        match harm {
            Harm::FlippedBit => bytes[at] ^= 1 << random.below(8),
            Harm::Garbage => bytes[range].fill_with(|| random.draw() as u8),
            Harm::Missing => return disk.unlink(file).expect("it was listed"),
            Harm::Truncated => bytes.truncate(from),
            Harm::Zeroed => bytes[range].fill(0),
            Harm::OlderCopy => bytes = self.older_copies.remove(file).unwrap_or_default(),
        }
        disk.damage(file, |stored| *stored = bytes).expect("it was listed");
    }

    /// Whether a journal is damaged, and no start has shown yet what that costs.
    pub(crate) fn is_pending(&self) -> bool {
        self.undamaged.is_some()
    }

    /// Tells `flips` what the damage has done to the replicas that a start has found. Fails if one has lost entries unnoticed.
    pub(crate) fn assess<'a>(
        &mut self,
        disk: &MemDisk,
        found: impl Iterator<Item = &'a RecoveredReplica>,
        flips: &mut BitFlips,
    ) -> Result<(), String> {
        let Some(undamaged) = self.undamaged.take() else { return Ok(()) };
        for replica in found.filter(|replica| replica.quorum != QuorumId::CONTROLLER) {
            let of = (replica.quorum, replica.replica);
            if replica.lost_tail_term.is_some() || matches!(replica.health, ReplicaHealth::Lost(_)) {
                flips.cut_by_journal.insert(of);
            } else if let Some(synced) = synced_index(&undamaged, of, flips)
                && synced > replica.last_index.0
            {
                return Err(format!(
                    "replica {} of quorum {} has lost entry {synced} with its journal, unnoticed",
                    of.1, of.0
                ));
            }
            // A replica that calls itself sound gets no excuse for a corrupt frame.
            if replica.lost_tail_term.is_some() || replica.health != ReplicaHealth::Sound {
                flips.note_differences(disk, &undamaged, replica);
            }
        }
        Ok(())
    }
}

/// The last index that was durable before the last round of a log, which may not have ended.
fn synced_index(disk: &MemDisk, of: (QuorumId, ReplicaId), flips: &BitFlips) -> Option<u64> {
    let last = flips.frames(disk, &stored_files::segments(disk, of).pop()?).pop()?;
    (!last.is_segment_header()).then_some(last.synced)
}
