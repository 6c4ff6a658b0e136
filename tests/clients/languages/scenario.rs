//! The steps of the scenario in Rust, with tonic's stubs alone. `steps.rs` says what each must do and print.

use bytes::Bytes;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::consume_response::Event;
use mq_proto::v1::consumer_service_client::ConsumerServiceClient;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_proto::v1::offset_spec::Spec;
use mq_proto::v1::producer_service_client::ProducerServiceClient;
use mq_proto::v1::*;
use mq_tests::stored::{hex, show};
use std::time::{Duration, UNIX_EPOCH};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Code, transport::Channel};

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[tokio::main]
pub(crate) async fn run(brokers: &str, topic: &str, step: &[&str]) -> Outcome {
    let mut scenario = Scenario { channels: Vec::new(), topic };
    for broker in brokers.split(',') {
        scenario.channels.push(Channel::from_shared(format!("http://{broker}"))?.connect_lazy());
    }
    match *step {
        ["create"] => scenario.create().await,
        ["produce"] => scenario.produce().await,
        ["stream"] => scenario.stream().await,
        ["read", "offset", offset] => scenario.read(Spec::Offset(offset.parse()?)).await,
        ["read", "time", ms] => {
            scenario.read(Spec::Time((UNIX_EPOCH + Duration::from_millis(ms.parse()?)).into())).await
        }
        ["member", member_id, timeout_ms] => scenario.member(member_id, timeout_ms.parse()?).await,
        ["commit"] => scenario.commit().await,
        ["errors"] => scenario.errors().await,
        ["retry"] => scenario.retry().await,
        _ => Err(format!("there is no step {step:?}").into()),
    }
}

struct Scenario<'a> {
    channels: Vec<Channel>,
    topic: &'a str,
}

impl Scenario<'_> {
    fn channel(&self) -> Channel {
        self.channels[0].clone()
    }

    fn producer(&self) -> ProducerServiceClient<Channel> {
        ProducerServiceClient::new(self.channel())
    }

    fn first_partition(&self) -> Option<TopicPartition> {
        Some(TopicPartition { topic: self.topic.into(), ..Default::default() })
    }

    fn numbered(&self, number: i32) -> ProduceRequest {
        let records = vec![Record { value: Some(number.to_string().into()), ..Default::default() }];
        ProduceRequest { topic: self.topic.into(), partition: Some(0), records, ..Default::default() }
    }

    async fn create(&self) -> Outcome {
        let configs = [("retention.ms".into(), "3600000".into())].into();
        let request = CreateTopicRequest {
            topic: self.topic.into(),
            partition_count: 3,
            configs,
            ..Default::default()
        };
        let response = AdminServiceClient::new(self.channel()).create_topic(request).await?.into_inner();
        println!("{}", hex(&response.topic.ok_or("no topic")?.topic_id));
        Ok(())
    }

    async fn produce(&self) -> Outcome {
        let headers = [Some("1".into()), None].map(|value| Header { key: "h".into(), value }).into();
        let records = vec![
            Record { key: Some("a".into()), value: Some(vec![0, 255].into()), headers, ..Default::default() },
            Record { key: Some("b".into()), value: Some(Bytes::new()), ..Default::default() },
            Record { key: Some("a".into()), ..Default::default() },
        ];
        let request = ProduceRequest { topic: self.topic.into(), records, ..Default::default() };
        for result in self.producer().produce(request).await?.into_inner().partitions {
            let partition = result.topic_partition.ok_or("no partition")?.partition;
            println!("{partition} {} {}", result.base_offset, result.record_count);
        }
        Ok(())
    }

    async fn stream(&self) -> Outcome {
        let request =
            |n| ProduceStreamRequest { correlation_id: 1000 + i64::from(n), request: Some(self.numbered(n)) };
        let requests: Vec<_> = (0..100).map(request).collect();
        let mut stream = self.producer().produce_stream(tokio_stream::iter(requests)).await?.into_inner();
        while let Some(ProduceStreamResponse { correlation_id, error, response, .. }) =
            stream.message().await?
        {
            assert_eq!(error, None);
            println!("{correlation_id} {}", response.ok_or("no response")?.partitions[0].base_offset);
        }
        Ok(())
    }

    async fn read(&self, start: Spec) -> Outcome {
        let [start, stop] =
            [start, Spec::Anchor(Anchor::Latest.into())].map(|spec| Some(OffsetSpec { spec: Some(spec) }));
        let request = ReadRequest { topic: self.topic.into(), start, stop, ..Default::default() };
        let mut stream = ConsumerServiceClient::new(self.channel()).read(request).await?.into_inner();
        while let Some(response) = stream.message().await? {
            response.records.iter().for_each(|record| println!("{}", show(record)));
        }
        Ok(())
    }

    async fn member(&self, member_id: &str, session_timeout_ms: i32) -> Outcome {
        let (group, topics, member_id) = (self.topic.into(), vec![self.topic.into()], member_id.into());
        let subscribe = Subscribe { group, topics, member_id, session_timeout_ms, ..Default::default() };
        let (actions, receiver) = tokio::sync::mpsc::channel(1);
        actions.send(Some(Action::Subscribe(subscribe))).await?;
        let requests =
            ReceiverStream::new(receiver).take_while(Option::is_some).map(|action| ConsumeRequest { action });
        let mut stream = GroupServiceClient::new(self.channel()).consume(requests).await?.into_inner();
        while let Some(ConsumeResponse { event }) = stream.message().await? {
            if let Some(Event::Committed(committed)) = &event {
                assert_eq!(committed.error, None);
                println!("committed {}", committed.correlation_id);
            }
            let Some(Event::Fetched(fetched)) = event else { continue };
            assert_eq!(fetched.error, None);
            let partition = fetched.topic_partition.ok_or("no partition")?;
            for record in fetched.records {
                let value = str::from_utf8(record.value())?;
                println!("{} {} {value}", partition.partition, record.offset);
                if value != "hold" {
                    let (topic_partition, next_offset) = (Some(partition.clone()), record.offset + 1);
                    let offsets =
                        vec![CommittedOffset { topic_partition, next_offset, ..Default::default() }];
                    let commit = CommitOffsets { correlation_id: next_offset, offsets };
                    actions.send(Some(Action::Commit(commit))).await?;
                }
                if value == "leave" {
                    actions.send(None).await?;
                }
            }
        }
        Ok(())
    }

    async fn commit(&self) -> Outcome {
        let mut groups = GroupServiceClient::new(self.channel());
        let (topic_partition, metadata) = (self.first_partition(), "note".into());
        let offsets =
            vec![CommittedOffset { topic_partition, next_offset: 2, metadata, ..Default::default() }];
        let request = CommitOffsetsRequest { group: self.topic.into(), offsets, ..Default::default() };
        groups.commit_offsets(request).await?;
        let request = FetchOffsetsRequest { group: self.topic.into(), ..Default::default() };
        for offset in groups.fetch_offsets(request).await?.into_inner().offsets {
            let partition = offset.topic_partition.ok_or("no partition")?.partition;
            println!("{partition} {} {}", offset.next_offset, offset.metadata);
        }
        Ok(())
    }

    async fn errors(&self) -> Outcome {
        let mut consumer = ConsumerServiceClient::new(self.channel());
        let create = CreateTopicRequest { topic: self.topic.into(), ..Default::default() };
        let produce = ProduceRequest { expected_next_offset: Some(7), ..self.numbered(0) };
        let errors = [
            AdminServiceClient::new(self.channel()).create_topic(create).await.err(),
            self.producer().produce(produce).await.err(),
            consumer.read(ReadRequest { topic: "missing".into(), ..Default::default() }).await.err(),
        ];
        for status in errors.iter().flatten() {
            let trailers = status.metadata().clone().into_headers();
            let (reason, retriable) = (trailers["mq-reason"].to_str()?, trailers["mq-retriable"].to_str()?);
            println!("{} {reason} {retriable}", i32::from(status.code()));
        }
        let start = Some(OffsetSpec { spec: Some(Spec::Offset(7)) });
        let partitions =
            vec![FetchPartition { topic_partition: self.first_partition(), start, ..Default::default() }];
        let response = consumer.fetch(FetchRequest { partitions, ..Default::default() }).await?.into_inner();
        let error = response.partitions[0].error.as_ref().ok_or("no error")?;
        println!("{} {}", error.reason().as_str_name(), error.metadata["high_watermark"]);
        Ok(())
    }

    async fn retry(&mut self) -> Outcome {
        let InitProducerResponse { producer_id, producer_epoch } =
            self.producer().init_producer(InitProducerRequest::default()).await?.into_inner();
        for line in std::io::stdin().lines() {
            let number = line?.parse()?;
            let producer = Some(ProducerIdentity { producer_id, producer_epoch, base_sequence: number });
            let response = loop {
                match self.producer().produce(ProduceRequest { producer, ..self.numbered(number) }).await {
                    // tonic says CANCELLED if the connection breaks while the request waits to be sent.
                    Err(status)
                        if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled) =>
                    {
                        self.channels.rotate_left(1);
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                    response => break response?.into_inner(),
                }
            };
            println!("{} {}", response.partitions[0].base_offset, response.partitions[0].duplicate);
        }
        Ok(())
    }
}
