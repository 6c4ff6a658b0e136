//! `mqctl transaction list`, `describe` and `abort`.

use std::time::Duration;

use anyhow::bail;
use mq_client::v1::{AbortTransactionRequest, ListTransactionsRequest, TransactionState};

use super::group::{partitions_text, time_text};
use crate::{
    cli::transaction::Transaction,
    json::transaction::{Abort, Description, Summary},
    session::Session,
    table::{Table, or_dash},
};

pub(super) async fn run(session: &Session, command: Transaction) -> anyhow::Result<()> {
    match command {
        Transaction::List { unfinished, .. } => list(session, unfinished).await,
        Transaction::Describe { id, .. } => describe(session, &id).await,
        Transaction::Abort { id, if_version, dry_run, .. } => {
            abort(session, id, if_version.unwrap_or_default(), dry_run).await
        }
    }
}

async fn list(session: &Session, unfinished_only: bool) -> anyhow::Result<()> {
    let request = ListTransactionsRequest { unfinished_only, ..Default::default() };
    let listed = session.call(session.client.list_transactions(request)).await?;
    let listed = Vec::from_iter(listed.iter().map(Summary::from));
    session.output.print(&listed, |_| summary_table(&listed).text())
}

async fn describe(session: &Session, id: &str) -> anyhow::Result<()> {
    let Some(found) = session.call(session.client.describe_transaction(id)).await? else {
        bail!("there is no transactional id {id:?}; mqctl transaction list shows those that exist");
    };
    let found = Description::from(found);
    session.output.print(&found, |_| {
        summary_table([&found.summary])
            .column("VERSION", |it| or_dash(it.version.as_ref()))
            .column("PARTITIONS", |_| partitions_text(&found.partitions))
            .text()
    })
}

async fn abort(session: &Session, id: String, version: String, dry_run: bool) -> anyhow::Result<()> {
    let request = AbortTransactionRequest { transactional_id: id.clone(), validate_only: dry_run, version };
    let before = session.call(session.client.abort_transaction(request)).await?;
    let said = match (before.state(), dry_run) {
        (TransactionState::Open, true) => {
            format!("would abort the transaction of {id}, and fence its producer")
        }
        (TransactionState::Open, false) => {
            format!("aborted the transaction of {id}, and fenced its producer")
        }
        _ => format!("the last transaction of {id} is aborted already"),
    };
    session.output.print_json(&Abort { dry_run, transaction: before.into() })?;
    session.say(&said);
    Ok(())
}

fn summary_table<'a>(summaries: impl IntoIterator<Item = &'a Summary>) -> Table<&'a Summary> {
    let timeout = |ms: i32| humantime::format_duration(Duration::from_millis(ms.unsigned_abs().into()));
    Table::of(summaries)
        .column("ID", |it| &it.transactional_id)
        .column("STATE", |it| it.state)
        .column("PRODUCER", |it| it.producer_id)
        .column("BEGAN", |it| time_text(it.began_at_ms))
        .column("TIMEOUT", |it| timeout(it.timeout_ms))
}
