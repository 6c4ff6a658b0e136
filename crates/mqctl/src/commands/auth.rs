//! `mqctl auth`: who the caller is, and the mode of the cluster. Also what all changes of access share.

use mq_client::{
    ClientError,
    v1::{ErrorReason, Mode, SetModeRequest},
};
use mq_types::printable::printable;

use crate::{
    cli::access::Change,
    json::access as json,
    session::{ErrorWithHint, Session},
    suggest::name_hint,
};

const ALWAYS_ENFORCED: &str = "this broker enforces ACLs in every mode, because other machines can reach it and \
                               security.allow_insecure_listeners is not set";

pub(super) async fn status(session: &Session) -> anyhow::Result<()> {
    let status = json::Status::from(session.call(session.client.describe_session()).await?);
    session.output.print(&status, |_| {
        let who = match (&status.user, &status.method, &status.login_error) {
            (Some(user), Some(method), _) => {
                format!("{}, by {method}\nroles  {}", printable(user), printable(&listed(&status.roles)))
            }
            (_, _, Some(error)) => format!("not logged in: {}", printable(error)),
            _ => "not logged in".to_owned(),
        };
        let meaning = match status.mode.as_str() {
            "enforce" => "requests that no ACL rule allows are denied",
            _ if status.enforced => ALWAYS_ENFORCED,
            "observe" => "only wrong passwords are refused; the audit log records what else would be",
            _ => "all clients have full access, except to access management",
        };
        format!("user   {who}\nmode   {}: {meaning}", status.mode)
    })
}

pub(super) async fn set_mode(session: &Session, mode: Mode, change: Change) -> anyhow::Result<()> {
    let request = SetModeRequest { mode: mode.into(), validate_only: change.dry_run };
    call(session, session.client.set_mode(request)).await?;
    let what = match mode {
        Mode::Enforce => "enforce the ACLs; mqctl auth observe reverts this",
        Mode::Observe => {
            "observe: only wrong passwords are refused, and the audit log records what else would be"
        }
        _ => "let everybody read, write and delete everything",
    };
    report(session, change, &format!("the brokers now {what}"), &format!("would {what}"))?;
    if mode != Mode::Enforce && !change.dry_run && session.client.describe_session().await?.enforced {
        session.say(&format!("but {ALWAYS_ENFORCED}"));
    }
    Ok(())
}

/// Like [`Session::call`], with the most similar name if a user or a role does not exist.
pub(super) async fn call<T>(
    session: &Session,
    answer: impl Future<Output = Result<T, ClientError>>,
) -> anyhow::Result<T> {
    let error = match session.wait_for(answer).await {
        Err(error) if matches!(error.reason(), ErrorReason::UnknownUser | ErrorReason::UnknownRole) => error,
        other => return session.call(async { other }).await,
    };
    let access = session.client.describe_access().await.unwrap_or_default();
    let (noun, names): (_, Vec<_>) = match error.reason() {
        ErrorReason::UnknownUser => ("user", access.users.into_iter().map(|user| user.name).collect()),
        _ => ("role", access.roles.into_iter().map(|role| role.name).collect()),
    };
    let asked = error.failure().and_then(|failure| failure.metadata(noun)).unwrap_or_default();
    let hint = name_hint(asked, &names, &format!("{noun} list"));
    Err(ErrorWithHint { error, hint }.into())
}

/// Reports a change that has succeeded, or would. The texts may have several lines, so they quote only the user's arguments.
pub(super) fn report(session: &Session, change: Change, done: &str, would: &str) -> anyhow::Result<()> {
    let text = if change.dry_run { would } else { done };
    text.lines().for_each(|line| session.say(line));
    session.output.print_json(&json::Changed { dry_run: change.dry_run, password: None })
}

/// Names as one word, or "-" for none.
pub(super) fn listed(names: &[String]) -> String {
    if names.is_empty() { "-".to_owned() } else { names.join(",") }
}
