//! A file that was checked whole, and is then carried out step by step.
//!
//! A step changes nothing that is as the file says, so an import that was cut short can be repeated. Steps of one kind run
//! side by side, so that they share the controller's syncs.

use crate::report::Report;
use futures::future::{BoxFuture, try_join_all};
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// How many steps run at the same time.
const BATCH_MAX_COUNT: usize = 500;
/// One file is read or written at a time, since each takes memory of many times its size.
static TURN: Semaphore = Semaphore::const_new(1);
/// The shortest time for which a call of [`Import::apply_for_a_while`] works.
const SLICE_MIN: Duration = Duration::from_secs(2);
/// Each such call checks the file again. It works so many times as long, so that this costs a fixed fraction.
const SLICE_PER_CHECK: u32 = 8;

/// One change that a file requires.
pub trait Step: Send + Sync {
    /// The section of the file, and the phase within it. Only neighbours that agree in both run at the same time.
    fn kind(&self) -> (&'static str, u8);

    /// True if the step gives a user the role `admin`.
    fn makes_administrator(&self) -> bool;

    /// Makes the change.
    fn apply<'a>(&'a self, session: &'a BrokerSession) -> BoxFuture<'a, Result<(), Error>>;
}

/// A file that was checked against the cluster.
pub struct Import {
    /// What the check has found. Nothing may be applied while it has problems.
    pub report: Report,
    steps: Vec<Box<dyn Step>>,
    check_took: Duration,
}

impl Import {
    /// The result of a check that has just ended.
    pub fn new(report: Report, steps: Vec<impl Step + 'static>, check_begun: Instant) -> Import {
        let steps = Vec::from_iter(steps.into_iter().map(|step| Box::new(step) as Box<dyn Step>));
        Import { report, steps, check_took: check_begun.elapsed() }
    }

    /// How many steps the import has. The same definitions give the same steps, also when some are done. A state file gives
    /// only the steps that are left.
    pub fn steps_count(&self) -> usize {
        self.steps.len()
    }

    /// Carries out steps from `next` on, for some seconds. Returns the number of the first step that is left.
    ///
    /// # Errors
    /// A step has failed, which the error names. Earlier steps and some later ones are done.
    pub fn apply_for_a_while<'a>(
        &'a self,
        session: &'a BrokerSession,
        mut next: usize,
    ) -> BoxFuture<'a, Result<usize, Error>> {
        assert!(self.report.problems.is_empty(), "a file with problems is not imported");
        let deadline = Instant::now() + SLICE_MIN.max(self.check_took * SLICE_PER_CHECK);
        Box::pin(async move {
            // The step of the first user would be refused too, but only after the steps before it.
            if self.steps.iter().any(|step| step.makes_administrator()) {
                session.access().check_first_user().await?;
            }
            while next < self.steps.len() {
                let batch = self.batch_at(next);
                let changes = Vec::from_iter(batch.iter().map(|step| step.apply(session)));
                try_join_all(changes).await?;

                next += batch.len();
                if Instant::now() >= deadline {
                    break;
                }
            }
            Ok(next.min(self.steps.len()))
        })
    }

    /// The step with this number, and those after it that may run at the same time.
    fn batch_at(&self, first: usize) -> &[Box<dyn Step>] {
        let steps = &self.steps[first..];
        let is_alike = |step: &dyn Step| {
            step.kind() == steps[0].kind() && step.makes_administrator() == steps[0].makes_administrator()
        };
        let count = steps.iter().take(BATCH_MAX_COUNT).take_while(|step| is_alike(step.as_ref())).count();
        &steps[..count]
    }
}

/// Waits for the current metadata, with which a file is compared or from which it is written.
///
/// # Errors
/// The client is no administrator, or the controller does not answer.
pub async fn catch_up_as_administrator(session: &BrokerSession) -> Result<(), Error> {
    session.authority().authorize_host_administrator(session.session())?;
    session.catch_up().await
}

/// Does work that would hold up the other connections of this thread.
///
/// # Errors
/// The work has failed, or the broker stops.
pub async fn on_own_thread<T: Send + 'static>(
    session: &BrokerSession,
    work: impl FnOnce(&BrokerSession) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let turn = TURN.acquire().await;
    let session = session.clone();
    let working = spawn_blocking(move || {
        let _turn = turn;
        work(&session)
    });
    working.await.map_err(|_| Error::Internal { what: "the work on a file was interrupted" })?
}
