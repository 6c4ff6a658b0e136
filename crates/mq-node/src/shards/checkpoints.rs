//! Runs the steps of a shard's checkpoints beside its rounds, each on a thread of its own.

use mq_log::{FinishedStep, OsDisk, PersistError};
use mq_writer::ShardWriter;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

/// The step that is running, if any. Dropping this waits for it, so that nothing writes once the shard has ended.
#[derive(Default)]
pub(crate) struct Checkpoints(Option<JoinHandle<FinishedStep>>);

impl Checkpoints {
    /// Takes the outcome of a step that has ended, and begins the next one if it is due.
    pub(crate) fn advance(&mut self, writer: &mut ShardWriter<OsDisk>) -> Result<(), PersistError> {
        if self.0.as_ref().is_some_and(JoinHandle::is_finished) {
            self.finish(writer)?;
        }
        let Some(step) = writer.next_checkpoint_step().map(Arc::new) else { return Ok(()) };

        let for_thread = Arc::clone(&step);
        match thread::Builder::new().name("checkpoint".to_owned()).spawn(move || for_thread.run()) {
            Ok(thread) => self.0 = Some(thread),
            Err(_) => writer.finish_checkpoint_step(step.run())?, // the system has no thread to spare
        }
        Ok(())
    }

    /// Waits for the step that is running.
    pub(crate) fn finish(&mut self, writer: &mut ShardWriter<OsDisk>) -> Result<(), PersistError> {
        let Some(thread) = self.0.take() else { return Ok(()) };
        writer.finish_checkpoint_step(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        // The shard has failed, so the outcome no longer matters.
        drop(self.0.take().map(JoinHandle::join));
    }
}
