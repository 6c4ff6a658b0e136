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
    /// A queue has had a backlog for a day, or a backlog of 1 GiB for an hour, and has no consumer. Its records are kept
    /// indefinitely, and use disk space. Start a consumer, or purge or delete the queue.
    AbandonedBacklog = "ABANDONED_BACKLOG";
    /// A copy of the cluster uses the same archive, or the cluster was rolled back to an earlier state. Nothing is deleted
    /// from the object store until you run `mqctl store claim`.
    ArchiveContested = "ARCHIVE_CONTESTED";
    /// Objects that a partition or the newest backup needs are missing or corrupt in the object store. The message gives
    /// the recovery steps.
    ArchiveDamaged = "ARCHIVE_DAMAGED";
    /// A backup, a restore or garbage collection keeps failing and is being retried. The message gives the cause.
    ArchiveStuck = "ARCHIVE_STUCK";
    /// Older backups depend on an object that is missing or corrupt; `mqctl backup list` shows which. The newest backup is
    /// not affected.
    BackupDamaged = "BACKUP_DAMAGED";
    /// The newest backup omits partitions or coordinators that failed repeatedly. The last complete backup does not expire
    /// in the meantime.
    BackupIncomplete = "BACKUP_INCOMPLETE";
    /// The backups are stored on a broker's own disk. They protect against operator error, but not against the loss of that
    /// disk. This is a warning if scheduled backups are inside the broker's data directory.
    BackupOnOwnDisk = "BACKUP_ON_OWN_DISK";
    /// No scheduled backup has completed for two intervals plus one minute, or a restored cluster has no store in which to
    /// continue the schedule. `mqctl backup status` shows the cause.
    BackupOverdue = "BACKUP_OVERDUE";
    /// The broker cannot reach most of the other brokers (a network partition), and they may continue without it. Its other
    /// findings may be wrong, so query another broker, and check the network.
    BrokerCutOff = "BROKER_CUT_OFF";
    /// No responding broker can reach this broker. Start it or check the network. If it is permanently lost, run `mqctl
    /// cluster remove`.
    BrokerDown = "BROKER_DOWN";
    /// The broker is drained of leadership or of replicas, or is being removed. `mqctl cluster undrain` returns it to
    /// service.
    BrokerDrained = "BROKER_DRAINED";
    /// The broker was unreachable or hung several times in a row. It avoids leadership for 15 s to 5 min after each
    /// incident.
    BrokerFlapping = "BROKER_FLAPPING";
    /// The broker is connected but did not respond in time: it is starting, paused or overloaded. Check its log.
    BrokerSilent = "BROKER_SILENT";
    /// The broker is running but not yet serving clients. The message says what it is waiting for, usually a majority of
    /// the brokers. To list the missing brokers, run `mqctl --local DATA_DIR cluster health` on its machine.
    BrokerStarting = "BROKER_STARTING";
    /// The broker is copying records from the leaders after a restart, a disk replacement or a reassignment. The message
    /// gives the progress and the estimated remaining time.
    CatchingUp = "CATCHING_UP";
    /// One of the broker's TLS certificates has expired or expires soon. Replace the file; no restart is needed.
    CertificateExpires = "CERTIFICATE_EXPIRES";
    /// The broker advertises a host that its TLS certificate does not cover, so clients that connect to that host reject
    /// the certificate. Add the host with the `--hosts` flag of `mqctl generate certs`, or advertise another one.
    CertificateLacksHost = "CERTIFICATE_LACKS_HOST";
    /// The certificate files have changed but cannot be loaded. The previous certificates remain in use, and a restart
    /// would fail. Correct the files.
    CertificatesNotReloaded = "CERTIFICATES_NOT_RELOADED";
    /// A client has hit the same limit repeatedly for ten seconds or more. The message identifies the client and the limit
    /// to raise. The finding clears one minute after the last rejected request.
    ClientRefused = "CLIENT_REFUSED";
    /// The broker's wall clock has jumped, so time-based retention is paused for `retention.clock_pause`. If the clock is
    /// wrong, correct it before the pause ends.
    ClockJumped = "CLOCK_JUMPED";
    /// The broker's wall clock differs from those of most brokers, so it transfers leadership to other brokers and pauses
    /// time-based retention. Correct the clock.
    ClockSkew = "CLOCK_SKEW";
    /// The group's coordinator has no leader or cannot be read, so members cannot join or commit offsets. The findings that
    /// follow give the cause.
    CoordinatorUnavailable = "COORDINATOR_UNAVAILABLE";
    /// A replica's log has corrupt ranges, which are repaired automatically from the other replicas. This is an error if no
    /// responding replica is known to have an intact copy, because reads of those records then fail.
    DamagedReplica = "DAMAGED_REPLICA";
    /// The broker's data directory is on tmpfs or ramfs, so a reboot loses all of its data, including acknowledged records.
    /// Move `broker.data_dir` to a disk.
    DataInMemory = "DATA_IN_MEMORY";
    /// A partition of the queue has dead letters. Inspect them with `mqctl queue peek --state dead`, then redrive or purge
    /// them.
    DeadLetters = "DEAD_LETTERS";
    /// Dead letters remain in the queue because the user on whose behalf they are forwarded was deleted or lacks a
    /// permission. Grant the permission again, or run `mqctl queue take-over`.
    DeadLettersPaused = "DEAD_LETTERS_PAUSED";
    /// The queue has discarded records, and the message lists the causes. To keep such records, configure a dead-letter
    /// topic, or a dead-letter exchange that can route them.
    DiscardedRecords = "DISCARDED_RECORDS";
    /// The broker's disk is full, and new records are rejected. Free disk space, lower retention or purge topics; writes
    /// resume automatically.
    DiskFull = "DISK_FULL";
    /// A disk write on this broker has taken more than 4 s, while most brokers are fast. Until the disk recovers, the
    /// broker closes its connections so that clients fail over.
    DiskHung = "DISK_HUNG";
    /// Free space on the broker's disk is below four times its reserve. New records will be rejected when it falls to the
    /// reserve. Free disk space, lower retention or enlarge the disk.
    DiskNearlyFull = "DISK_NEARLY_FULL";
    /// Request latency is much higher on this broker than on most others, usually because of its disk. The broker transfers
    /// leadership to other brokers.
    DiskSlow = "DISK_SLOW";
    /// This cluster refuses writes because of a planned switchover. Promote its standby, or run
    /// `mqctl standby hand-over --cancel`.
    HandedOver = "HANDED_OVER";
    /// Some members of the group have no assigned partition. Check their subscriptions, or add partitions.
    IdleMembers = "IDLE_MEMBERS";
    /// After corruption or log truncation, a partition's leader is missing some producer state, transaction outcomes or
    /// queues. This is an error while the leader waits for a broker that may have them, because the partition is
    /// unavailable for reads and writes. Start that broker, or run `mqctl cluster remove` if it is permanently lost. If no
    /// replica has the missing state, the partition continues without it.
    IncompleteState = "INCOMPLETE_STATE";
    /// Records have an `mq-deliver-at`, `mq-ttl-ms` or `mq-priority` header that is not an integer, or that gives a time in
    /// seconds instead of milliseconds. The header is ignored. Fix the producer.
    InvalidHeaders = "INVALID_HEADERS";
    /// A member is committing offsets but is behind. If the consumer lag does not decrease, add members or speed up
    /// processing.
    Lagging = "LAGGING";
    /// The controller has no leader, so topics cannot be created, altered, moved or deleted. The message names the brokers
    /// that are missing for a majority.
    LeaderlessController = "LEADERLESS_CONTROLLER";
    /// The partition has no leader, so it is unavailable for writes. `mqctl explain partition` shows the cause. This is not
    /// an error for an exclusive AMQP queue whose broker is down, because that queue is deleted automatically.
    LeaderlessPartition = "LEADERLESS_PARTITION";
    /// All brokers support a newer level than the cluster uses. Once you no longer need to roll back to the older version,
    /// run `mqctl cluster raise-level` to finalize the upgrade.
    LevelCanBeRaised = "LEVEL_CAN_BE_RAISED";
    /// A repair or a recovery has truncated a log, so new records reuse the offsets of lost ones. Groups and connected
    /// consumers are rewound automatically. Rewind any consumers that store their own offsets without an epoch. The finding
    /// clears after one day.
    LogWasCut = "LOG_WAS_CUT";
    /// A replica has lost data that it had reported as durable. It is replaced automatically if the other replicas have a
    /// leader. Otherwise, stop the broker and run `mqctl log repair --dry-run` to see what was lost.
    LostReplica = "LOST_REPLICA";
    /// The broker's logs have more files than it can keep open, which slows down writes to many partitions. Raise the limit
    /// on open files (file descriptors), and restart the broker.
    LowOpenFilesLimit = "LOW_OPEN_FILES_LIMIT";
    /// A member has stopped sending heartbeats, and keeps its partitions until its session times out. `mqctl group
    /// remove-member` releases them immediately.
    MemberSilent = "MEMBER_SILENT";
    /// The broker's measured memory is near its limit, so producers of its partitions are blocked. Consumers and operators
    /// continue, and writes resume automatically. The message names the largest uses. This remains a warning for a minute.
    MemoryAlarm = "MEMORY_ALARM";
    /// Members subscribe to a topic that does not exist. Create it, or correct its name.
    MissingTopic = "MISSING_TOPIC";
    /// A new replica is on a broker that is not responding or has a full disk. Fix that broker, or choose other brokers
    /// with `mqctl partition move`.
    MoveStuck = "MOVE_STUCK";
    /// The partition's replicas are being reassigned. `mqctl partition list --moving` shows the progress.
    Moving = "MOVING";
    /// No broker is responding to `mqctl cluster health --watch`, which keeps retrying.
    NoAnswer = "NO_ANSWER";
    /// The group has no members. Start a consumer, or run `mqctl group delete` if the group is no longer needed.
    NoMembers = "NO_MEMBERS";
    /// Records are waiting, but the member that owns the partition is not committing offsets. Check its log, or restart it.
    NotCommitting = "NOT_COMMITTING";
    /// The queue has ready records that are not being delivered. The message says what is blocking delivery. If that is
    /// only its own pause or rate limit, the severity is `info`.
    NotDelivered = "NOT_DELIVERED";
    /// The group's committed offset lies outside the log. Stop the members, and choose another offset with
    /// `mqctl group seek --out-of-range`.
    OffsetOutOfRange = "OFFSET_OUT_OF_RANGE";
    /// A transaction that has been open for 5 s is blocking `read_committed` consumers. After one minute this becomes a
    /// warning. If the producer is no longer running, `mqctl transaction abort` ends the transaction before its timeout.
    OpenTransaction = "OPEN_TRANSACTION";
    /// No leader responds for one of the group's partitions, so its lag is unknown. `mqctl explain partition` shows the
    /// cause.
    PartitionUnavailable = "PARTITION_UNAVAILABLE";
    /// One broker cannot connect to another. Check the network, and the address that the other broker advertises.
    PeerUnreachable = "PEER_UNREACHABLE";
    /// This cluster was promoted, and its former primary may still accept writes. Run `mqctl standby promote --fence`, or
    /// dismiss the warning with `mqctl standby hand-over --cancel`.
    PrimaryNotFenced = "PRIMARY_NOT_FENCED";
    /// The primary of this standby has handed over or was fenced, so its backups have no new records. Promote this standby, or
    /// start it again with the new primary's archive.
    PrimaryRetired = "PRIMARY_RETIRED";
    /// A replica was replaced because it had diverged from its leader or was abandoned by `mqctl partition recover`. Its
    /// files may hold records that exist nowhere else, so they are kept in `quarantine/`. Inspect them, and then move them
    /// out of the data directory.
    QuarantinedReplica = "QUARANTINED_REPLICA";
    /// A partition of the queue is not responding. `mqctl explain partition` shows the cause.
    QueueUnavailable = "QUEUE_UNAVAILABLE";
    /// A consumer receives no records because other consumers use the queue with a different filter, or classic RocketMQ
    /// consumers in one group have different subscriptions. Give all consumers of a group the same filter, or move this
    /// consumer to its own group.
    FilterConflict = "FILTER_CONFLICT";
    /// Committed half messages or due scheduled records have not yet been appended to their topic. The broker retries every
    /// second. If this persists, the topic has no leader, a full queue, or a config that rejects them.
    CommittedNotAppended = "COMMITTED_NOT_APPENDED";
    /// Half messages or scheduled records were being appended to their topic when their leader changed. The topic may
    /// contain duplicates.
    CommittedPerhapsTwice = "COMMITTED_PERHAPS_TWICE";
    /// One rack holds so many of a Raft group's voters that the rest are not a majority. The controller moves one as soon
    /// as a broker in another rack is up, has free space and is not drained.
    RackCrowded = "RACK_CROWDED";
    /// A member is blocking a rebalance because it has not released a partition, joined or synced. Wait for the rebalance
    /// timeout, or run `mqctl group remove-member`.
    RebalanceStuck = "REBALANCE_STUCK";
    /// The group's partitions are being reassigned among its members.
    Rebalancing = "REBALANCING";
    /// A replica is not in sync. The message says how many entries it has not confirmed.
    ReplicaBehind = "REPLICA_BEHIND";
    /// A standby of this cluster was promoted. If the promotion has fenced this cluster, it refuses writes. Make it the new
    /// primary's standby, or run `mqctl standby hand-over --cancel` to keep it as a primary.
    Replaced = "REPLACED";
    /// A recurring schedule cannot append its record, and the message names the cause. It fires again when that is removed.
    ScheduleBlocked = "SCHEDULE_BLOCKED";
    /// A resource that all users share has reached 80% of its limit: partitions, queues, the AMQP topology, a coordinator's
    /// memory, or connections. The message says who uses the most, and how to free capacity.
    SharedLimitNear = "SHARED_LIMIT_NEAR";
    /// The broker has recently disconnected clients that did not read their responses, because other clients needed the
    /// memory. Lower the prefetch or fetch size of these clients, or raise the memory limit. The finding clears after five minutes.
    SlowClientsClosed = "SLOW_CLIENTS_CLOSED";
    /// This cluster is a standby, and refuses producers and consumers until it is promoted. The message gives its lag.
    Standby = "STANDBY";
    /// The standby's lag exceeds two of the primary's backup intervals plus one minute. Run `mqctl standby status` here, and
    /// `mqctl backup status` on the primary.
    StandbyLagging = "STANDBY_LAGGING";
    /// The broker did not apply `cluster.state_file` at startup, and serves without its changes. The message gives the
    /// reason. Correct the file or apply it with `mqctl apply`; the finding clears when the broker restarts.
    StateFileNotApplied = "STATE_FILE_NOT_APPLIED";
    /// A kind of stored state has reached its share of the broker's memory, so it grows no further. Requests that would add
    /// to it get a retriable error, or queues slow down. The message names the state and how to reduce it.
    StateFull = "STATE_FULL";
    /// A broker cannot use the object store. Writes continue, but data that has not been uploaded stays on the local disk,
    /// which may fill up. Evicted records may be unavailable.
    StoreFailing = "STORE_FAILING";
    /// A topic uses tiered storage, but there is no backup. If the brokers' disks are lost, the topic cannot be restored
    /// from its objects. Run `mqctl backup enable`.
    TieredWithoutBackup = "TIERED_WITHOUT_BACKUP";
    /// ACLs are enforced but TLS is not required, so passwords can be read in transit. Set `tls.dir`, and leave
    /// `tls.allow_plaintext` unset.
    TlsNotRequired = "TLS_NOT_REQUIRED";
    /// The keys that verify tokens (the JWK set) cannot be read. The previous keys are accepted for at most one day.
    /// Without a usable key, a broker that enforces ACLs is not ready.
    TokenKeysUnreadable = "TOKEN_KEYS_UNREADABLE";
    /// The cluster has fewer brokers than the partition's replication factor. Add a broker.
    TooFewBrokers = "TOO_FEW_BROKERS";
    /// The outcome of a transaction was lost in a repair or a recovery, so it was aborted in this partition. It may be
    /// committed in other partitions, so check what its producer wrote. The finding clears after one day.
    TransactionPerhapsSplit = "TRANSACTION_PERHAPS_SPLIT";
    /// Records were deleted from the log before the queue had settled them: by a trim, or by a `retention.ms` or
    /// `retention.bytes` that is set on the topic or as the cluster's default.
    TrimmedUnsettled = "TRIMMED_UNSETTLED";
    /// A partition has a replication factor of 2. A majority needs both replicas, so the partition is unavailable while
    /// either broker is down. Add a third replica with `mqctl partition move`.
    TwoVoters = "TWO_VOTERS";
    /// A partition or the controller has too few in-sync replicas. The message says why each of the others is behind. This
    /// is an error if the in-sync replicas are not a majority.
    UnderReplicated = "UNDER_REPLICATED";
}

impl FindingCode {
    /// Begins the obstacle of a queue that only its own pause or limits hold up. Such a queue is healthy.
    pub const AS_CONFIGURED: &str = "as configured, ";
}
