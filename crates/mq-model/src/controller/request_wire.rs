//! The byte format of requests and replies, in which a broker forwards them to the controller's leader and back.
//!
//! Decoding does not check whether a request makes sense; planning it does.

use super::{Move, Reply, Request};
use crate::store::controller::reply::Kind as ReplyKind;
use crate::store::controller::{
    IdRange as RangeWire, Move as MoveWire, Moves as MovesWire, Placement as PlacementWire,
    Reply as ReplyWire, Request as RequestWire, RequestKind as Kind, Topic as TopicWire,
};
use crate::wire::{
    DecodeError, brokers_from_wire, brokers_to_wire, placement_from_wire, placement_to_wire, topic_id,
};
use bytes::Bytes;
use mq_types::{BrokerId, Level, QuorumId, TopicId};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Request {
    /// The request as bytes.
    pub fn encode(&self) -> Bytes {
        self.to_wire().encode_to_vec().into()
    }

    fn to_wire(&self) -> RequestWire {
        let validate_only = self.is_validate_only();
        let of = |kind: Kind| RequestWire { kind: kind.into(), validate_only, ..RequestWire::default() };
        let id = |topic_id: TopicId| Some(topic_id.0.to_vec());
        let of_broker = |kind: Kind, broker: BrokerId| RequestWire { broker: broker.0, ..of(kind) };
        let of_topic = |kind: Kind, name: String, topic_id: Option<TopicId>| RequestWire {
            name,
            topic_id: topic_id.and_then(id),
            ..of(kind)
        };
        match self.clone() {
            Request::CreateTopic { name, topic_id, partition_count, replication_factor, configs, .. } => {
                let topic = of_topic(Kind::CreateTopic, name, Some(topic_id));
                RequestWire { partition_count, replication_factor, configs, ..topic }
            }
            Request::AlterTopicConfigs { name, topic_id, set, unset, .. } => {
                RequestWire { configs: set, unset, ..of_topic(Kind::AlterTopicConfigs, name, topic_id) }
            }
            Request::AddPartitions { name, topic_id, partition_count, .. } => {
                let partition_count = Some(partition_count);
                RequestWire { partition_count, ..of_topic(Kind::AddPartitions, name, topic_id) }
            }
            Request::DeleteTopic { name, topic_id, purge, .. } => {
                RequestWire { purge, ..of_topic(Kind::DeleteTopic, name, topic_id) }
            }
            Request::ReassignPartition { topic, partition, brokers, .. } => {
                let brokers = brokers_to_wire(&brokers);
                RequestWire { name: topic, partition, brokers, ..of(Kind::ReassignPartition) }
            }
            Request::RestoreTopic { topic_id } => {
                RequestWire { topic_id: id(topic_id), ..of(Kind::RestoreTopic) }
            }
            Request::RecordCuts(cuts) => RequestWire { cuts, ..of(Kind::RecordCuts) },
            Request::RecoverPartition { recovery, .. } => {
                RequestWire { recovery: Some(recovery), ..of(Kind::RecoverPartition) }
            }
            Request::CreateCoordinators => of(Kind::CreateCoordinators),
            Request::DrainBroker { broker, leaders_only, .. } => {
                RequestWire { leaders_only, ..of_broker(Kind::DrainBroker, broker) }
            }
            Request::UndrainBroker { broker, .. } => of_broker(Kind::UndrainBroker, broker),
            Request::RemoveBroker { broker, .. } => of_broker(Kind::RemoveBroker, broker),
            Request::AllocateProducerIds => of(Kind::AllocateProducerIds),
            Request::ChangeAccess { change, .. } => {
                RequestWire { access_change: Some(change.into()), ..of(Kind::ChangeAccess) }
            }
            Request::ChangeArchive { change, .. } => {
                RequestWire { archive_change: Some(change), ..of(Kind::ChangeArchive) }
            }
            Request::ChangeSchedule { change, .. } => {
                RequestWire { schedule_change: Some(*change), ..of(Kind::ChangeSchedule) }
            }
            Request::ChangeQueues(change) => {
                RequestWire { queue_change: Some(change), ..of(Kind::ChangeQueues) }
            }
            Request::ConfigureBroker { change, .. } => {
                RequestWire { broker_configs: Some(change), ..of(Kind::ConfigureBroker) }
            }
            Request::Placed { request, placement } => {
                let placement = PlacementWire { partitions: placement_to_wire(&placement) };
                RequestWire { placement: Some(placement), ..request.to_wire() }
            }
            Request::Charged { user, request } => RequestWire { charged_to: user, ..request.to_wire() },
            Request::Rebalance { sizes_bytes, .. } => with_sizes(of(Kind::Rebalance), &sizes_bytes),
            Request::RaiseLevel { level, .. } => {
                RequestWire { level: level.map(|level| level.0), ..of(Kind::RaiseLevel) }
            }
        }
    }

    /// Decodes the bytes of [`Request::encode`].
    ///
    /// # Errors
    /// The bytes are not a request that this version knows.
    pub fn decode(bytes: &[u8]) -> Result<Request, DecodeError> {
        let mut wire = RequestWire::decode(bytes)?;
        let placement = wire.placement.take().map(|placement| placement_from_wire(placement.partitions));
        let user = std::mem::take(&mut wire.charged_to);
        let mut request = Request::from_wire(wire)?;
        if let Some(placement) = placement {
            request = Request::Placed { request: Box::new(request), placement };
        }
        Ok(if user.is_empty() { request } else { Request::Charged { user, request: Box::new(request) } })
    }

    fn from_wire(wire: RequestWire) -> Result<Request, DecodeError> {
        let RequestWire { validate_only, name, partition_count, replication_factor, configs, .. } = wire;
        let topic_id = wire.topic_id.as_deref().map(topic_id).transpose()?;
        let required_id = topic_id.ok_or(DecodeError::Missing { field: "the topic's id" });
        let broker = BrokerId(wire.broker);
        Ok(match Kind::try_from(wire.kind).unwrap_or(Kind::Unspecified) {
            Kind::Unspecified => return Err(DecodeError::Missing { field: "the request" }),
            Kind::CreateTopic => Request::CreateTopic {
                name,
                topic_id: required_id?,
                partition_count,
                replication_factor,
                configs,
                validate_only,
            },
            Kind::AlterTopicConfigs => {
                Request::AlterTopicConfigs { name, topic_id, set: configs, unset: wire.unset, validate_only }
            }
            Kind::AddPartitions => {
                let partition_count = partition_count.unwrap_or_default();
                Request::AddPartitions { name, topic_id, partition_count, validate_only }
            }
            Kind::DeleteTopic => Request::DeleteTopic { name, topic_id, purge: wire.purge, validate_only },
            Kind::ReassignPartition => {
                let brokers = brokers_from_wire(wire.brokers);
                Request::ReassignPartition { topic: name, partition: wire.partition, brokers, validate_only }
            }
            Kind::RestoreTopic => Request::RestoreTopic { topic_id: required_id? },
            Kind::RecordCuts => Request::RecordCuts(wire.cuts),
            Kind::RecoverPartition => {
                Request::RecoverPartition { recovery: wire.recovery.unwrap_or_default(), validate_only }
            }
            Kind::CreateCoordinators => Request::CreateCoordinators,
            Kind::DrainBroker => {
                Request::DrainBroker { broker, leaders_only: wire.leaders_only, validate_only }
            }
            Kind::UndrainBroker => Request::UndrainBroker { broker, validate_only },
            Kind::RemoveBroker => Request::RemoveBroker { broker, validate_only },
            Kind::AllocateProducerIds => Request::AllocateProducerIds,
            Kind::ChangeAccess => Request::ChangeAccess {
                change: wire.access_change.unwrap_or_default().try_into()?,
                validate_only,
            },
            Kind::ChangeArchive => {
                Request::ChangeArchive { change: wire.archive_change.unwrap_or_default(), validate_only }
            }
            Kind::ChangeSchedule => Request::ChangeSchedule {
                change: wire.schedule_change.unwrap_or_default().into(),
                validate_only,
            },
            Kind::ChangeQueues => Request::ChangeQueues(wire.queue_change.unwrap_or_default()),
            Kind::ConfigureBroker => {
                Request::ConfigureBroker { change: wire.broker_configs.unwrap_or_default(), validate_only }
            }
            Kind::Rebalance => {
                let sizes = wire.sizes_bytes.into_iter().map(|(quorum, size)| (QuorumId(quorum), size));
                Request::Rebalance { sizes_bytes: sizes.collect(), validate_only }
            }
            Kind::RaiseLevel => Request::RaiseLevel { level: wire.level.map(Level), validate_only },
        })
    }
}

fn with_sizes(wire: RequestWire, sizes_bytes: &BTreeMap<QuorumId, u64>) -> RequestWire {
    RequestWire { sizes_bytes: sizes_bytes.iter().map(|(quorum, size)| (quorum.0, *size)).collect(), ..wire }
}

impl Reply {
    /// The reply as bytes.
    pub fn encode(&self) -> Bytes {
        let to_wire = |Move { topic, partition, from, to }| MoveWire {
            topic,
            partition,
            from: brokers_to_wire(&from),
            to: brokers_to_wire(&to),
        };
        let kind = match self {
            Reply::Topic(topic) => ReplyKind::Topic(Box::new(TopicWire::with_defaults(topic))),
            Reply::Deleted => ReplyKind::Deleted(()),
            Reply::Moves(moves) => {
                ReplyKind::Moves(MovesWire { moves: moves.iter().cloned().map(to_wire).collect() })
            }
            Reply::Level(level) => ReplyKind::Level(level.0),
            Reply::ProducerIds(ids) => ReplyKind::ProducerIds(RangeWire { start: ids.start, end: ids.end }),
            Reply::Done => ReplyKind::Done(()),
        };
        ReplyWire { kind: Some(kind) }.encode_to_vec().into()
    }

    /// Decodes the bytes of [`Reply::encode`].
    ///
    /// # Errors
    /// The bytes are not a reply that this version knows.
    pub fn decode(bytes: &[u8]) -> Result<Reply, DecodeError> {
        let from_wire = |MoveWire { topic, partition, from, to }| Move {
            topic,
            partition,
            from: brokers_from_wire(from),
            to: brokers_from_wire(to),
        };
        Ok(match ReplyWire::decode(bytes)?.kind.ok_or(DecodeError::Missing { field: "the reply" })? {
            ReplyKind::Topic(topic) => Reply::Topic(Arc::new((*topic).try_into()?)),
            ReplyKind::Deleted(()) => Reply::Deleted,
            ReplyKind::Moves(wire) => Reply::Moves(wire.moves.into_iter().map(from_wire).collect()),
            ReplyKind::Level(level) => Reply::Level(Level(level)),
            ReplyKind::ProducerIds(ids) => Reply::ProducerIds(ids.start..ids.end),
            ReplyKind::Done(()) => Reply::Done,
        })
    }
}
