//! `mqctl quota`.

use bytesize::ByteSize;
use mq_client::v1;

use super::auth::{call, report};
use crate::{
    cli::access::{Change, NamedChange, QuotaSet},
    exit::usage,
    json::access as json,
    session::Session,
    table::{Table, or_dash},
};

/// Stands for the default quota.
const EACH_USER: &str = "*";

pub(super) async fn set(session: &Session, args: QuotaSet) -> anyhow::Result<()> {
    let bytes = |size: Option<ByteSize>| size.map_or(0, |size| i64::try_from(size.0).unwrap_or(i64::MAX));
    let quota = v1::Quota {
        bytes_in_per_second: bytes(args.bytes_in),
        bytes_out_per_second: bytes(args.bytes_out),
        requests_per_second: args.requests.unwrap_or(0).into(),
        connections_per_second: args.connections.unwrap_or(0).into(),
    };
    let what = send(session, args.name, Some(quota), args.change).await?;
    let limits = if quota == v1::Quota::default() { ": no limits" } else { "" };
    report(session, args.change, &format!("set {what}{limits}"), &format!("would set {what}{limits}"))
}

pub(super) async fn remove(
    session: &Session,
    NamedChange { name, change }: NamedChange,
) -> anyhow::Result<()> {
    let what = send(session, name, None, change).await?;
    report(session, change, &format!("removed {what}"), &format!("would remove {what}"))
}

/// Returns the words for the quota that was changed.
async fn send(
    session: &Session,
    name: String,
    quota: Option<v1::Quota>,
    change: Change,
) -> anyhow::Result<String> {
    let (what, user) = match name.as_str() {
        "" => return Err(usage("name a user, or '*' for the default quota")),
        EACH_USER => ("the default quota".to_owned(), String::new()),
        _ => (format!("the quota of {name}"), name),
    };
    call(
        session,
        session.client.set_quota(v1::SetQuotaRequest { user, quota, validate_only: change.dry_run }),
    )
    .await?;
    Ok(what)
}

pub(super) async fn list(session: &Session) -> anyhow::Result<()> {
    let access = call(session, session.client.describe_access()).await?;
    let default = access.default_quota.map(|quota| json::Quota::of(EACH_USER.to_owned(), quota));
    let own = access.users.into_iter().filter_map(|user| Some(json::Quota::of(user.name, user.quota?)));
    let quotas = Vec::from_iter(default.into_iter().chain(own));
    session.output.print(&quotas, |_| {
        Table::of(&quotas)
            .column("USER", |quota| &quota.user)
            .column("IN/S", |quota| or_dash(quota.bytes_in_per_second.map(ByteSize)))
            .column("OUT/S", |quota| or_dash(quota.bytes_out_per_second.map(ByteSize)))
            .column("REQUESTS/S", |quota| or_dash(quota.requests_per_second))
            .column("CONNECTIONS/S", |quota| or_dash(quota.connections_per_second))
            .text()
    })
}
