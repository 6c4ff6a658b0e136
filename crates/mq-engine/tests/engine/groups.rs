//! A coordinator with the group "g", on one broker or on three.

mod classic;
mod cuts;
mod failover;
mod formats;
mod keys;
mod limits;
mod members;
mod migration;
mod offsets;
mod positions;
mod shares;
mod topics;
mod transactions;

use crate::brokers::{Cluster, broker_options};
use crate::disk::Disk;
use crate::shell::Broker;
use mq_groups::Options;
use mq_model::api::{self, Error, RequestId};
use mq_model::controller;
use mq_model::groups::{
    Commit, Describe, FetchOffsets, GroupDescription, Heartbeat, HeartbeatReply, HeldPartition, Joined,
    Leave, Owned, PartitionOffset, Profile, Reply, Request, Seek, Subscription, TopicPartition,
};
use mq_types::{ErrorReason, PartitionId, QuorumId, TopicId};
use std::collections::BTreeMap;

const QUORUM: QuorumId = QuorumId(1);

struct Groups {
    cluster: Cluster,
    /// The user that the next requests are charged to.
    user: &'static str,
}

/// A request that was sent: the broker's position, and the request's id there.
type Asked = (usize, RequestId);

impl Groups {
    /// One broker. The topic "a" has the id 1 and two partitions.
    fn single() -> Groups {
        Groups::start(1, Options::default())
    }

    fn start(brokers: usize, groups: Options) -> Groups {
        let mut cluster = Cluster::of(0);
        for at in 0..brokers {
            let mut options = broker_options(at);
            (options.groups, options.controller.coordinators_count) = (groups, 1);
            cluster.disks.push(mq_log::MemDisk::new());
            cluster.brokers.push(match brokers {
                1 => Broker::start(options, vec![Disk::default()]),
                _ => Broker::start_on_log(options, cluster.disks[at].clone()), // the model of a disk installs no snapshots
            });
            cluster.brokers[at].leads_controller = false;
        }
        cluster.pass(5_000);
        cluster.control(&controller::Request::CreateCoordinators).expect("there are brokers");
        let mut groups = Groups { cluster, user: "" };
        groups.create_topic("a", 1, 2);
        groups.pass(1_000);
        groups
    }

    fn create_topic(&mut self, name: &str, id: u8, partitions: u32) {
        let request = controller::Request::CreateTopic {
            name: name.to_owned(),
            topic_id: TopicId([id; 16]),
            partition_count: Some(partitions),
            replication_factor: Some(1),
            configs: BTreeMap::new(),
            validate_only: false,
        };
        self.cluster.control(&request).expect("the name is free");
    }

    fn pass(&mut self, ms: u64) {
        self.cluster.pass(ms);
    }

    fn restart(&mut self, at: usize) {
        let mut broker = self.cluster.brokers.remove(at).crash();
        broker.leads_controller = false;
        self.cluster.brokers.insert(at, broker);
        self.cluster.settle();
    }

    fn ask_at(&mut self, at: usize, request: Request) -> Asked {
        let charged_to = self.user.to_owned();
        assert_eq!(
            Request::from_bytes(&request.to_bytes(self.user)),
            Ok((request.clone(), charged_to.clone()))
        );
        (at, self.cluster.brokers[at].ask(api::Request::Group { quorum: QUORUM, charged_to, request }))
    }

    fn ask(&mut self, request: Request) -> Asked {
        self.ask_at(self.cluster.leader(QUORUM), request)
    }

    /// The outcome, if it comes without time passing.
    fn outcome(&mut self, (at, id): Asked) -> Option<Result<Reply, Error>> {
        self.cluster.settle();
        Some(self.cluster.brokers[at].replies.remove(&id)?.map(|reply| {
            let api::Reply::Group(reply) = reply else { panic!("{reply:?}") };
            Reply::from_bytes(&reply.to_bytes()).expect("it can be forwarded")
        }))
    }

    fn call(&mut self, request: Request) -> Result<Reply, Error> {
        let asked = self.ask(request);
        self.outcome(asked).expect("the request is answered")
    }

    #[track_caller]
    fn ok(&mut self, request: Request) -> Reply {
        self.call(request).expect("the request is valid")
    }

    #[track_caller]
    fn refusal(&mut self, request: Request) -> ErrorReason {
        self.call(request).expect_err("the request is refused").reason()
    }

    /// The outcome of a heartbeat as text.
    fn send(&mut self, heartbeat: Heartbeat) -> String {
        let asked = self.ask(Request::Heartbeat(heartbeat));
        self.told(asked)
    }

    /// An error's reason; or the epoch and, if they are in the reply, the partitions. Revoked ones have a minus, new
    /// ones a star. For a classic member: the generation, protocol, leader and members, or "=" and its assignment.
    fn told(&mut self, asked: Asked) -> String {
        match self.outcome(asked) {
            None => "nothing".to_owned(),
            Some(Err(error)) => error.reason().to_string(),
            Some(Ok(Reply::Heartbeat(HeartbeatReply { epoch, assignment: None, .. }))) => epoch.to_string(),
            Some(Ok(Reply::Heartbeat(HeartbeatReply { epoch, assignment: Some(held), .. }))) => {
                format!("{epoch}:{}{}", shown(" ", &held.partitions), shown(" -", &held.revoking))
            }
            Some(Ok(Reply::Joined(Joined {
                generation,
                protocol,
                leader,
                members,
                skip_assignment,
                ..
            }))) => {
                let members = String::from_iter(members.iter().map(|member| format!(" {}", member.id)));
                format!(
                    "{generation} {protocol} {leader}:{members}{}",
                    if skip_assignment { " (skip)" } else { "" }
                )
            }
            Some(Ok(Reply::Synced(synced))) => format!("={}", String::from_utf8_lossy(&synced.assignment)),
            Some(Ok(other)) => format!("{other:?}"),
        }
    }

    fn describe(&mut self) -> GroupDescription {
        let Reply::Group(group) = self.ok(describe()) else { panic!("not a group") };
        group
    }

    /// All committed offsets, by topic id and partition.
    fn offsets(&mut self) -> Vec<u64> {
        let Reply::Offsets(found) = self.ok(fetch(&[])) else { panic!("no offsets") };
        found.offsets.iter().map(|committed| committed.position.offset).collect()
    }

    /// Member x holds both partitions, in epoch 2.
    fn with_x(mut self) -> Groups {
        assert_eq!(self.send(join("x")), "1:");
        self.pass(200);
        assert_eq!(self.send(beat("x", 1, &[])), "2: a0 a1");
        self
    }

    /// Member x is to give up partition 1 in epoch 4, and y waits for it in epoch 3.
    fn with_y_waiting(mut self) -> Groups {
        self = self.with_x();
        assert_eq!(self.send(join("y")), "3:");
        self.pass(200);
        assert_eq!(self.send(beat("x", 2, &[0, 1])), "4: a0 -a1");
        self
    }

    /// Member x holds partition 0 and y partition 1, both in epoch 5.
    fn with_x_and_y(mut self) -> Groups {
        self = self.with_y_waiting();
        assert_eq!(self.send(beat("x", 4, &[0])), "5: a0");
        assert_eq!(self.send(beat("y", 3, &[])), "5: a1");
        self
    }
}

fn shown(prefix: &str, partitions: &[HeldPartition]) -> String {
    let show = |held: &HeldPartition| {
        format!(
            "{prefix}{}{}{}",
            held.topic_name,
            held.partition.partition(),
            if held.is_new { "*" } else { "" }
        )
    };
    partitions.iter().map(show).collect()
}

/// The tens are the topic's id less one: 0 and 1 are the partitions of "a", 10 is the first of the topic with id 2.
fn partition(number: u8) -> TopicPartition {
    TopicPartition::new(TopicId([number / 10 + 1; 16]), PartitionId((number % 10).into()))
}

fn subscription(topics: &[&str], pattern: &str, assignor: &str) -> Option<Subscription> {
    let topics = topics.iter().map(|&topic| topic.to_owned()).collect();
    Some(Subscription { topics, pattern: pattern.to_owned(), assignor: assignor.to_owned(), permitted: None })
}

fn join(member: &str) -> Heartbeat {
    Heartbeat { subscription: subscription(&["a"], "", ""), ..beat(member, 0, &[]) }
}

fn join_static(member: &str) -> Heartbeat {
    Heartbeat { profile: Profile { instance: "i".to_owned(), ..Profile::default() }, ..join(member) }
}

fn beat(member: &str, epoch: i32, owned: &[u8]) -> Heartbeat {
    let owned = Some(Owned { partitions: owned.iter().copied().map(partition).collect() });
    Heartbeat { group: "g".to_owned(), member: member.to_owned(), epoch, owned, ..Heartbeat::default() }
}

fn held(member: &str, epoch: i32) -> Request {
    Request::Heartbeat(Heartbeat { max_wait_ms: 60_000, owned: None, ..beat(member, epoch, &[]) })
}

fn leave(member: &str, epoch: i32) -> Heartbeat {
    Heartbeat { leave: Some(Leave { coming_back: true }), ..beat(member, epoch, &[]) }
}

fn positions(offsets: &[(u8, u64)]) -> Vec<PartitionOffset> {
    let position =
        |&(number, offset)| PartitionOffset { partition: partition(number), offset, ..Default::default() };
    offsets.iter().map(position).collect()
}

fn commit(member: &str, epoch: i32, offsets: &[(u8, u64)]) -> Request {
    Request::Commit(Commit {
        group: "g".to_owned(),
        member: member.to_owned(),
        epoch,
        offsets: positions(offsets),
        ..Commit::default()
    })
}

fn seek(offsets: &[(u8, u64)], validate_only: bool) -> Request {
    Request::Seek(Seek { group: "g".to_owned(), offsets: positions(offsets), validate_only })
}

fn fetch(partitions: &[u8]) -> Request {
    let partitions = partitions.iter().copied().map(partition).collect();
    Request::FetchOffsets(FetchOffsets { group: "g".to_owned(), partitions, ..FetchOffsets::default() })
}

fn describe() -> Request {
    Request::Describe(Describe { group: "g".to_owned() })
}
