//! `mqctl transaction list`, `describe` and `abort`.

use anyhow::bail;
use mq_client::v1::{AbortTransactionRequest, ListTransactionsRequest, TransactionState};

use super::group::{partitions_cell, table_text, time_cell};
use crate::{
    cli::{
        Globals, OutputArgs,
        transaction::{Transaction, TransactionAbort},
    },
    exit::Exit,
    json::transaction::{Abort, Description, Summary},
    output::OutputFormat,
    session::Session,
    table::Cell,
};

const HEADINGS: [&str; 6] = ["ID", "STATE", "PRODUCER", "BEGAN", "TIMEOUT", "PARTITIONS"];

pub(super) async fn run(
    globals: &Globals,
    before: Option<OutputFormat>,
    command: Transaction,
) -> anyhow::Result<Exit> {
    let open = async |leaf: OutputArgs| Session::open(globals, leaf.or(before)).await;
    match command {
        Transaction::List(args) => list(&open(args.output).await?, args.unfinished).await,
        Transaction::Describe(args) => describe(&open(args.output).await?, &args.id).await,
        Transaction::Abort(args) => abort(&open(args.output).await?, args).await,
    }
}

async fn list(session: &Session, unfinished_only: bool) -> anyhow::Result<Exit> {
    let request = ListTransactionsRequest { unfinished_only, ..Default::default() };
    let listed = session.call(session.client.list_transactions(request)).await?;
    let listed = Vec::from_iter(listed.into_iter().map(Description::from));
    let summaries = Vec::from_iter(listed.iter().map(|found| &found.summary));
    // A list has no partitions, which are the last column.
    session
        .output
        .print(&summaries, |_| table_text(HEADINGS, Some(HEADINGS.len() - 1), listed.iter().map(row)))?;
    Ok(Exit::Ok)
}

async fn describe(session: &Session, id: &str) -> anyhow::Result<Exit> {
    let Some(found) = session.call(session.client.describe_transaction(id)).await? else {
        bail!("there is no transactional id {id:?}; mqctl transaction list shows those that exist");
    };
    let found = Description::from(found);
    session.output.print(&found, |_| table_text(HEADINGS, None, std::iter::once(row(&found))))?;
    Ok(Exit::Ok)
}

async fn abort(session: &Session, args: TransactionAbort) -> anyhow::Result<Exit> {
    let TransactionAbort { id, dry_run, .. } = args;
    let request = AbortTransactionRequest { transactional_id: id.clone(), validate_only: dry_run };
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
    Ok(Exit::Ok)
}

fn row(found: &Description) -> [Cell; 6] {
    let Summary { transactional_id, state, producer_id, timeout_ms, began_at_ms, .. } = &found.summary;
    let timeout = std::time::Duration::from_millis(timeout_ms.unsigned_abs().into());
    [
        Cell::new(transactional_id),
        Cell::new(state),
        Cell::new(producer_id),
        time_cell(*began_at_ms),
        Cell::new(humantime::format_duration(timeout)),
        partitions_cell(&found.partitions),
    ]
}
