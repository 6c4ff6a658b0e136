//! Compares a state file with the cluster, and turns the differences into steps.
//!
//! Reading order: `actions` (the changes and their order), `step`, `plan_topics`, `plan_schedules`, `plan_access` with
//! `resource`, `plan_removals`, `export`, `single`.

mod actions;
mod export;
mod plan_access;
mod plan_removals;
mod plan_schedules;
mod plan_topics;
mod resource;
mod single;
mod step;

pub use export::export_state;
pub use single::{change_topic, delete_user, put_user};

use crate::import::{Import, catch_up_as_administrator, on_own_thread};
use crate::place::Place;
use crate::report::Report;
use actions::{ConfigChange, StateAction};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_broker::controller::Request;
use mq_notation::state_file::{Spanned, StateFile};
use mq_types::ErrorReason;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Instant;
use step::StateStep;

/// How many requests the controller is asked to check at the same time.
const CHECKS_AT_ONCE_MAX: usize = 500;

/// The caller's choices for a state file.
#[derive(Clone, Default)]
pub struct StateOptions {
    /// The passwords that the file refers to, by user.
    pub passwords: BTreeMap<String, String>,
    /// Whether the users and ACLs that the file lacks are removed, instead of reported.
    pub prunes: bool,
}

/// The report on a state file and its steps, as far as the file has been checked.
struct StatePlan<'a> {
    file: &'a StateFile,
    options: &'a StateOptions,
    report: Report,
    actions: Vec<(Place, StateAction)>,
    /// The section and the name of each item.
    named: BTreeSet<(&'static str, String)>,
}

impl StatePlan<'_> {
    /// The place of an item, which is named at `line`. `None`: an earlier item has the same name.
    fn begin<T>(&mut self, section: &'static str, name: &str, line: &Spanned<T>) -> Option<Place> {
        let place = self.place(section, name, line);
        if self.named.insert((section, name.to_owned())) {
            return Some(place);
        }
        self.report.problem(&place, &"an earlier item has this name too; remove one of them");
        None
    }

    fn place<T>(&self, section: &'static str, name: &str, line: &Spanned<T>) -> Place {
        Place::named(self.file.line_of(line), section, name)
    }

    fn has(&self, section: &'static str, name: &str) -> bool {
        self.named.contains(&(section, name.to_owned()))
    }

    /// Reports the error of a check as a problem.
    fn check<T>(&mut self, place: &Place, checked: Result<T, impl Display>) -> Option<T> {
        checked.inspect_err(|error| self.report.problem(place, error)).ok()
    }

    fn add(&mut self, place: &Place, action: StateAction, changes: impl IntoIterator<Item = String>) {
        self.report.changes.extend(changes);
        self.actions.push((place.clone(), action));
    }
}

/// Checks a state file.
///
/// # Errors
/// The client is no administrator, or the controller does not answer. What is wrong with the file is in the report.
pub fn check_state(
    session: &BrokerSession,
    file: Bytes,
    options: StateOptions,
) -> BoxFuture<'_, Result<Import, Error>> {
    Box::pin(async move {
        catch_up_as_administrator(session).await?;
        let begun = Instant::now();
        let (actions, mut report) =
            on_own_thread(session, move |session| Ok(plan(session, &file, &options))).await?;
        for some in actions.chunks(CHECKS_AT_ONCE_MAX) {
            let outcomes = join_all(some.iter().map(|(_, action)| action.check(session))).await;
            for ((place, _), outcome) in some.iter().zip(outcomes) {
                match outcome {
                    Err(error) if error.reason().retriable() => return Err(error),
                    Err(error) if error.reason() != ErrorReason::TopicExists => {
                        report.problem(place, &error);
                    }
                    _ => {}
                }
            }
        }
        if report.problems.is_empty() {
            report_deletions(session, &actions, &mut report).await?;
        }
        report.close();

        let steps = Vec::from_iter(actions.into_iter().map(|(place, action)| StateStep { place, action }));
        Ok(Import::new(report, steps, begun))
    })
}

/// Unlike in a single command, a change of a topic or queue is also questioned if it can delete only future records: a file
/// may be applied much later than it was reviewed. New defaults are questioned only for existing records, like a new topic.
async fn report_deletions(
    session: &BrokerSession,
    actions: &[(Place, StateAction)],
    report: &mut Report,
) -> Result<(), Error> {
    let mut counting = session.deletions();
    for (place, action) in actions {
        let lines = match action {
            StateAction::TopicDefaults(ConfigChange { set, unset }) => {
                counting.assume_defaults(set, unset);
                counting.of_defaults(set, unset).await?.of_existing()
            }
            StateAction::Topic(Request::AlterTopicConfigs { name, set, unset, .. }) => {
                counting.of_topic(name, set, unset).await?.all()
            }
            StateAction::Queue { topic, group, configs } => {
                counting.of_queue(topic, group, &configs.set, &configs.unset).await?.all()
            }
            _ => continue,
        };
        if !lines.is_empty() {
            report.loss(place, &lines.join("; "));
        }
    }
    Ok(())
}

fn plan(
    session: &BrokerSession,
    bytes: &[u8],
    options: &StateOptions,
) -> (Vec<(Place, StateAction)>, Report) {
    let mut report = Report::default();
    if session.image().catalog.standby().is_some() {
        report.problem(
            &"the cluster",
            &"it is a standby, which copies its state from the primary; apply the file there",
        );
    }
    let file = StateFile::parse(bytes).unwrap_or_else(|problem| {
        report.problems.push(problem);
        StateFile::default()
    });
    if !report.problems.is_empty() {
        return (Vec::new(), report);
    }

    let mut plan = StatePlan { file: &file, options, report, actions: Vec::new(), named: BTreeSet::new() };
    plan_access::plan(&mut plan, session);
    plan_topics::plan(&mut plan, session);
    plan_schedules::plan(&mut plan, session);
    plan.actions.sort_by_key(|(_, action)| action.phase());
    (plan.actions, plan.report)
}
