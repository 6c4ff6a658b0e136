//! The three kinds of state machines that a replica may have.

use crate::controller_driver::ControllerDriver;
use crate::coordinator_driver::CoordinatorDriver;
use crate::partition::Partition;
use crate::state_machine::StateMachine;
use std::ops::{Deref, DerefMut};

/// The state machine of one replica.
pub(crate) enum Machine {
    /// A partition's records.
    Partition(Box<Partition>),
    /// The cluster's metadata.
    Controller(Box<ControllerDriver>),
    /// Some of the consumer groups.
    Coordinator(Box<CoordinatorDriver>),
}

impl Machine {
    /// The partition, if this is one.
    pub(crate) fn partition(&self) -> Option<&Partition> {
        if let Machine::Partition(partition) = self { Some(partition) } else { None }
    }

    /// A coordinator without groups.
    pub(crate) fn new_coordinator() -> Machine {
        Machine::Coordinator(Box::default())
    }

    /// The partition; `None` for other quorums.
    pub(crate) fn partition_mut(&mut self) -> Option<&mut Partition> {
        match self {
            Machine::Partition(partition) => Some(partition),
            Machine::Controller(_) | Machine::Coordinator(_) => None,
        }
    }

    /// The controller; `None` for other quorums.
    pub(crate) fn controller_mut(&mut self) -> Option<&mut ControllerDriver> {
        match self {
            Machine::Controller(controller) => Some(controller),
            Machine::Partition(_) | Machine::Coordinator(_) => None,
        }
    }
}

impl Deref for Machine {
    type Target = dyn StateMachine;

    fn deref(&self) -> &Self::Target {
        match self {
            Machine::Partition(partition) => &**partition,
            Machine::Controller(controller) => &**controller,
            Machine::Coordinator(coordinator) => &**coordinator,
        }
    }
}

impl DerefMut for Machine {
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Machine::Partition(partition) => &mut **partition,
            Machine::Controller(controller) => &mut **controller,
            Machine::Coordinator(coordinator) => &mut **coordinator,
        }
    }
}
