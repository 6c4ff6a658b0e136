//! TransactionService: shows and aborts the transactions of Kafka's producers.

use super::admin::page_size;
use super::convert::{from_ms, topic_name, topic_partition};
use super::describe;
use crate::call::Call;
use crate::status::{Answer, bad_page_token, counted};
use mq_broker::groups::{TopicPartition, TransactionDescription, TransactionInfo, TransactionPhase};
use mq_broker::image::Image;
use mq_broker::{ResolvedPartition, transaction_version};
use mq_proto::v1::transaction_service_server::TransactionService;
use mq_proto::v1::{self, TransactionState};
use mq_types::name::check_group_name;
use std::collections::BTreeSet;

/// Serves TransactionService.
pub(crate) struct Transactions;

service! {
    impl TransactionService for Transactions;
    list_transactions(v1::ListTransactionsRequest) -> v1::ListTransactionsResponse;
    describe_transaction(v1::DescribeTransactionRequest) -> v1::DescribeTransactionResponse;
    abort_transaction(v1::AbortTransactionRequest) -> v1::AbortTransactionResponse;
    explain_held_back(v1::ExplainHeldBackRequest) -> v1::ExplainHeldBackResponse;
}

async fn list_transactions(
    call: &Call,
    request: v1::ListTransactionsRequest,
) -> Answer<v1::ListTransactionsResponse> {
    let page_size = page_size(request.page_size)?;
    if !request.page_token.is_empty() && check_group_name(&request.page_token).is_err() {
        return Err(bad_page_token().into());
    }
    let is_wanted =
        |it: &TransactionDescription| !request.unfinished_only || it.info.phase() != TransactionPhase::Idle;
    // One transaction more than a page shows whether another page follows.
    let listed = call.broker.transactions().list_after(&request.page_token, page_size + 1, is_wanted).await;
    let mut listed = listed.map_err(counted)?;
    let next_page_token =
        if listed.len() > page_size { listed[page_size - 1].id.clone() } else { String::new() };
    listed.truncate(page_size);
    let image = call.broker.image();
    let transactions = listed.into_iter().map(|found| transaction(&image, found)).collect();
    Ok(v1::ListTransactionsResponse { transactions, next_page_token })
}

async fn describe_transaction(
    call: &Call,
    request: v1::DescribeTransactionRequest,
) -> Answer<v1::DescribeTransactionResponse> {
    let found = call.broker.transactions().describe(&request.transactional_id).await.map_err(counted)?;
    let transaction = found.map(|found| transaction(&call.broker.image(), found));
    Ok(v1::DescribeTransactionResponse { transaction })
}

async fn abort_transaction(
    call: &Call,
    request: v1::AbortTransactionRequest,
) -> Answer<v1::AbortTransactionResponse> {
    let v1::AbortTransactionRequest { transactional_id, validate_only, version } = request;
    let version = (!version.is_empty()).then_some(version.as_str());
    let before = call.broker.transactions().abort(&transactional_id, version, validate_only).await;
    let transaction = Some(transaction(&call.broker.image(), before.map_err(counted)?));
    Ok(v1::AbortTransactionResponse { transaction })
}

pub(super) async fn explain_held_back(
    call: &Call,
    request: v1::ExplainHeldBackRequest,
) -> Answer<v1::ExplainHeldBackResponse> {
    let v1::ExplainHeldBackRequest { topic, partitions, include_short } = request;
    let topic = call.broker.topic(&topic_name(topic)?).map_err(counted)?;
    let numbers: BTreeSet<i64> = match partitions.is_empty() {
        true => topic.partitions.iter().map(|info| i64::from(info.id.0)).collect(),
        false => partitions.into_iter().map(i64::from).collect(),
    };
    let partitions = numbers.into_iter().map(|number| ResolvedPartition::of(&topic, number));
    let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
    let findings = call.broker.diagnosis().explain_held_back(&partitions, include_short).await;
    let findings = describe::findings(findings.map_err(counted)?);
    Ok(v1::ExplainHeldBackResponse { findings })
}

fn transaction(image: &Image, found: TransactionDescription) -> v1::Transaction {
    let TransactionDescription { id, info, partitions } = found;
    let named =
        |key: TopicPartition| Some(topic_partition(image.topics.get(&key.topic())?, key.partition().0));
    v1::Transaction {
        transactional_id: id,
        version: transaction_version(&info).unwrap_or_default(),
        state: state(&info).into(),
        producer_id: info.producer.id,
        producer_epoch: info.producer.epoch,
        timeout_ms: info.timeout_ms,
        begin_time: (info.began_at_ms != 0).then(|| from_ms(info.began_at_ms)),
        change_time: Some(from_ms(info.changed_at_ms)),
        partitions: partitions.into_iter().filter_map(named).collect(),
    }
}

fn state(info: &TransactionInfo) -> TransactionState {
    match (info.phase(), info.marker.map(|last| last.is_commit)) {
        (TransactionPhase::Open, _) => TransactionState::Open,
        (_, None) => TransactionState::Empty,
        (TransactionPhase::Ending, Some(true)) => TransactionState::Committing,
        (TransactionPhase::Ending, Some(false)) => TransactionState::Aborting,
        (TransactionPhase::Idle, Some(true)) => TransactionState::Committed,
        (TransactionPhase::Idle, Some(false)) => TransactionState::Aborted,
    }
}
