//! The command `obey` of the Rust driver: each task does what the scenario writes to its connection.

use super::jobs::Jobs;
use super::{CONCURRENCY, connect_with, producer, traces};
use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use mq_client::{
    Client, ClientError, ConsumerOptions, ErrorHandler, HandlerError, Job, KeyedOptions, Options, Producer,
    ProducerRecord, ReceivedRecord, Recovery, RunError, SignalCause, TestBroker, WorkOptions, postpone, v1,
};
use opentelemetry::context::FutureExt as _;
use std::collections::BTreeMap;
use std::io::{BufRead, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, watch};

tokio::task_local! {
    static AMBIENT: ();
}

/// What all tasks share.
struct Program {
    address: String,
    /// The second client is for the sends of the kind `other`.
    clients: [Client; 2],
    /// By the client's index and the topic.
    producers: Mutex<BTreeMap<(usize, String), Arc<Producer>>>,
    stop: watch::Sender<bool>,
    jobs: Jobs,
}

pub(super) async fn run(address: &str) -> Result<(), ClientError> {
    let mut options = Options::from_env()?;
    if std::env::var_os("TRACE").is_some() {
        traces::set_up(&mut options);
    }
    let clients = [connect_with(options.clone()).await?, connect_with(options).await?];
    let stop = watch::Sender::new(false);
    let jobs = Jobs::new(clients[0].clone());
    let program =
        Arc::new(Program { address: address.to_owned(), clients, producers: Mutex::default(), stop, jobs });

    let _ = program.obey("main".to_owned(), None).await;
    std::process::exit(0)
}

fn text(record: &v1::Record) -> String {
    String::from_utf8_lossy(record.value()).into_owned()
}

pub(super) fn milliseconds(word: &str) -> Duration {
    Duration::from_millis(word.parse().expect("it is a number"))
}

impl Program {
    fn obey(
        self: Arc<Self>,
        greeting: String,
        job: Option<Job>,
    ) -> BoxFuture<'static, Result<(), HandlerError>> {
        async move {
            let (reading, mut writing) = TcpStream::connect(&self.address).await?.into_split();
            writing.write_all(format!("{greeting}\n").as_bytes()).await?;

            let mut lines = BufReader::new(reading).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                match line.split_once(' ') {
                    Some(("fail", text)) => return Err(text.into()),
                    Some(("postpone", delay)) => return Err(postpone(milliseconds(delay))),
                    Some(("return", rest)) => {
                        let (text, count) = rest.split_once(' ').expect("the step has two arguments");
                        job.expect("this is the handler of a job").set_result(text.repeat(count.parse()?));
                        return Ok(());
                    }
                    _ => {}
                }
                let words = Vec::from_iter(line.split(' '));
                let reply = self.step(&words, job.as_ref()).await;
                let reply = reply.unwrap_or_else(|error| format!("failed {}", error.name()));
                writing.write_all(format!("{reply}\n").as_bytes()).await?;
            }
            Ok(())
        }
        .boxed()
    }

    async fn step(self: &Arc<Self>, words: &[&str], job: Option<&Job>) -> Result<String, ClientError> {
        let job = || job.expect("this step is for the handler of a job");
        match *words {
            ["caller"] => {
                let caller = Arc::clone(self).obey("caller".to_owned(), None);
                tokio::spawn(AMBIENT.scope((), caller.with_context(traces::new_root())));
            }
            ["ambient"] => return Ok(AMBIENT.try_with(|()| "set").unwrap_or("unset").to_owned()),
            ["send", topic, value, how] => self.send(topic, value, how).await?,
            ["once", topic, key, value, delay] => {
                return self.once(topic, key, value, milliseconds(delay)).await;
            }
            ["flush"] => self.flush().await?,
            ["close"] => self.close().await?,
            ["bytes", topic] => return self.send_bytes(topic).await,
            ["trace"] => return Ok(traces::current_id()),
            ["broker"] => {
                let broker = TestBroker::start(&[]).await.expect("the broker starts");
                return Ok(Box::leak(Box::new(broker)).address().to_owned());
            }
            ["work", topic, concurrency, hold, stop_timeout] => {
                let unless_zero = |word| Some(milliseconds(word)).filter(|time| !time.is_zero());
                let options = WorkOptions {
                    concurrency: concurrency.parse().expect("it is a number"),
                    hold: unless_zero(hold),
                    stop_timeout: unless_zero(stop_timeout),
                    ..Default::default()
                };
                start(topic, Arc::clone(self).work(topic.to_owned(), options));
            }
            ["consume", topic, ref ask @ ..] => {
                start(topic, Arc::clone(self).consume(topic.to_owned(), !ask.is_empty()));
            }
            ["process", topic, output] => {
                start(topic, Arc::clone(self).process(topic.to_owned(), output.to_owned()));
            }
            ["stop"] => _ = self.stop.send_replace(true),
            ["signal"] => return Ok(cause_name(job().signal.raised().await).to_owned()),
            ["extend", duration] => job().extend(milliseconds(duration)).await?,
            ["echo", topic] => start(topic, Arc::clone(self).echo(topic.to_owned())),
            ["id"] => return Ok(job().id().unwrap_or("-").to_owned()),
            ["progress", text] => job().progress(text),
            _ => return Ok(self.jobs.reply(words).await),
        }
        Ok("ok".to_owned())
    }

    async fn producer(&self, client_index: usize, topic: &str) -> Result<Arc<Producer>, ClientError> {
        let mut producers = self.producers.lock().await;
        let key = (client_index, topic.to_owned());
        if !producers.contains_key(&key) {
            producers.insert(key.clone(), Arc::new(producer(&self.clients[client_index], topic).await?));
        }
        Ok(Arc::clone(&producers[&key]))
    }

    async fn send(&self, topic: &str, value: &str, how: &str) -> Result<(), ClientError> {
        let record = ProducerRecord::value(value.to_owned());
        let keyed = KeyedOptions::default();
        match how {
            "once" => {
                _ = self.clients[0].produce_once(topic, [record], keyed.with_idempotency_key(value)).await?;
            }
            "atomic" => _ = self.clients[0].produce_atomic([(topic, record)], keyed).await?,
            _ => {
                let delivery = self.producer(usize::from(how == "other"), topic).await?.send(record).await;
                match how {
                    "wait" => _ = delivery.await?,
                    "callback" => {
                        _ = tokio::spawn(delivery.into_future()).await.expect("it does not panic")?;
                    }
                    _ => drop(delivery),
                }
            }
        }
        Ok(())
    }

    async fn once(
        &self,
        topic: &str,
        key: &str,
        value: &str,
        delay: Duration,
    ) -> Result<String, ClientError> {
        let mut record = ProducerRecord::value(value.to_owned());
        if !delay.is_zero() {
            record = record.with_delay(delay);
        }
        let options = KeyedOptions::default().with_idempotency_key(key);
        let stored = self.clients[0].produce_once(topic, [record], options).await?;
        Ok(format!("{} {} {}", stored.partitions[0], stored.offsets[0], stored.is_repeat))
    }

    async fn send_bytes(&self, topic: &str) -> Result<String, ClientError> {
        static LARGER: [u8; 6] = [0, 1, 2, 3, 4, 5];
        let records = [
            ProducerRecord::value(&LARGER[1..5]),
            ProducerRecord::value(LARGER[1..5].to_vec()),
            ProducerRecord::value(Box::<[u8]>::from(&LARGER[1..5])),
            ProducerRecord::value(Bytes::from(LARGER.to_vec()).slice(1..5)),
            ProducerRecord::value(BytesMut::from(&LARGER[..5]).split_off(1)),
        ];
        let stored_count = records.len();

        let producer = self.producer(0, topic).await?;
        for record in records {
            producer.send(record).await.await?;
        }
        Ok(stored_count.to_string())
    }

    async fn flush(&self) -> Result<(), ClientError> {
        let producers = Vec::from_iter(self.producers.lock().await.values().cloned());
        let mut flushed = Ok(());
        for producer in producers {
            flushed = flushed.and(producer.flush().await);
        }
        flushed
    }

    async fn close(&self) -> Result<(), ClientError> {
        let producers = std::mem::take(&mut *self.producers.lock().await);
        let mut closed = Ok(());
        for producer in producers.into_values() {
            closed = closed.and(Arc::into_inner(producer).expect("no task is sending").close().await);
        }
        closed
    }

    async fn stopped(&self) {
        self.stop.subscribe().wait_for(|is_stopped| *is_stopped).await.expect("the program has the sender");
    }

    async fn work(self: Arc<Self>, topic: String, options: WorkOptions) -> Result<(), RunError> {
        let program = Arc::clone(&self);
        let handler = move |job: Job| {
            let Job { topic, attempt, fencing_token: token, .. } = &job;
            let greeting =
                format!("job {topic} {} {attempt} {} {}", text(&job.record), token.epoch, token.number);
            Arc::clone(&program).obey(greeting, Some(job))
        };
        Ok(self.clients[0].work(&topic, [&topic], options, self.stopped(), handler).await?)
    }

    async fn echo(self: Arc<Self>, topic: String) -> Result<(), RunError> {
        let options = WorkOptions { concurrency: CONCURRENCY, ..Default::default() };
        let handler = |job: Job| {
            job.set_result(text(&job.record));
            std::future::ready(Ok(()))
        };
        Ok(self.clients[0].work(&topic, [&topic], options, self.stopped(), handler).await?)
    }

    async fn consume(self: Arc<Self>, topic: String, asks: bool) -> Result<(), RunError> {
        let address = self.address.clone();
        let error_handler = ErrorHandler::new(move |received, error, failure_count| {
            let greeting =
                format!("failure {} {} {failure_count} {error}", received.topic, text(&received.record));
            tokio::task::block_in_place(|| ask_for_recovery(&address, &greeting))
        });
        let options = ConsumerOptions { error_handler: asks.then_some(error_handler), ..Default::default() };

        let handler = |received: ReceivedRecord| {
            Arc::clone(&self).obey(format!("record {} {}", received.topic, text(&received.record)), None)
        };
        self.clients[0].consumer(&topic, [&topic], options).await?.run(self.stopped(), handler).await
    }

    async fn process(self: Arc<Self>, topic: String, output: String) -> Result<(), RunError> {
        let handler = |records: Vec<ReceivedRecord>| {
            let sizes =
                records.iter().map(|received| text(&received.record).parse().expect("it is a number"));
            std::future::ready(Ok(sizes
                .map(|size| (output.clone(), ProducerRecord::value(vec![0; size])))
                .collect()))
        };
        self.clients[0].processor(&topic, [&topic]).run(self.stopped(), handler).await
    }
}

/// Runs a worker, consumer or processor in the background, and prints how it ends.
fn start(topic: &str, running: impl Future<Output = Result<(), RunError>> + Send + 'static) {
    let topic = topic.to_owned();
    tokio::spawn(running.map(move |ended| match ended {
        Ok(()) => println!("ended {topic}"),
        Err(RunError::Client(error)) => println!("ended {topic} {}", error.name()),
        Err(error @ RunError::Handler { partition, offset, .. }) => {
            println!("ended {topic} {partition} {offset} {error}");
        }
        Err(error) => panic!("{error}"),
    }));
}

fn cause_name(cause: SignalCause) -> &'static str {
    match cause {
        SignalCause::Lost => "lost",
        SignalCause::TimedOut => "timed-out",
        SignalCause::Cancelled => "cancelled",
        SignalCause::Stopping => "stopping",
        _ => panic!("{cause}"),
    }
}

fn ask_for_recovery(address: &str, greeting: &str) -> Recovery {
    let mut connection = std::net::TcpStream::connect(address).expect("the scenario listens");
    connection.write_all(format!("{greeting}\n").as_bytes()).expect("the scenario reads");
    let line = std::io::BufReader::new(connection).lines().map_while(Result::ok).next().unwrap_or_default();

    match line.split_once(' ') {
        Some(("retry", delay)) => Recovery::Retry(milliseconds(delay)),
        Some(("dead", topic)) => Recovery::DeadLetter(topic.to_owned()),
        _ if line == "skip" => Recovery::Skip,
        _ => Recovery::Stop,
    }
}
