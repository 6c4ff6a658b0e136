//! One shard of a simulated broker: its engine, its writer, and their inputs.
//!
//! The shard carries out turns and rounds; `broker` schedules them.

use crate::disk::BrokerDisk;
use crate::history::History;
use crate::sometimes;
use mq_engine::{Effect, Engine, Input};
use mq_log::{CheckpointStep, FinishedStep, MemDisk, PersistError, ShardStore};
use mq_writer::{PersistedRound, QueuedWrite, ShardWriter};
use std::collections::VecDeque;

/// One shard.
pub(crate) struct Shard {
    pub(crate) engine: Engine,
    pub(crate) writer: ShardWriter<MemDisk>,
    pub(crate) inputs: Vec<Input>,
    /// Inputs that come from the writer. They precede all other inputs, as in `mq-node`.
    pub(crate) writer_inputs: Vec<Input>,
    /// For how many ticks the shard has not taken its inputs. Only one of them is among the inputs.
    pub(crate) waiting_ticks: u32,
    /// The remaining effects of a turn whose thread is held up. Nothing else begins before they are carried out.
    pub(crate) suspended_effects: Option<VecDeque<Effect>>,
    /// The round that the disk is working on.
    pub(crate) round: Option<Vec<QueuedWrite>>,
    checkpoint: Option<StepStage>,
    pub(crate) checkpoint_fault: Option<CheckpointFault>,
    pub(crate) turn_is_due: bool,
    pub(crate) turns_count: u64,
}

/// A fault of the thread that runs checkpoints. The faults of a whole disk seldom hit that thread alone.
#[derive(Clone, Copy)]
pub(crate) enum CheckpointFault {
    /// The next step meets an error after so many operations.
    Error { operations_ahead: u64 },
    /// No step runs for so many ticks.
    Stall { ticks_left: u64 },
}

/// How far a step of a checkpoint has come. Rounds may come between its stages.
enum StepStage {
    Taken(CheckpointStep<MemDisk>),
    Run(FinishedStep),
}

impl Shard {
    pub(crate) fn new(engine: Engine, store: ShardStore<MemDisk>) -> Shard {
        Shard {
            engine,
            writer: ShardWriter::new(store),
            inputs: Vec::new(),
            writer_inputs: Vec::new(),
            waiting_ticks: 0,
            suspended_effects: None,
            round: None,
            checkpoint: None,
            checkpoint_fault: None,
            turn_is_due: false,
            turns_count: 0,
        }
    }

    /// Adds a tick to the inputs, unless there is one.
    pub(crate) fn tick(&mut self) {
        if let Some(CheckpointFault::Stall { ticks_left }) = &mut self.checkpoint_fault {
            *ticks_left = ticks_left.saturating_sub(1);
        }
        self.waiting_ticks += 1;
        if self.waiting_ticks == 1 {
            self.inputs.push(Input::Tick);
        }
    }

    /// Hands the next round to the disk. False: no write is ready, or the disk is busy.
    pub(crate) fn begin_round(&mut self, now_ms: u64) -> bool {
        if self.round.is_some() || self.suspended_effects.is_some() {
            return false;
        }
        let round = self.writer.next_round(now_ms);
        for queued in &round {
            if queued.merged > 1 {
                sometimes!("a round merged several writes");
            }
            if queued.write.snapshot.is_some() && queued.write.create.is_none() {
                match queued.write.quorum.is_partition() {
                    true => sometimes!("a producer table was stored"),
                    false => sometimes!("the controller's image was stored"),
                }
            }
        }
        let has_begun = !round.is_empty();
        self.round = has_begun.then_some(round);
        has_begun
    }

    /// Whether the round writes both a log and the state of one replica.
    pub(crate) fn is_mixed_round(&self) -> bool {
        self.round.iter().flatten().map(|queued| &queued.write).any(|write| {
            let has_record = write.membership.is_some() || write.trim.is_some() || write.vote.is_some();
            has_record && !write.entries.is_empty()
        })
    }

    /// Persists the round that the disk has been working on.
    pub(crate) fn end_round(
        &mut self,
        (now_ms, now_us): (u64, u64),
        disk: &mut BrokerDisk,
        history: &mut History,
    ) -> Result<PersistedRound, PersistError> {
        let round = self.round.take().expect("only a round in progress can end");
        let writes_count = round.len();
        let mut done = self.writer.persist(round, now_ms, disk)?;
        if done.writes.len() < writes_count {
            sometimes!("a write waited for room on a full disk");
        }
        if done.journaled_count > 1 {
            sometimes!("several logs shared a block of the journal");
        }
        done.writes.iter().for_each(|queued| history.durable(now_us, &queued.write));
        let is_rolled = |input: &Input| match input {
            Input::Persisted { status: Some(status), .. } => status.segments.len() > 1,
            _ => false,
        };
        if done.inputs.iter().any(is_rolled) {
            sometimes!("a segment was rolled");
        }
        self.writer_inputs.append(&mut done.inputs);
        self.writer_inputs.extend(self.writer.check_room(now_ms, disk));
        self.advance_checkpoint(disk)?;
        Ok(done)
    }

    fn advance_checkpoint(&mut self, disk: &mut BrokerDisk) -> Result<(), PersistError> {
        if let Some(CheckpointFault::Stall { ticks_left: 1.. }) = self.checkpoint_fault {
            return Ok(());
        }
        self.checkpoint = match self.checkpoint.take() {
            None => self.writer.next_checkpoint_step().map(StepStage::Taken),
            Some(StepStage::Taken(step)) => {
                if let Some(CheckpointFault::Error { operations_ahead }) = self.checkpoint_fault.take() {
                    disk.plan_error(operations_ahead);
                }
                Some(StepStage::Run(step.run()))
            }
            Some(StepStage::Run(finished)) => {
                self.writer.finish_checkpoint_step(finished)?;
                sometimes!("a checkpoint synced frames of the journal");
                None
            }
        };
        Ok(())
    }

    /// Persists as much of the round as the disk does before a planned crash.
    pub(crate) fn crash_in_round(&mut self, disk: &mut BrokerDisk) {
        if let Some(round) = self.round.take() {
            let _ = self.writer.persist(round, 0, disk);
        }
    }

    /// What a writer does without a round. True: files of deleted replicas may wait to be deleted now.
    pub(crate) fn idle(&mut self, now_ms: u64, disk: &mut BrokerDisk) -> Result<bool, PersistError> {
        let has_noted = self.round.is_none() && self.writer.idle(now_ms, disk)?;
        self.writer_inputs.extend(self.writer.check_room(now_ms, disk));
        self.advance_checkpoint(disk)?;
        Ok(has_noted)
    }
}
