//! Three brokers, and the test's own client, with which it prepares each step and checks what the step has left.

use crate::language::Language;
use crate::program::Program;
use mq_client::{Client, ProducerRecord, v1};
use mq_tests::cluster::{BROKERS, Cluster, Port};
use mq_tests::process::scratch;
use mq_tests::stored::{records, show};
use tokio::runtime::Runtime;

pub(crate) struct Driver {
    pub(crate) language: &'static Language,
    /// The topic of the present step.
    pub(crate) topic: &'static str,
    pub(crate) cluster: Cluster,
    pub(crate) endpoints: Vec<String>,
    client: Client,
    runtime: Runtime,
    _dir: tempfile::TempDir,
}

impl Driver {
    pub(crate) fn start(language: &'static Language) -> Driver {
        let dir = scratch();
        let mut cluster = Cluster::new(dir.path());
        cluster.start_all();
        let endpoints = cluster.endpoints(Port::Grpc);
        let runtime = Runtime::new().expect("a runtime starts");
        let client =
            runtime.block_on(Client::connect(&endpoints, Default::default())).expect("they are ready");
        Driver { language, topic: "", cluster, endpoints, client, runtime, _dir: dir }
    }

    /// Starts the language's scenario, with `broker` as the first of its brokers.
    pub(crate) fn spawn(&self, broker: usize, step: &[&str]) -> Program {
        let mut endpoints = self.endpoints.clone();
        endpoints.rotate_left(broker);
        let mut command = self.language.scenario();
        command.arg(endpoints.join(",")).arg(self.topic).args(step);
        Program::start(command)
    }

    /// Creates the topic. Returns the leader of partition 0, when all partitions have their preferred leaders.
    pub(crate) fn create_topic(&mut self, partition_count: i32) -> usize {
        let configs = [("max.message.bytes".into(), "16000000".into())].into();
        let request = v1::CreateTopicRequest {
            topic: self.topic.into(),
            partition_count,
            configs,
            ..Default::default()
        };
        self.runtime.block_on(self.client.create_topic(request)).expect("the topic is new");
        usize::try_from(self.wait_for_topic().partitions[0].leader_id - 1).expect("ids begin at 1")
    }

    /// Makes this the topic of the step, and creates it anew.
    pub(crate) fn replace_topic(&mut self, topic: &'static str, partition_count: i32) {
        self.topic = topic;
        let request = v1::DeleteTopicRequest { topic: topic.into(), purge: true, ..Default::default() };
        self.runtime.block_on(self.client.delete_topic(request)).expect("a step before has created it");
        self.create_topic(partition_count);
    }

    pub(crate) fn configure_queue(&self, group: &str, name: &str, value: &str) {
        let request = v1::ConfigureQueueRequest {
            topic: self.topic.into(),
            group: group.into(),
            set: [(name.into(), value.into())].into(),
            ..Default::default()
        };
        self.runtime.block_on(self.client.configure_queue(request)).expect("the config is valid");
    }

    /// Spares a step the session timeout of the members that the step before has killed.
    pub(crate) fn remove_members(&mut self, group: &str) {
        for member in self.wait_for_group(group, |_| true).members {
            let request = v1::RemoveMemberRequest {
                group: group.into(),
                member_id: member.member_id,
                validate_only: false,
            };
            drop(self.runtime.block_on(self.client.remove_member(request))); // it may have left meanwhile
        }
    }

    /// Describes the topic when no change of leaders is due, and each partition can lose a broker.
    pub(crate) fn wait_for_topic(&mut self) -> v1::Topic {
        let is_settled = |partition: &v1::Partition| {
            partition.replicas.iter().filter(|replica| replica.voter && replica.in_sync).count() == BROKERS
                && partition.leader_id == partition.replicas[0].broker_id
        };
        self.cluster.wait_for(|_| match self.runtime.block_on(self.client.describe_topic(self.topic)) {
            Ok(topic) if topic.partitions.iter().all(is_settled) => Ok(topic),
            other => Err(format!("the topic is {other:?}")),
        })
    }

    /// Describes a group as soon as it meets the condition.
    #[track_caller]
    pub(crate) fn wait_for_group(
        &mut self,
        name: &str,
        mut condition: impl FnMut(&v1::DescribeGroupResponse) -> bool,
    ) -> v1::DescribeGroupResponse {
        self.cluster.wait_for(|_| match self.runtime.block_on(self.client.describe_group(name)) {
            Ok(group) if condition(&group) => Ok(group),
            other => Err(format!("the group is {other:?}")),
        })
    }

    /// Waits until the group's queue has settled the records of partition 0 before this offset.
    pub(crate) fn wait_until_settled(&mut self, group: &str, offset: i64) {
        self.wait_for_queue(group, |queue| queue.oldest_offset == offset);
    }

    /// Waits until partition 0 of the group's queue meets the condition.
    pub(crate) fn wait_for_queue(&mut self, group: &str, condition: impl Fn(&v1::QueuePartition) -> bool) {
        self.cluster.wait_for(|_| {
            match self.runtime.block_on(self.client.describe_queue(self.topic, group)) {
                Ok(queue) if condition(&queue.partitions[0]) => Ok(()),
                other => Err(format!("the queue is {other:?}")),
            }
        });
    }

    pub(crate) fn append(&self, partition: i32, record: ProducerRecord) {
        self.append_all([ProducerRecord { partition: Some(partition), ..record }]);
    }

    pub(crate) fn append_all(&self, records: impl IntoIterator<Item = ProducerRecord>) {
        self.runtime.block_on(async {
            let producer = self.client.producer(self.topic, Default::default()).await.expect("it exists");
            let mut deliveries = Vec::new();
            for record in records {
                deliveries.push(producer.send(record).await);
            }
            for delivery in deliveries {
                delivery.await.expect("the record is stored");
            }
        });
    }

    /// The committed values of a topic, partition by partition, as soon as there are at least so many.
    pub(crate) fn committed_values(&mut self, topic: &str, count_min: usize) -> Vec<String> {
        let partition_count =
            self.runtime.block_on(self.client.describe_topic(topic)).expect("it exists").partition_count;
        self.cluster.wait_for(|_| {
            let all = (0..partition_count)
                .flat_map(|partition| self.runtime.block_on(records(&self.client, topic, partition)));
            let values =
                Vec::from_iter(all.map(|record| String::from_utf8_lossy(record.value()).into_owned()));
            if values.len() >= count_min { Ok(values) } else { Err(format!("there are {}", values.len())) }
        })
    }

    /// All records of a partition, as the step `read` prints them.
    pub(crate) fn stored(&self, partition: i32) -> Vec<String> {
        self.runtime.block_on(records(&self.client, self.topic, partition)).iter().map(show).collect()
    }
}
