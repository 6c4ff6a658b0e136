//! Three brokers, and the test's own client, with which it prepares each step and checks what the step has left.

use crate::language::Language;
use crate::program::Program;
use mq_client::{Client, ProducerRecord, v1};
use mq_tests::cluster::{Cluster, Port};
use mq_tests::process::scratch;
use mq_tests::stored::{records, show};
use mq_types::batch::next_batch;
use std::process::Command;
use tokio::runtime::Runtime;

pub(crate) struct Scene {
    pub(crate) language: &'static Language,
    /// The topic of the present step.
    pub(crate) topic: &'static str,
    pub(crate) cluster: Cluster,
    pub(crate) endpoints: Vec<String>,
    client: Client,
    runtime: Runtime,
    _dir: tempfile::TempDir,
}

impl Scene {
    pub(crate) fn start(language: &'static Language) -> Scene {
        let dir = scratch();
        let mut cluster = Cluster::new(dir.path());
        cluster.start_all();
        let endpoints = cluster.endpoints(Port::Grpc);
        let runtime = Runtime::new().expect("a runtime starts");
        let client =
            runtime.block_on(Client::connect(&endpoints, Default::default())).expect("they are ready");
        Scene { language, topic: "", cluster, endpoints, client, runtime, _dir: dir }
    }

    /// The language's driver, with the brokers' addresses and without arguments.
    pub(crate) fn driver(&self) -> Command {
        let mut command = self.language.driver();
        command.env("MQ_BROKERS", self.endpoints.join(","));
        command
    }

    /// A command of the language's driver for the topic; see `drivers/README.md`.
    pub(crate) fn command(&self, name: &str, words: &[&str]) -> Command {
        let mut command = self.driver();
        command.args([name, self.topic]).args(words);
        command
    }

    pub(crate) fn spawn(&self, name: &str, words: &[&str]) -> Program {
        Program::start(self.command(name, words))
    }

    pub(crate) fn on_topic<T>(&mut self, topic: &'static str, action: impl FnOnce(&mut Scene) -> T) -> T {
        let own = std::mem::replace(&mut self.topic, topic);
        let result = action(self);
        self.topic = own;
        result
    }

    /// Creates the topic. Returns the leader of partition 0, when all partitions have their preferred leaders.
    pub(crate) fn create_topic(&mut self, partition_count: i32) -> usize {
        self.create_topic_with(partition_count, 0, &[("max.message.bytes", "16000000")])
    }

    pub(crate) fn create_topic_with(
        &mut self,
        partition_count: i32,
        replication_factor: i32,
        configs: &[(&str, &str)],
    ) -> usize {
        let request = v1::CreateTopicRequest {
            topic: self.topic.into(),
            partition_count,
            replication_factor,
            configs: configs.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
            validate_only: false,
        };
        self.runtime.block_on(self.client.create_topic(request)).expect("the topic is new");
        usize::try_from(self.wait_for_topic().partitions[0].leader_id - 1).expect("ids begin at 1")
    }

    /// Creates a compacted topic, which refuses records without a key with `INVALID_REQUEST`.
    pub(crate) fn create_refusing_topic(&mut self, topic: &'static str) {
        self.on_topic(topic, |scene| scene.create_topic_with(1, 0, &[("cleanup.policy", "compact")]));
    }

    /// Makes this the topic of the step, and creates it anew.
    pub(crate) fn replace_topic(&mut self, topic: &'static str, partition_count: i32) {
        self.topic = topic;
        let request = v1::DeleteTopicRequest { topic: topic.into(), purge: true, ..Default::default() };
        drop(self.runtime.block_on(self.client.delete_topic(request))); // no step before may have created it
        self.create_topic(partition_count);
    }

    pub(crate) fn configure_queue(&self, configs: &[(&str, &str)]) {
        let request = v1::ConfigureQueueRequest {
            topic: self.topic.into(),
            group: self.topic.into(),
            set: configs.iter().map(|&(key, value)| (key.into(), value.into())).collect(),
            ..Default::default()
        };
        self.runtime.block_on(self.client.configure_queue(request)).expect("the configs are valid");
    }

    pub(crate) fn describe_queue(&self) -> v1::DescribeQueueResponse {
        self.runtime.block_on(self.client.describe_queue(self.topic, self.topic)).expect("it exists")
    }

    /// The definition of a schedule, as soon as the test's own broker knows it.
    pub(crate) fn schedule(&self, name: &str) -> v1::Schedule {
        let request = v1::ListSchedulesRequest { name: name.into(), ..Default::default() };
        mq_wait::wait_for(|| {
            let listed = self.runtime.block_on(self.client.list_schedules(request.clone()));
            let found = listed.map_err(|error| error.to_string())?.pop().and_then(|info| info.schedule);
            found.ok_or_else(|| format!("there is no schedule {name}"))
        })
    }

    /// The records of partition 0 that the queue has not settled, with its dead letters.
    pub(crate) fn unsettled(&self) -> Vec<v1::QueuedRecord> {
        let request =
            v1::PeekRequest { topic: self.topic.into(), group: self.topic.into(), ..Default::default() };
        self.runtime.block_on(self.client.peek(request, 1_000)).expect("the queue exists")
    }

    /// Takes all running jobs of the queue from their workers, as an operator would.
    pub(crate) fn release_locks(&self) {
        let request = v1::ReleaseLocksRequest {
            topic: self.topic.into(),
            group: self.topic.into(),
            ..Default::default()
        };
        self.runtime.block_on(self.client.release_locks(request)).expect("the queue exists");
    }

    pub(crate) fn purge_queue(&self) {
        let request =
            v1::PurgeRequest { topic: self.topic.into(), group: self.topic.into(), ..Default::default() };
        self.runtime.block_on(self.client.purge_queue(request)).expect("the queue exists");
    }

    pub(crate) fn delete_queue(&self) {
        self.runtime
            .block_on(self.client.delete_queue(self.topic, self.topic))
            .expect("the queue is not in use");
    }

    /// Cancels a job of partition 0.
    pub(crate) fn cancel(&self, offset: i64) {
        let request = v1::CancelRequest {
            topic: self.topic.into(),
            group: self.topic.into(),
            partition: 0,
            offsets: vec![offset],
            ..Default::default()
        };
        self.runtime.block_on(self.client.cancel_records(request)).expect("the queue exists");
    }

    /// Deletes the records of partition 0 before this offset.
    pub(crate) fn trim(&self, offset: i64) {
        let spec = Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(offset)) });
        let partitions = vec![v1::PartitionOffsetSpec { topic_partition: Some(self.partition(0)), spec }];
        let deleted = self.runtime.block_on(
            self.client.delete_records(v1::DeleteRecordsRequest { partitions, validate_only: false }),
        );
        assert_eq!(deleted.expect("the topic exists")[0].log_start_offset, offset);
    }

    fn partition(&self, partition: i32) -> v1::TopicPartition {
        v1::TopicPartition { topic: self.topic.into(), partition, ..Default::default() }
    }

    /// Spares a step the session timeout of the members that the step before has killed.
    pub(crate) fn remove_members(&mut self, group: &str) {
        let described = self.runtime.block_on(self.client.describe_group(group));
        for member in described.unwrap_or_default().members {
            let request = v1::RemoveMemberRequest {
                group: group.into(),
                member_id: member.member_id,
                validate_only: false,
            };
            drop(self.runtime.block_on(self.client.remove_member(request))); // it may have left meanwhile
        }
    }

    /// Describes the topic when no change of leaders is due, and all replicas are in sync.
    pub(crate) fn wait_for_topic(&mut self) -> v1::Topic {
        self.wait_for_partitions(|partition| partition.leader_id == partition.replicas[0].broker_id)
    }

    /// Waits until each partition of the topic can lose a broker.
    pub(crate) fn wait_until_in_sync(&mut self) {
        self.wait_for_partitions(|_| true);
    }

    fn wait_for_partitions(&mut self, condition: impl Fn(&v1::Partition) -> bool) -> v1::Topic {
        self.cluster.wait_for(|_| {
            let topic =
                self.runtime.block_on(self.client.describe_topic(self.topic)).map_err(|it| it.to_string())?;
            let is_ready = |partition: &v1::Partition| {
                let in_sync = partition.replicas.iter().filter(|replica| replica.voter && replica.in_sync);
                in_sync.count() as i32 == topic.replication_factor && condition(partition)
            };
            if topic.partitions.iter().all(is_ready) {
                Ok(topic)
            } else {
                Err(format!("the topic is {topic:?}"))
            }
        })
    }

    /// Waits until the offsets of the topic's group add up to this.
    #[track_caller]
    pub(crate) fn wait_until_committed(&mut self, sum: i64) -> v1::DescribeGroupResponse {
        self.wait_for_group(|group| {
            group.partitions.iter().map(|it| it.committed_offset.max(0)).sum::<i64>() == sum
        })
    }

    #[track_caller]
    pub(crate) fn wait_for_group(
        &mut self,
        condition: impl FnMut(&v1::DescribeGroupResponse) -> bool,
    ) -> v1::DescribeGroupResponse {
        self.wait_for_named_group(self.topic, condition)
    }

    /// Describes a group as soon as it meets the condition.
    #[track_caller]
    pub(crate) fn wait_for_named_group(
        &mut self,
        name: &str,
        mut condition: impl FnMut(&v1::DescribeGroupResponse) -> bool,
    ) -> v1::DescribeGroupResponse {
        self.cluster.wait_for(|_| match self.runtime.block_on(self.client.describe_group(name)) {
            Ok(group) if condition(&group) => Ok(group),
            other => Err(format!("the group is {other:?}")),
        })
    }

    /// Waits until the queue has settled the records of partition 0 before this offset.
    pub(crate) fn wait_until_settled(&mut self, offset: i64) {
        self.wait_for_queue(|queue| queue.oldest_offset == offset);
    }

    pub(crate) fn wait_for_queue(&mut self, condition: impl Fn(&v1::QueuePartition) -> bool) {
        self.wait_for_named_queue(self.topic, condition);
    }

    /// Waits until partition 0 of the group's queue meets the condition.
    pub(crate) fn wait_for_named_queue(
        &mut self,
        group: &str,
        condition: impl Fn(&v1::QueuePartition) -> bool,
    ) {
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

    /// Appends to partition 0.
    pub(crate) fn append_values(&self, values: impl IntoIterator<Item = &'static str>) {
        self.append_all(
            values
                .into_iter()
                .map(|value| ProducerRecord { partition: Some(0), ..ProducerRecord::value(value) }),
        );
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

    pub(crate) fn records(&self, partition: i32) -> Vec<v1::Record> {
        self.runtime.block_on(records(&self.client, self.topic, partition))
    }

    /// All records of a partition, as the stubs' step `read` prints them.
    pub(crate) fn stored(&self, partition: i32) -> Vec<String> {
        self.records(partition).iter().map(show).collect()
    }

    /// The values of a partition that are numbers.
    pub(crate) fn numbers(&self, partition: i32) -> Vec<usize> {
        self.records(partition)
            .iter()
            .filter_map(|record| str::from_utf8(record.value()).ok()?.parse().ok())
            .collect()
    }

    /// How many batches the first megabyte of a partition has.
    pub(crate) fn batch_count(&self, partition: i32) -> usize {
        let start = Some(v1::OffsetSpec { spec: Some(v1::offset_spec::Spec::Offset(0)) });
        let partitions = vec![v1::FetchPartition {
            topic_partition: Some(self.partition(partition)),
            start,
            ..Default::default()
        }];
        let request =
            v1::FetchRequest { partitions, format: v1::BatchFormat::KafkaV2.into(), ..Default::default() };
        let mut fetched =
            self.runtime.block_on(self.client.fetch(request)).expect("the topic exists").partitions.remove(0);
        std::iter::from_fn(|| next_batch(&mut fetched.kafka_batches).expect("batches are whole")).count()
    }
}
