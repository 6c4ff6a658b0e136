//! The byte format of the commands that concern brokers or the whole cluster.

use super::{ClusterCommand, PlannedMove};
use mq_model::store::controller::cluster_command::Kind;
use mq_model::store::controller::{
    ClusterCommand as ClusterCommandWire, CreateCoordinators, DrainBroker as Drain, MoveReplicas as Move,
    PlannedMove as PlannedMoveWire, RecordCuts, SwapVoter,
};
use mq_model::wire::{
    DecodeError, brokers_from_wire, brokers_to_wire, drain_from_wire, drain_to_wire, placement_from_wire,
    placement_to_wire, topic_id,
};
use mq_types::{BrokerId, Level};

impl From<&ClusterCommand> for ClusterCommandWire {
    fn from(command: &ClusterCommand) -> ClusterCommandWire {
        let (kind, moves): (Kind, &[PlannedMove]) = match command {
            ClusterCommand::Drain { broker, drain, moves } => {
                (Kind::Drain(Drain { broker: broker.0, drain: drain_to_wire(*drain) }), moves)
            }
            ClusterCommand::Undrain { broker } => (Kind::Undrain(broker.0), &[]),
            ClusterCommand::Remove { broker, moves } => (Kind::Remove(broker.0), moves),
            ClusterCommand::Move { moves, balanced } => {
                (Kind::Move(Move { balanced: brokers_to_wire(balanced) }), moves)
            }
            ClusterCommand::CreateCoordinators { placement } => (
                Kind::CreateCoordinators(CreateCoordinators { placement: placement_to_wire(placement) }),
                &[],
            ),
            ClusterCommand::SwapVoter { voter, learner } => {
                (Kind::SwapVoter(SwapVoter { voter: voter.0, learner: learner.0 }), &[])
            }
            #[cfg(mq_next_level)]
            ClusterCommand::Greeting(broker) => (Kind::Greeting(broker.0), &[]),
            ClusterCommand::AllocateProducerIds { count } => (Kind::AllocateProducerIds(*count), &[]),
            ClusterCommand::RaiseLevel { level } => (Kind::RaiseLevel(level.0), &[]),
            ClusterCommand::ChangeArchive(change) => (Kind::ChangeArchive(change.clone()), &[]),
            ClusterCommand::ChangeQueues(change) => (Kind::ChangeQueues(change.clone()), &[]),
            ClusterCommand::ChangeSchedule(change) => (Kind::ChangeSchedule(change.clone()), &[]),
            ClusterCommand::ConfigureBroker(change) => (Kind::ConfigureBroker(change.clone()), &[]),
            ClusterCommand::RecordCuts(cuts) => (Kind::RecordCuts(RecordCuts { cuts: cuts.clone() }), &[]),
            ClusterCommand::RecoverPartition(command) => (Kind::RecoverPartition(command.clone()), &[]),
            ClusterCommand::ChangeAccess(change) => (Kind::ChangeAccess(change.clone().into()), &[]),
        };
        let moves = moves.iter().map(|planned| PlannedMoveWire {
            topic_id: planned.topic_id.0.to_vec(),
            partition: planned.partition,
            from: brokers_to_wire(&planned.from),
            to: brokers_to_wire(&planned.to),
        });
        ClusterCommandWire { moves: moves.collect(), kind: Some(kind) }
    }
}

impl TryFrom<ClusterCommandWire> for ClusterCommand {
    type Error = DecodeError;

    fn try_from(wire: ClusterCommandWire) -> Result<ClusterCommand, DecodeError> {
        let moves = wire.moves.into_iter().map(|wire| {
            let (from, to) = (brokers_from_wire(wire.from), brokers_from_wire(wire.to));
            Ok(PlannedMove { topic_id: topic_id(&wire.topic_id)?, partition: wire.partition, from, to })
        });
        let moves = moves.collect::<Result<_, DecodeError>>()?;
        Ok(match wire.kind.ok_or(DecodeError::Missing { field: "the change of the cluster" })? {
            Kind::Drain(Drain { broker, drain }) => {
                ClusterCommand::Drain { broker: BrokerId(broker), drain: drain_from_wire(drain)?, moves }
            }
            Kind::Undrain(broker) => ClusterCommand::Undrain { broker: BrokerId(broker) },
            Kind::Remove(broker) => ClusterCommand::Remove { broker: BrokerId(broker), moves },
            Kind::Move(Move { balanced }) => {
                ClusterCommand::Move { moves, balanced: brokers_from_wire(balanced) }
            }
            Kind::CreateCoordinators(wire) => {
                ClusterCommand::CreateCoordinators { placement: placement_from_wire(wire.placement) }
            }
            Kind::SwapVoter(SwapVoter { voter, learner }) => {
                ClusterCommand::SwapVoter { voter: BrokerId(voter), learner: BrokerId(learner) }
            }
            #[cfg(mq_next_level)]
            Kind::Greeting(broker) => ClusterCommand::Greeting(BrokerId(broker)),
            #[cfg(not(mq_next_level))]
            Kind::Greeting(_) => return Err(DecodeError::Missing { field: "the change of the cluster" }),
            Kind::AllocateProducerIds(count) => ClusterCommand::AllocateProducerIds { count },
            Kind::RaiseLevel(level) => ClusterCommand::RaiseLevel { level: Level(level) },
            Kind::ChangeQueues(change) if change.action.is_none() => {
                return Err(DecodeError::Missing { field: "the change of queues" });
            }
            Kind::ChangeQueues(change) => ClusterCommand::ChangeQueues(change),
            Kind::ChangeArchive(change) if change.action.is_none() => {
                return Err(DecodeError::Missing { field: "the change of the archive" });
            }
            Kind::ChangeArchive(change) => ClusterCommand::ChangeArchive(change),
            Kind::ChangeSchedule(change) if change.action.is_none() => {
                return Err(DecodeError::Missing { field: "the change of the schedule" });
            }
            Kind::ChangeSchedule(change) => ClusterCommand::ChangeSchedule(change),
            Kind::ConfigureBroker(change) => ClusterCommand::ConfigureBroker(change),
            Kind::RecordCuts(wire) => ClusterCommand::RecordCuts(wire.cuts),
            Kind::RecoverPartition(command) => ClusterCommand::RecoverPartition(command),
            Kind::ChangeAccess(wire) => ClusterCommand::ChangeAccess(wire.try_into()?),
        })
    }
}
