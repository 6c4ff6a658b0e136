//! The kinds of faults: their names, the scenarios that use them, and how often each occurs.

use crate::run_config::Scenario;

/// A kind of fault. The names of the variants seed random streams: a renamed variant changes every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// A process is killed.
    Crash,
    /// A machine loses its power.
    PowerCut,
    /// All machines lose their power at once.
    PowerCutOfAll,
    /// A process is killed again and again while it starts.
    CrashLoop,
    /// A process is asked to stop, and hands over its leadership first.
    GracefulStop,
    /// A process stops at one operation of its disk.
    StopAtOperation,
    /// A process stops between writing a replica's log and writing its state in the same round.
    StopAtRecord,
    /// A process stops between two effects of a turn.
    StopAtEffect,
    /// A shard's thread pauses between two effects of a turn. The other threads of the process run on.
    PauseAtEffect,
    /// All machines freeze at once, and what clients send meanwhile is lost.
    FreezeOfAll,
    /// A broker is short of memory for a while: its alarm is raised, or kinds of its state are full.
    LowMemory,
    /// A whole process pauses.
    Pause,
    /// A write or a sync fails.
    DiskError,
    /// A disk is full for a while.
    DiskFull,
    /// A disk is slow for a while.
    DiskSlow,
    /// A disk hangs: it completes nothing for a while.
    DiskHung,
    /// A few bits of a log, a snapshot or a state log flip.
    BitFlip,
    /// A few reads fail.
    ReadError,
    /// A machine is lost, and a new one with an empty disk takes its place.
    DiskLost,
    /// Two nodes cannot reach each other.
    CutPair,
    /// One node cannot reach another, but can be reached by it.
    CutOneWay,
    /// A broker cannot reach any other broker; clients may reach it.
    Isolate,
    /// The leader of a coordinator is cut off from the other brokers, which replace it before it notices.
    DeposeCoordinator,
    /// The same happens to the leader of the queues.
    DeposeQueueLeader,
    /// Two brokers can reach each other only through a third one.
    Bridge,
    /// A link fails and recovers repeatedly.
    Flap,
    /// Brokers believe that another one is down, although it runs.
    FalseAlarm,
    /// Links lose many messages.
    Lossy,
    /// A wall clock is set to another time.
    ClockJump,
    /// A clock runs fast or slow.
    ClockDrift,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [FaultKind; 30] = [
        FaultKind::Crash,
        FaultKind::PowerCut,
        FaultKind::PowerCutOfAll,
        FaultKind::CrashLoop,
        FaultKind::GracefulStop,
        FaultKind::StopAtOperation,
        FaultKind::StopAtRecord,
        FaultKind::StopAtEffect,
        FaultKind::PauseAtEffect,
        FaultKind::FreezeOfAll,
        FaultKind::LowMemory,
        FaultKind::Pause,
        FaultKind::DiskError,
        FaultKind::DiskFull,
        FaultKind::DiskSlow,
        FaultKind::DiskHung,
        FaultKind::BitFlip,
        FaultKind::ReadError,
        FaultKind::DiskLost,
        FaultKind::CutPair,
        FaultKind::CutOneWay,
        FaultKind::Isolate,
        FaultKind::DeposeCoordinator,
        FaultKind::DeposeQueueLeader,
        FaultKind::Bridge,
        FaultKind::Flap,
        FaultKind::FalseAlarm,
        FaultKind::Lossy,
        FaultKind::ClockJump,
        FaultKind::ClockDrift,
    ];

    /// The name of the kind, for reports and for its random stream.
    #[must_use]
    pub fn name(self) -> String {
        format!("{self:?}")
    }

    /// Whether this kind is aimed at a leader, and lasts until that one is replaced.
    pub(crate) fn deposes(self) -> bool {
        matches!(self, FaultKind::DeposeCoordinator | FaultKind::DeposeQueueLeader)
    }

    /// Whether a scenario uses this kind.
    pub(crate) fn is_of(self, scenario: Scenario) -> bool {
        match scenario {
            Scenario::Swarm
            | Scenario::Queues
            | Scenario::Corruption
            | Scenario::Decisions
            | Scenario::Archive
            | Scenario::Standby
            | Scenario::Schedules
            | Scenario::Jobs
            | Scenario::Upgrades => true,
            // The brokers of the majority must be sound afterwards.
            Scenario::Liveness => {
                !matches!(self, FaultKind::BitFlip | FaultKind::DiskLost | FaultKind::ClockJump)
            }
            Scenario::Calm => false,
            Scenario::Process => self <= FaultKind::Pause,
            Scenario::Disk => (FaultKind::DiskError..=FaultKind::DiskLost).contains(&self),
            Scenario::Network => (FaultKind::CutPair..=FaultKind::Lossy).contains(&self),
            Scenario::Time => self >= FaultKind::ClockJump,
        }
    }

    /// The shortest mean time between two faults of this kind, in microseconds.
    pub(crate) fn mean_us(self) -> u64 {
        let seconds = match self {
            FaultKind::PowerCutOfAll | FaultKind::CrashLoop | FaultKind::FreezeOfAll => 25,
            FaultKind::DiskError | FaultKind::DiskFull | FaultKind::DiskHung | FaultKind::DiskLost => 10,
            FaultKind::Bridge
            | FaultKind::Isolate
            | FaultKind::Flap
            | FaultKind::GracefulStop
            | FaultKind::LowMemory
            | FaultKind::DeposeCoordinator
            | FaultKind::DeposeQueueLeader => 8,
            FaultKind::Crash
            | FaultKind::PowerCut
            | FaultKind::StopAtOperation
            | FaultKind::StopAtRecord
            | FaultKind::StopAtEffect => 6,
            FaultKind::PauseAtEffect
            | FaultKind::Pause
            | FaultKind::CutPair
            | FaultKind::CutOneWay
            | FaultKind::BitFlip
            | FaultKind::ReadError
            | FaultKind::FalseAlarm => 3,
            FaultKind::DiskSlow | FaultKind::Lossy | FaultKind::ClockJump | FaultKind::ClockDrift => 2,
        };
        seconds * 1_000_000
    }
}
