//! Asks before a change of configs that can delete records. The broker finds and counts them.

use std::io::{self, IsTerminal};

use mq_client::ClientError;

use crate::{exit::usage, output::print_message, session::Session};

/// The field for which the broker refuses such a change.
const FIELD: &str = "allow_deletions";
/// The broker's advice, which follows the counts in its message.
const ADVICE_START: &str = ". To accept that";

/// Makes a change, and repeats it with `allow_deletions` if the broker requires that and the user agrees. The inner error is the
/// broker's.
pub(super) async fn change_with_consent<T>(
    session: &Session,
    yes: bool,
    change: impl AsyncFn(bool) -> Result<T, ClientError>,
) -> anyhow::Result<Result<T, ClientError>> {
    let outcome = session.wait_for(change(yes)).await;
    let refusal = outcome.as_ref().err().and_then(ClientError::failure);
    let Some(failure) = refusal.filter(|failure| failure.metadata("field") == Some(FIELD)) else {
        return Ok(outcome);
    };

    let message = failure.message.trim_start_matches(FIELD).trim_start_matches(": ");
    let counts = message.split_once(ADVICE_START).map_or(message, |(counts, _)| counts);
    if !io::stdin().is_terminal() {
        return Err(usage(format!("{counts}. Nothing was changed; add --yes to accept that")));
    }
    session.confirm(&format!("{counts}. Make the change?"), false, "nothing was changed")?;
    Ok(session.wait_for(change(true)).await)
}

/// Prints what an accepted change, or a dry run, can delete.
pub(super) fn warn(session: &Session, deletions: &[String]) {
    if !session.quiet {
        deletions.iter().for_each(|line| print_message(&format!("warning: {line}")));
    }
}
