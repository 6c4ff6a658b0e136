//! The codes of the findings that `mqctl cluster health`, `mqctl explain` and `/readyz` report.
//!
//! Alerts and scripts match on the names, so none is renamed or reused. The doc comments are the text of
//! `docs/reference/findings.md`.

/// Declares the codes: variant and name.
macro_rules! codes {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal;)*) => {
        /// The kind of problem that a finding reports.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum FindingCode {
            $($(#[doc = $doc])+ $variant,)*
        }

        impl FindingCode {
            /// All codes.
            pub const ALL: &[FindingCode] = &[$(FindingCode::$variant,)*];

            /// The stable name, e.g. `BROKER_DOWN`.
            pub fn name(self) -> &'static str {
                match self {
                    $(FindingCode::$variant => $name,)*
                }
            }

            /// What the finding means and what to do, for users.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(FindingCode::$variant => concat!($($doc),+).trim_start(),)*
                }
            }
        }
    };
}

codes! {
    /// A copy of the cluster uses the same archive, or the cluster was set back. Nothing is deleted from the store until
    /// `mqctl store claim`.
    ArchiveContested = "ARCHIVE_CONTESTED";
    /// Objects that a partition or the newest backup needs are missing or corrupt in the store. The message says what to do.
    ArchiveDamaged = "ARCHIVE_DAMAGED";
    /// A backup, a restore or the collector keeps failing, and is tried again. The message has the cause.
    ArchiveStuck = "ARCHIVE_STUCK";
    /// Older backups need an object that is missing or corrupt, and `mqctl backup list` names them. The newest one does not.
    BackupDamaged = "BACKUP_DAMAGED";
    /// The newest backup lacks partitions or coordinators that kept failing. The last complete backup does not expire meanwhile.
    BackupIncomplete = "BACKUP_INCOMPLETE";
    /// The backups are on a broker's own disk. They undo a mistake, but would be lost with that disk.
    BackupOnOwnDisk = "BACKUP_ON_OWN_DISK";
    /// No scheduled backup was completed for two intervals and a minute. `mqctl backup status` says why.
    BackupOverdue = "BACKUP_OVERDUE";
    /// The broker cannot reach most of the others, which may go on without it. Its other findings may be wrong, so ask
    /// another broker, and check the network.
    BrokerCutOff = "BROKER_CUT_OFF";
    /// No broker that answers can reach this one. Start it or check the network. If it is gone for good, run
    /// `mqctl cluster remove`.
    BrokerDown = "BROKER_DOWN";
    /// The broker is drained of leadership or of replicas, or is being removed. `mqctl cluster undrain` ends that.
    BrokerDrained = "BROKER_DRAINED";
    /// The broker was cut off or hung several times in a row. It avoids leadership for 15 s to 5 min after each time.
    BrokerFlapping = "BROKER_FLAPPING";
    /// The broker is connected, but has not answered in time: it is starting, paused or overloaded. See its log.
    BrokerSilent = "BROKER_SILENT";
    /// The broker runs, but serves no clients yet. The message says what it waits for, usually a majority of the brokers.
    /// On its machine, `mqctl --local DATA_DIR cluster health` names those that are missing.
    BrokerStarting = "BROKER_STARTING";
    /// A certificate of the broker expires soon, or has expired. Replace the file, which needs no restart.
    CertificateExpires = "CERTIFICATE_EXPIRES";
    /// The certificate files have changed, and cannot be loaded. The earlier certificates stay in use, and a restart would
    /// fail. Correct the files.
    CertificatesNotReloaded = "CERTIFICATES_NOT_RELOADED";
    /// A client has run into the same limit again and again, for ten seconds or more. The message says who it is, and which
    /// limit to raise. The finding ends a minute after the last refusal.
    ClientRefused = "CLIENT_REFUSED";
    /// The broker's wall clock has jumped, so nothing is deleted by age for `retention.clock_pause`. If the clock is wrong,
    /// set it right before the pause ends.
    ClockJumped = "CLOCK_JUMPED";
    /// The broker's wall clock differs from those of most brokers, so it gives leadership away and deletes nothing by age.
    /// Set the clock right.
    ClockSkew = "CLOCK_SKEW";
    /// The group's coordinator has no leader or cannot be read, so members cannot join or commit. The findings that follow
    /// say why.
    CoordinatorUnavailable = "COORDINATOR_UNAVAILABLE";
    /// A replica's log has corrupt ranges. It heals by itself from the other replicas. An error if none that answers is
    /// known to have a good copy, since reads of these records fail then.
    DamagedReplica = "DAMAGED_REPLICA";
    /// The broker's data directory is on tmpfs or ramfs, so a reboot loses all of it, acknowledged records too. Move
    /// `broker.data_dir` to a disk.
    DataInMemory = "DATA_IN_MEMORY";
    /// A partition of the queue has dead letters. See them with `mqctl queue peek --state dead`, then redrive or purge.
    DeadLetters = "DEAD_LETTERS";
    /// The user for whom a queue passes its dead letters on is deleted or lacks a right, so they stay in the queue. Give
    /// the right back, or run `mqctl queue take-over`.
    DeadLettersPaused = "DEAD_LETTERS_PAUSED";
    /// The queue has discarded records. The message has the causes; a dead-letter topic or exchange with a route keeps them.
    DiscardedRecords = "DISCARDED_RECORDS";
    /// The broker's disk is full, and records are refused. Free space, lower retention or purge topics; writing resumes by
    /// itself.
    DiskFull = "DISK_FULL";
    /// A write of the broker has taken over 4 s, while most brokers are fast. It sends its clients away until the disk works.
    DiskHung = "DISK_HUNG";
    /// The broker's disk has less free space than four times its reserve, and records will be refused at the reserve. Free
    /// space, lower retention or enlarge the disk.
    DiskNearlyFull = "DISK_NEARLY_FULL";
    /// Requests wait far longer for this broker than for most, usually because of its disk. It gives leadership away.
    DiskSlow = "DISK_SLOW";
    /// Some members of the group have no partition. Check what they subscribe to, or add partitions.
    IdleMembers = "IDLE_MEMBERS";
    /// Corruption or a cut has hidden some of a partition's producers, outcomes of transactions or queues from its leader.
    /// An error while the leader waits for a broker that may have them, since nothing can be read or written: start that
    /// broker, or run `mqctl cluster remove` if it is gone for good. If no replica has them, the partition goes on without.
    IncompleteState = "INCOMPLETE_STATE";
    /// Records have a header `mq-deliver-at`, `mq-ttl-ms` or `mq-priority` that is not a whole number, or a time in seconds
    /// instead of milliseconds. The header has no effect. Correct the producer.
    InvalidHeaders = "INVALID_HEADERS";
    /// A member commits, but is behind. If the lag does not shrink, add members or speed it up.
    Lagging = "LAGGING";
    /// The controller has no leader, so topics cannot be created, altered, moved or deleted. The message names the brokers
    /// that are missing for a majority.
    LeaderlessController = "LEADERLESS_CONTROLLER";
    /// The partition has no leader, so nothing can be written to it. `mqctl explain partition` says why. Not an error for
    /// an exclusive AMQP queue whose broker is down, which is deleted by itself.
    LeaderlessPartition = "LEADERLESS_PARTITION";
    /// All brokers support a newer level than the cluster has. Once you will not go back to the older version, run
    /// `mqctl cluster raise-level`.
    LevelCanBeRaised = "LEVEL_CAN_BE_RAISED";
    /// A repair or a recovery has cut a log, so new records have the offsets of lost ones. Groups and connected readers go back
    /// by themselves. Set back readers that store their own offsets without an epoch. The finding stays for a day.
    LogWasCut = "LOG_WAS_CUT";
    /// A replica has lost data that it had promised to keep. It is replaced by itself if other replicas have a leader.
    /// Otherwise stop the broker; `mqctl log repair --dry-run` says what is gone.
    LostReplica = "LOST_REPLICA";
    /// The broker's logs have more files than may be open at once, which makes writes to many partitions slow. Raise the
    /// limit on open files, and start the broker again.
    LowOpenFilesLimit = "LOW_OPEN_FILES_LIMIT";
    /// A member sends no heartbeats, and holds its partitions until its session times out. `mqctl group remove-member` ends
    /// that at once.
    MemberSilent = "MEMBER_SILENT";
    /// Members subscribe to a topic that does not exist. Create it, or correct its name.
    MissingTopic = "MISSING_TOPIC";
    /// A new replica is on a broker that does not answer or has a full disk. Mend that, or choose other brokers with
    /// `mqctl partition move`.
    MoveStuck = "MOVE_STUCK";
    /// The partition's replicas are being moved. `mqctl partition list --moving` shows how far.
    Moving = "MOVING";
    /// No broker answers `mqctl cluster health --watch`, which goes on asking.
    NoAnswer = "NO_ANSWER";
    /// The group has no members. Start a consumer, or run `mqctl group delete` if the group is no longer needed.
    NoMembers = "NO_MEMBERS";
    /// Records wait, but the member that holds the partition commits nothing. See its log, or restart it.
    NotCommitting = "NOT_COMMITTING";
    /// The queue has ready records that are not delivered. The message says what is in the way.
    NotDelivered = "NOT_DELIVERED";
    /// The group's committed offset lies outside the log. Stop the members, and choose another offset with
    /// `mqctl group seek --out-of-range`.
    OffsetOutOfRange = "OFFSET_OUT_OF_RANGE";
    /// Readers of committed records stop at a transaction that has been open for 5 s; after a minute this is a warning. If
    /// its producer is gone, `mqctl transaction abort` ends it before its timeout.
    OpenTransaction = "OPEN_TRANSACTION";
    /// No leader answers for a partition of the group, so its lag is unknown. `mqctl explain partition` says why.
    PartitionUnavailable = "PARTITION_UNAVAILABLE";
    /// One broker cannot connect to another. Check the network, and the address that the other broker advertises.
    PeerUnreachable = "PEER_UNREACHABLE";
    /// A replica that had diverged from its leader, or was given up by `mqctl partition recover`, was replaced. Its files
    /// may hold records that exist nowhere else, and are kept in `quarantine/`. Move them away when you have looked at them.
    QuarantinedReplica = "QUARANTINED_REPLICA";
    /// A partition of the queue does not answer. `mqctl explain partition` says why.
    QueueUnavailable = "QUEUE_UNAVAILABLE";
    /// A consumer gets nothing, because others use the queue with another filter; or RocketMQ's classic consumers in one
    /// group differ in their subscriptions. Give all consumers of a group the same filter, or this one a group of its own.
    FilterConflict = "FILTER_CONFLICT";
    /// Half messages are committed or scheduled records are due, and their topic has not taken them yet. If that lasts, the
    /// topic has no leader, a full queue, or a config that refuses them. They are tried every second.
    CommittedNotAppended = "COMMITTED_NOT_APPENDED";
    /// Half messages or scheduled records were on their way to their topic when their leader changed. The topic may have them twice.
    CommittedPerhapsTwice = "COMMITTED_PERHAPS_TWICE";
    /// One rack has so many voters of a quorum that the others are no majority. The controller moves one as soon as a
    /// broker of another rack is up, has room and is not drained.
    RackCrowded = "RACK_CROWDED";
    /// A member holds up a rebalance: it does not release a partition, join or sync. That ends after the rebalance timeout,
    /// or with `mqctl group remove-member`.
    RebalanceStuck = "REBALANCE_STUCK";
    /// The group's partitions are being assigned anew.
    Rebalancing = "REBALANCING";
    /// A replica is not in sync. The message says how many entries it has not confirmed.
    ReplicaBehind = "REPLICA_BEHIND";
    /// Something that all users share is four fifths full or more: partitions, queues, AMQP's topology, a coordinator's
    /// memory, or connections. The message says who holds most of it, and how to make room.
    SharedLimitNear = "SHARED_LIMIT_NEAR";
    /// A broker cannot use the store. Writes go on, and what is not uploaded stays on the disk, which may fill up. Evicted
    /// records may be out of reach.
    StoreFailing = "STORE_FAILING";
    /// A topic is tiered, and there is no backup. If the brokers' disks are lost, nothing can restore it from its objects. Run
    /// `mqctl backup enable`.
    TieredWithoutBackup = "TIERED_WITHOUT_BACKUP";
    /// Rules are enforced, but TLS is not required, so passwords can be read on their way. Set `tls.dir`, and not
    /// `tls.allow_plaintext`.
    TlsNotRequired = "TLS_NOT_REQUIRED";
    /// The keys that verify tokens cannot be read. The earlier keys are accepted for a day at most.
    TokenKeysUnreadable = "TOKEN_KEYS_UNREADABLE";
    /// The cluster has fewer brokers than the partition is to have replicas. Add a broker.
    TooFewBrokers = "TOO_FEW_BROKERS";
    /// A repair or a recovery has lost how a transaction has ended, so it was aborted in this partition. It may be committed in
    /// others: check what its producer has written. The finding stays for a day.
    TransactionPerhapsSplit = "TRANSACTION_PERHAPS_SPLIT";
    /// Records were deleted from the log before the queue had settled them. `cleanup.policy=acked` keeps such records.
    TrimmedUnsettled = "TRIMMED_UNSETTLED";
    /// A partition or the controller has too few replicas in sync. The message says why each of the others is behind. An
    /// error if the rest is no majority.
    UnderReplicated = "UNDER_REPLICATED";
}
