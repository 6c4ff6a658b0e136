//! Handlers against a real broker: what the conformance suite cannot ask of every language.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

use std::{
    future::{pending, ready},
    sync::Arc,
    time::Duration,
};

use mq_client::{
    Client, ConsumerOptions, ErrorHandler, HandlerError, HandlerHook, Job, KeyedOptions, Options,
    ProducerRecord, ReceivedRecord, Recovery, RunError, SendHook, SignalCause, WorkOptions, v1,
};
use mq_testkit::{eventually, require, within};
use tokio::sync::{Notify, mpsc};

use crate::broker::{Connected, send, start};

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(600);

/// A broker whose topic has one record, which gets one attempt in the queue of "g".
async fn start_with_job() -> Connected {
    let running = start().await;
    running.create(1).await;
    let set = [("attempts.max".to_owned(), "1".to_owned())].into();
    let request =
        v1::ConfigureQueueRequest { topic: "t".into(), group: "g".into(), set, ..Default::default() };
    running.client.configure_queue(request).await.unwrap();
    send(&running.producer().await, None, "job").await.unwrap();
    running
}

async fn death_reasons(client: &Client) -> Vec<String> {
    let state = v1::RecordState::Dead.into();
    let request = v1::PeekRequest { topic: "t".into(), group: "g".into(), state, ..Default::default() };
    client.peek(request, usize::MAX).await.unwrap().into_iter().map(|dead| dead.death_reason).collect()
}

fn panicking<Input>(_: Input) -> std::future::Ready<Result<(), HandlerError>> {
    panic!("a planned panic")
}

#[tokio::test]
async fn a_panic_fails_its_job_and_is_an_error_for_the_hook() {
    let running = start_with_job().await;
    let (seen, mut results) = mpsc::channel(1);
    let hook = HandlerHook::new(move |_, handling| {
        let seen = seen.clone();
        Box::pin(async move {
            let result = handling.await;
            seen.try_send(result.is_err()).unwrap();
            result
        })
    });
    let options = Options { handler_hook: Some(hook), ..Options::default() };
    let client = Client::connect([running.client.endpoint()], options).await.unwrap();

    let stop = async { assert_eq!(results.recv().await, Some(true)) };
    within(client.work("g", ["t"], WorkOptions::default(), stop, panicking)).await.unwrap();
    assert_eq!(death_reasons(&client).await, ["the handler panicked: a planned panic"]);
}

#[tokio::test]
async fn a_panic_ends_a_consumer_with_the_position_of_its_record() {
    let running = start_with_job().await;
    let consumer = running.client.consumer("c", ["t"], ConsumerOptions::default()).await.unwrap();

    let error = within(consumer.run(pending::<()>(), panicking)).await.unwrap_err();
    assert!(matches!(error, RunError::Handler { partition: 0, offset: 0, .. }), "{error}");
    assert!(std::error::Error::source(&error).unwrap().to_string().contains("a planned panic"), "{error}");
}

#[tokio::test]
async fn a_permanent_failure_signals_the_handlers_and_ends_the_worker() {
    let running = start_with_job().await;
    let (causes, mut signalled) = mpsc::channel(1);
    let client = running.client.clone();
    let handler = move |job: Job| {
        let (client, causes) = (client.clone(), causes.clone());
        async move {
            client.delete_queue("t", "g").await?;
            Ok(causes.send(job.signal.raised().await).await?)
        }
    };

    let working = running.client.work("g", ["t"], WorkOptions::default(), pending::<()>(), handler);
    assert_eq!(within(working).await.unwrap_err().name(), "UNKNOWN_QUEUE");
    assert_eq!(signalled.try_recv(), Ok(SignalCause::Lost));
}

#[tokio::test]
async fn invalid_options_are_refused() {
    let running = start_with_job().await;
    let invalid = [
        WorkOptions { concurrency: 0, ..Default::default() },
        WorkOptions { concurrency: 3, prefetch: Some(2), ..Default::default() },
        WorkOptions { hold: Some(Duration::ZERO), ..Default::default() },
        WorkOptions { hold: Some(Duration::MAX), ..Default::default() },
    ];
    for options in invalid {
        let working = running.client.work("g", ["t"], options, pending::<()>(), |_| ready(Ok(())));
        assert_eq!(within(working).await.unwrap_err().name(), "INVALID_REQUEST");
    }

    let manual = ConsumerOptions { commit_interval: None, ..Default::default() };
    let consumer = running.client.consumer("c", ["t"], manual).await.unwrap();
    let error = within(consumer.run(pending::<()>(), |_| ready(Ok(())))).await.unwrap_err();
    assert!(error.to_string().contains("commit_interval"), "{error}");
}

#[tokio::test]
async fn a_queue_consumer_is_told_that_its_record_was_cancelled() {
    let running = start_with_job().await;
    let mut consumer = running.client.queue_consumer("g", ["t"], Default::default()).await.unwrap();
    let token = within(consumer.next()).await.unwrap().deliveries.remove(0).lock_token;
    let signal = consumer.signal(&token);
    assert_eq!(signal.cause(), None);

    let cancel = v1::CancelRequest {
        topic: "t".into(),
        group: "g".into(),
        partition: 0,
        offsets: vec![0],
        ..Default::default()
    };
    running.client.cancel_records(cancel).await.unwrap();
    assert_eq!(within(signal.raised()).await, SignalCause::Cancelled);
}

#[tokio::test]
async fn a_revocation_ends_the_delay_of_a_retry_and_leaves_the_record_to_the_next_member() {
    let running = start().await;
    running.create(2).await;
    // A member gives up its last partition first.
    send(&running.producer().await, Some(1), "poison").await.unwrap();

    let failed = Arc::new(Notify::new());
    let notify = Arc::clone(&failed);
    let error_handler = Some(ErrorHandler::new(move |_, _, _| {
        notify.notify_one();
        Recovery::Retry(LONG)
    }));
    let options = ConsumerOptions { error_handler, rebalance_timeout: LONG, ..Default::default() };
    let first = running.client.consumer("c", ["t"], options).await.unwrap();

    let second_has_record = async {
        failed.notified().await;
        let mut second = running.client.consumer("c", ["t"], ConsumerOptions::default()).await.unwrap();
        while second.next().await.unwrap().records.is_empty() {}
    };
    within(first.run(second_has_record, |_: ReceivedRecord| ready(Err("no use".into())))).await.unwrap();
}

#[tokio::test]
async fn the_send_hook_replaces_headers_and_learns_the_outcome_of_each_kind_of_send() {
    let running = start().await;
    running.create(1).await;
    let (seen, mut outcomes) = mpsc::channel(8);
    let hook = SendHook::new(move |send| {
        send.headers.extend([("h".to_owned(), "new".to_owned()), ("stale".to_owned(), String::new())]);
        let seen = seen.clone();
        send.on_outcome(move |outcome| seen.try_send(outcome.map_err(mq_client::ClientError::name)).unwrap());
    });
    let options = Options { send_hook: Some(hook), ..Options::default() };
    let client = Client::connect([running.client.endpoint()], options).await.unwrap();
    let producer = client.producer("t", Default::default()).await.unwrap();
    let header =
        |key: &str, value: &'static str| v1::Header { key: key.to_owned(), value: Some(value.into()) };
    let record =
        ProducerRecord { headers: vec![header("h", "old"), header("stale", "old")], ..Default::default() };

    producer.send(record.clone()).await.await.unwrap();
    client.produce_once("t", [record.clone()], KeyedOptions::default()).await.unwrap();
    client.produce_atomic([("t", record.clone())], KeyedOptions::default()).await.unwrap();
    let mut reader = running.reader().await;
    let mut stored = Vec::new();
    while stored.len() < 3 {
        stored.extend(within(reader.next()).await.unwrap().records);
    }
    for record in stored {
        assert_eq!(record.headers, [header("h", "new")]);
        assert_eq!(within(outcomes.recv()).await, Some(Ok(())));
    }

    client.produce_once("missing", [record], KeyedOptions::default()).await.unwrap_err();
    assert_eq!(within(outcomes.recv()).await, Some(Err("UNKNOWN_TOPIC")));
    drop(producer.send(ProducerRecord::value(vec![0; 2 << 20])).await);
    assert_eq!(within(outcomes.recv()).await, Some(Err("RECORD_TOO_LARGE")));
    assert_eq!(producer.close().await.unwrap_err().name(), "RECORD_TOO_LARGE", "the hook handles nothing");
}

#[tokio::test]
async fn a_failure_counts_as_unobserved_if_its_sender_gave_up_waiting() {
    let running = start_with_job().await;
    let producer = running.producer().await;

    drop(producer.send_encoded_batch(0, "not a batch".into()).await.into_future());
    assert_eq!(producer.flush().await.unwrap_err().name(), "CORRUPT_BATCH");
    producer.close().await.unwrap();
}

#[tokio::test]
async fn a_consumer_without_a_handler_answers_for_the_sends_of_its_own_task_only() {
    let running = start_with_job().await;
    let other_client = Client::connect([running.client.endpoint()], Options::default()).await.unwrap();
    let foreign = running.producer().await;
    let own = other_client.producer("t", Default::default()).await.unwrap();
    let options = ConsumerOptions { commit_interval: Some(Duration::ZERO), ..Default::default() };
    let mut consumer = running.client.consumer("c", ["t"], options).await.unwrap();

    within(consumer.next()).await.unwrap();
    tokio::spawn(async move { drop(foreign.send_encoded_batch(0, "not a batch".into()).await) })
        .await
        .unwrap();
    let is_committed = async || {
        let partitions = running.client.describe_group("c").await.unwrap().partitions;
        require(partitions.iter().any(|it| it.committed_offset == 1), "it is not committed")
    };
    tokio::select! {
        more = consumer.next() => panic!("{more:?}"),
        () = eventually(is_committed) => {}
    }

    send(&own, None, "job").await.unwrap();
    within(consumer.next()).await.unwrap();
    drop(own.send_encoded_batch(0, "not a batch".into()).await);
    assert_eq!(within(consumer.next()).await.unwrap_err().name(), "CORRUPT_BATCH");
}

#[tokio::test]
async fn only_a_task_that_has_sent_nothing_is_told_of_the_failures_of_others() {
    let running = start_with_job().await;
    let producer = Arc::new(running.producer().await);
    let helper = Arc::clone(&producer);
    let sending = async move { drop(helper.send_encoded_batch(0, "not a batch".into()).await) };
    tokio::spawn(sending).await.unwrap();

    send(&producer, None, "own").await.unwrap();
    producer.flush().await.unwrap();
    assert_eq!(producer.flush().await.unwrap_err().name(), "CORRUPT_BATCH");
    producer.flush().await.unwrap();
    Arc::into_inner(producer).unwrap().close().await.unwrap();
}
