//! TransactionService: shows and aborts the transactions of Kafka's producers.

use super::admin::page_size;
use super::convert::{from_ms, topic_id_bytes, topic_name};
use super::describe;
use crate::status::{invalid, rejection_status, status};
use crate::transport::calls::Call;
use mq_broker::ResolvedPartition;
use mq_broker::controller::Image;
use mq_broker::groups::{TransactionDescription, TransactionInfo, TransactionPhase};
use mq_proto::v1::transaction_service_server::TransactionService;
use mq_proto::v1::{self, TransactionState};
use mq_types::name::check_group_name;
use std::collections::BTreeSet;
use tonic::{Request, Response, Status};

/// Serves TransactionService.
pub(crate) struct Transactions;

#[tonic::async_trait]
impl TransactionService for Transactions {
    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        let page_size = page_size(&broker, request.page_size)?;
        if !request.page_token.is_empty() && check_group_name(&request.page_token).is_err() {
            return Err(invalid(
                &broker,
                "page_token",
                "it is not one that this call gave; begin with an empty one",
            ));
        }
        let is_wanted = |it: &TransactionDescription| {
            !request.unfinished_only || it.info.phase() != TransactionPhase::Idle
        };
        // One transaction more than a page shows whether another page follows.
        let listed = broker.transactions().list_after(&request.page_token, page_size + 1, is_wanted).await;
        let mut listed = listed.map_err(|error| status(&error))?;
        let next_page_token =
            if listed.len() > page_size { listed[page_size - 1].id.clone() } else { String::new() };
        listed.truncate(page_size);
        let image = broker.image();
        let transactions = listed.into_iter().map(|found| transaction(&image, found)).collect();
        Ok(Response::new(v1::ListTransactionsResponse { transactions, next_page_token }))
    }

    async fn describe_transaction(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Result<Response<v1::DescribeTransactionResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let id = request.into_inner().transactional_id;
        let found = broker.transactions().describe(&id).await.map_err(|error| status(&error))?;
        let transaction = found.map(|found| transaction(&broker.image(), found));
        Ok(Response::new(v1::DescribeTransactionResponse { transaction }))
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::AbortTransactionResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::AbortTransactionRequest { transactional_id, validate_only } = request.into_inner();
        let before = broker.transactions().abort(&transactional_id, validate_only).await;
        let transaction = Some(transaction(&broker.image(), before.map_err(|error| status(&error))?));
        Ok(Response::new(v1::AbortTransactionResponse { transaction }))
    }

    async fn explain_held_back(
        &self,
        request: Request<v1::ExplainHeldBackRequest>,
    ) -> Result<Response<v1::ExplainHeldBackResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::ExplainHeldBackRequest { topic, partitions, include_short } = request.into_inner();
        let name = topic_name(topic).map_err(|error| rejection_status(&broker, &error))?;
        let topic = broker.topic(&name).map_err(|error| status(&error))?;
        let numbers: BTreeSet<i64> = match partitions.is_empty() {
            true => topic.partitions.iter().map(|info| i64::from(info.id.0)).collect(),
            false => partitions.into_iter().map(i64::from).collect(),
        };
        let partitions: Result<Vec<_>, _> =
            numbers.into_iter().map(|number| ResolvedPartition::of(&topic, number)).collect();
        let partitions = partitions.map_err(|error| rejection_status(&broker, &error))?;
        let findings = broker.diagnosis().explain_held_back(&partitions, include_short).await;
        let findings = describe::findings(findings.map_err(|error| status(&error))?);
        Ok(Response::new(v1::ExplainHeldBackResponse { findings }))
    }
}

fn transaction(image: &Image, found: TransactionDescription) -> v1::Transaction {
    let TransactionDescription { id, info, partitions } = found;
    let partitions = partitions.into_iter().filter_map(|key| {
        Some(v1::TopicPartition {
            topic: image.topics.get(&key.topic())?.name.clone(),
            partition: key.partition().0 as i32,
            topic_id: topic_id_bytes(key.topic()),
        })
    });
    v1::Transaction {
        transactional_id: id,
        state: state(&info).into(),
        producer_id: info.producer.id,
        producer_epoch: info.producer.epoch,
        timeout_ms: info.timeout_ms,
        begin_time: (info.began_at_ms != 0).then(|| from_ms(info.began_at_ms)),
        change_time: Some(from_ms(info.changed_at_ms)),
        partitions: partitions.collect(),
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
