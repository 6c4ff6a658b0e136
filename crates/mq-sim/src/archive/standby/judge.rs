//! What a standby promises. Records are compared with those that the primary has committed, and not with its backups.
//!
//! | rule | |
//! |---|---|
//! | S1 | After each step, the standby has the topics, partitions, configs and queues of the backup. Any other topic is in the trash of both clusters. |
//! | S2 | After each step, each partition has the offsets and the queue states of the backup. |
//! | S3 | After the promotion, each replica has the committed records of one backup, and no transaction is open. |
//! | S4 | After the promotion, the groups have the offsets of that backup. |
//! | S5 | An incomplete promotion reports the offsets whose records are missing. |
//! | S6 | After a hand-over, the primary commits no record that its last backup lacks. |
//! | S7 | The standby changes nothing in the primary's archive, and adds only the notice of its promotion. |
//! | S8 | After the faults, steps, hand-overs and promotions end. Missing objects and full disks do not prevent that; see `hardships`. |

use super::Pair;
use crate::archive::judge::{ArchiveJudge, saved_offsets};
use crate::archive::records;
use crate::archive::store::at_once;
use crate::broker::broker_index;
use crate::schedules::TICKS;
use crate::sometimes;
use crate::world::World;
use futures::FutureExt;
use mq_archive::{Manifest, plan_restore};
use mq_model::config::TopicConfig;
use mq_model::image::{Backup, Image, Topic};
use mq_model::{api, groups};
use mq_queues::QueueState;
use mq_types::{Offset, QuorumId};
use std::collections::BTreeMap;

fn judge_of(world: &World) -> &ArchiveJudge {
    &world.context.archive.as_ref().expect("this run has an archive").judge
}

/// Only the parts of a state that a backup brings along.
fn loaded(bytes: &[u8]) -> QueueState {
    let mut state = QueueState::default();
    state.load(bytes);
    state
}

impl Pair<'_> {
    fn manifest(&mut self, backup: &Backup) -> Result<Manifest, String> {
        let archive = self.primary_archive().read_manifests.observed();
        at_once(archive.manifest(backup.id())).map_err(|error| format!("S1: the applied {backup:?}: {error}"))
    }

    /// Checks S1 and S2, if a step has just been finished.
    pub(super) fn check_step(&mut self) -> Result<(), String> {
        let (image, state) = (self.standby.newest_image(), self.state());
        let judged_step = self.judged.catalog.standby().map_or(0, |standby| standby.finished.number);
        if state.is_within_step() || state.has_ended || state.finished.number <= judged_step {
            return Ok(());
        }
        sometimes!("standby: a step was judged");
        let before = std::mem::replace(&mut self.judged, image.clone());
        if before
            .partitions()
            .any(|(topic, it)| image.topics.contains_key(&topic.id) && image.partition(it.quorum).is_none())
        {
            sometimes!("standby: a partition was copied again");
        }

        let manifest = self.manifest(&state.finished.backup)?;
        self.check_topics(&manifest, &image)?;
        for old in manifest.topics() {
            let new = &image.topics[&self.restore.new_id(old.id)];
            (0..old.partitions.len()).try_for_each(|number| self.check_seal(&manifest, old, new, number))?;
        }
        Ok(())
    }

    fn check_topics(&self, manifest: &Manifest, image: &Image) -> Result<(), String> {
        let shape = |topic: &Topic| {
            let queues = Vec::from_iter(
                topic.queues.iter().map(|(group, info)| (group.clone(), info.configs.clone())),
            );
            (topic.name.clone(), topic.partitions.len(), TopicConfig::set_or_inherited(topic), queues)
        };
        let expected =
            BTreeMap::from_iter(manifest.topics().map(|it| (self.restore.new_id(it.id), shape(it))));
        let is_trashed = |topic: &Topic| !topic.is_closed() && topic.deleted_at_ms.is_some();
        let deleted = Vec::from_iter(manifest.image.topics.in_trash().map(|it| self.restore.new_id(it.id)));
        let present = image.topics.values().filter(|it| !(is_trashed(it) && deleted.contains(&it.id)));
        let found = BTreeMap::from_iter(present.map(|it| (it.id, shape(it))));
        if found == expected {
            Ok(())
        } else {
            Err(format!("S1: the standby has {found:?}, and the backup {expected:?}"))
        }
    }

    fn check_seal(&self, manifest: &Manifest, old: &Topic, new: &Topic, number: usize) -> Result<(), String> {
        let (from, quorum) = (old.partitions[number].quorum, new.partitions[number].quorum);
        let view = &judge_of(&self.standby).leaders[&quorum];
        let (found, expected) = (view.log_start..view.high_watermark, saved_offsets(manifest, from));
        if Some(&found) != expected.as_ref() {
            return Err(format!(
                "S2: quorum {quorum} has the offsets {found:?}, and its backup {expected:?}"
            ));
        }

        let process = self.standby.brokers[broker_index(view.replica.broker())].process.as_ref();
        let leader = process.filter(|it| it.views.get(&quorum).is_some_and(|view| view.serving));
        let state = leader.and_then(|it| it.shards.iter().find_map(|shard| shard.engine.queue_state(quorum)));
        let ids = old.queues.iter().map(|(group, info)| (info.id, new.queues[group].id)).collect();
        let saved = QueueState::renumbered(&manifest.partitions[&from].queues, &ids, found.end)
            .unwrap_or_default()
            .encode();
        match state.map(|state| loaded(&state.encode())).filter(|state| *state != loaded(&saved)) {
            Some(state) => {
                Err(format!("S2: quorum {quorum} has {state:?}, and its backup {:?}", loaded(&saved)))
            }
            None => self.standby.compare_queue_states(quorum),
        }
    }

    /// Checks S3 to S5. Returns whether all replicas and coordinators could be read.
    pub(super) fn check_promoted(&mut self) -> Result<bool, String> {
        (0..10).try_for_each(|_| self.take_turn())?;
        let image = self.standby.newest_image();
        let promoted = image.catalog.promoted.as_ref().expect("the promotion has ended");
        let manifest = self.manifest(&promoted.backup)?;
        if !promoted.is_incomplete {
            self.check_topics(&manifest, &image)?;
        }
        // The schedules append to their topic from the promotion on, and have a judge of their own.
        for old in manifest.topics().filter(|topic| topic.name != TICKS) {
            let Some(new) = image.topics.get(&self.restore.new_id(old.id)) else { continue };
            for number in 0..new.partitions.len() {
                if !self.check_records(&manifest, old, new, number)? {
                    return Ok(false);
                }
            }
        }
        if promoted.is_incomplete { Ok(true) } else { self.check_groups(&manifest, &image) }
    }

    fn check_records(
        &self,
        manifest: &Manifest,
        old: &Topic,
        new: &Topic,
        number: usize,
    ) -> Result<bool, String> {
        let (from, partition) = (old.partitions[number].quorum, &new.partitions[number]);
        let (judge, quorum) = (judge_of(&self.standby), partition.quorum);
        let view = &judge.leaders[&quorum];
        if view.last_stable != view.high_watermark {
            return Err(format!(
                "S3: quorum {quorum} has an open transaction at offset {}",
                view.last_stable
            ));
        }
        let saved = saved_offsets(manifest, from).unwrap_or_default();
        let committed = self.primary.context.history.batches();
        let is_compacted = TopicConfig::of(old).compaction.is_some();

        let (mut rule, mut end) = ("S3", saved.end);
        if judge.image.catalog.promoted.as_ref().is_some_and(|promoted| promoted.is_incomplete) {
            // The missing offsets may have markers, or the values that have replaced earlier ones.
            if is_compacted || committed.log(from).iter().any(|it| it.batch.attributes().is_transactional()) {
                return Ok(true);
            }
            let mut gaps = judge.image.catalog.restore_gaps.iter();
            let gap = gaps.find(|gap| gap.topic == new.name && gap.partition == partition.id.0);
            gap.inspect(|_| sometimes!("standby: an incomplete promotion left gaps"));
            (rule, end) = ("S5", gap.map_or(view.high_watermark, |gap| Offset(gap.base_offset)));
        } else if view.high_watermark > saved.end {
            sometimes!("standby: a transaction was open at the promotion");
        }
        if view.archive.evicted_below > view.log_start {
            sometimes!("standby: a tiered partition had evicted records");
        }

        let mut expected = judge_of(self.primary).expected(old, number, end, committed);
        expected.retain(|batch| batch.end_offset() <= end);
        for replica in partition.replica_ids() {
            let process = self.standby.brokers[broker_index(replica.broker())].process.as_ref();
            let found = process.and_then(|it| it.read_committed(quorum, view.log_start..view.high_watermark));
            let Some(mut found) = found else { return Ok(false) };
            found.retain(|batch| rule == "S3" || batch.end_offset() <= end);
            records::compare(&expected, &found, view.log_start.max(saved.start), is_compacted)
                .map_err(|what| format!("{rule}: quorum {quorum}, the copy of {from}: {what}"))?;
        }
        Ok(true)
    }

    fn check_groups(&mut self, manifest: &Manifest, image: &Image) -> Result<bool, String> {
        let plan = plan_restore(manifest, &self.restore, image).map_err(|error| error.to_string())?;
        let mut found = BTreeMap::new();
        for quorum in image.coordinators() {
            let Some(saved) = self.saved_groups(quorum)? else { return Ok(false) };
            found.extend(saved.groups.into_iter().map(|group| (group.name, group.offsets)));
        }
        for mut group in plan.groups.into_iter().filter(|group| !group.offsets.is_empty()) {
            group.offsets.sort_by_key(|offset| offset.partition);
            if found.get(&group.name) != Some(&group.offsets) {
                return Err(format!(
                    "S4: the backup has {group:?}, and the standby {:?}",
                    found.get(&group.name)
                ));
            }
        }
        Ok(true)
    }

    fn saved_groups(&mut self, quorum: QuorumId) -> Result<Option<groups::SavedGroups>, String> {
        let Some(broker) = self.standby.brokers.iter_mut().find(|it| it.process.is_some()) else {
            return Ok(None);
        };
        let (index, incarnation, request) =
            (broker.index, broker.incarnation, groups::Action::SaveGroups(()).on(""));
        let mut answer =
            broker.shell().call(api::Request::Group { quorum, charged_to: String::new(), request });
        while self.standby.brokers[index].incarnation == incarnation {
            if let Some(outcome) = (&mut answer).now_or_never() {
                return Ok(outcome.and_then(groups::Reply::try_from).and_then(TryFrom::try_from).ok());
            }
            self.take_turn()?;
        }
        Ok(None)
    }

    /// Checks S6.
    pub(super) fn check_nothing_follows(&self, last: &Backup) -> Result<(), String> {
        sometimes!("standby: a switchover was judged");
        let (judge, committed) = (judge_of(self.primary), self.primary.context.history.batches());
        let manifest = judge.manifest(last)?;
        for (_, partition) in judge.image.partitions().filter(|(topic, _)| judge.image.is_backed_up(topic)) {
            let quorum = partition.quorum;
            let end = saved_offsets(&manifest, quorum).unwrap_or_default().end;
            let [saved, all] =
                [end, Offset::MAX].map(|end| records::visible(committed.log(quorum), end).len());
            if saved != all {
                return Err(format!(
                    "S6: quorum {quorum} has committed {all} batches, and its last backup has {saved}"
                ));
            }
        }
        Ok(())
    }
}
