//! A change that a state file requires, as a step of an import.

use super::actions::StateAction;
use crate::import::Step;
use crate::place::Place;
use futures::future::BoxFuture;
use mq_broker::BrokerSession;
use mq_broker::access::ADMIN_ROLE;
use mq_broker::api::{Error, invalid};
use mq_types::ErrorReason;

pub(super) struct StateStep {
    pub(super) place: Place,
    pub(super) action: StateAction,
}

impl Step for StateStep {
    fn kind(&self) -> (&'static str, u8) {
        (self.place.section, self.action.phase() as u8)
    }

    fn makes_administrator(&self) -> bool {
        let StateAction::User(user) = &self.action else { return false };
        user.roles.iter().flatten().any(|role| role == ADMIN_ROLE)
    }

    fn apply<'a>(&'a self, session: &'a BrokerSession) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            match self.action.apply(session).await {
                Err(error) if error.reason() == ErrorReason::InvalidRequest => {
                    Err(invalid("file", format_args!("{}: {error}; earlier changes are applied", self.place)))
                }
                // Other errors keep their reason, so that clients repeat the call after a transient one.
                outcome => outcome,
            }
        })
    }
}
