//! The steps of the Rust driver that enqueue jobs and use their handles.

use super::obey::milliseconds;
use super::schedules::epoch_ms;
use bytes::Bytes;
use futures::future::join_all;
use mq_client::{Client, EnqueueOptions, JobError, JobHandle, ProducerRecord, v1};
use std::sync::Mutex;
use std::time::Duration;

const CALLS_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Jobs {
    client: Client,
    /// The handle that `^` stands for.
    latest: Mutex<Option<JobHandle>>,
}

impl Jobs {
    pub(super) fn new(client: Client) -> Jobs {
        Jobs { client, latest: Mutex::default() }
    }

    pub(super) async fn reply(&self, words: &[&str]) -> String {
        match self.perform(words).await {
            Ok(reply) => reply,
            Err(JobError::Failed(status)) => format!("failed JOB_FAILED {}", show_status(&status)),
            Err(JobError::TimedOut { .. }) => "failed TIMEOUT".to_owned(),
            Err(JobError::Client(error)) => format!("failed {}", error.name()),
            Err(error) => panic!("{error}"),
        }
    }

    async fn perform(&self, words: &[&str]) -> Result<String, JobError> {
        Ok(match *words {
            ["enqueue", topic, id, value, delay, ref replace @ ..] => {
                let mut record = ProducerRecord::value(value.to_owned());
                if delay != "0" {
                    record = record.with_delay(milliseconds(delay));
                }
                let mut options = EnqueueOptions::default().with_replace(!replace.is_empty());
                if id != "-" {
                    options = options.with_id(id);
                }

                let job = self.client.enqueue(topic, record, options).await?;
                let (partition, offset) = job.partition().zip(job.offset()).expect("the job is stored");
                *self.latest.lock().expect("no step has panicked") = Some(job.clone());
                format!("{partition} {offset} {}", job.existed())
            }
            ["status", topic, job, ref group @ ..] => {
                show_status(&self.handle(topic, job).with_group(group.concat()).status().await?)
            }
            ["wait", topic, job, timeout] => {
                show_status(&self.handle(topic, job).wait(milliseconds(timeout)).await?)
            }
            ["result", topic, job, timeout] => {
                show_result(self.handle(topic, job).result(milliseconds(timeout)).await?.as_deref())
            }
            ["call", topic, value, timeout] => {
                show_result(self.call(topic, value.to_owned(), milliseconds(timeout)).await?.as_deref())
            }
            ["calls", topic, count] => {
                let calls = (0..count.parse().expect("it is a number")).map(async |number: u32| {
                    let result = self.call(topic, number.to_string(), CALLS_TIMEOUT).await;
                    result.is_ok_and(|result| result.is_some_and(|result| result == number.to_string()))
                });
                join_all(calls).await.into_iter().filter(|is_own| *is_own).count().to_string()
            }
            ["cancel", topic, job] => self.handle(topic, job).cancel().await?.to_string(),
            ["reschedule", topic, job, delay] => {
                self.handle(topic, job).reschedule(milliseconds(delay)).await?;
                "ok".to_owned()
            }
            _ => panic!("there is no step {words:?}"),
        })
    }

    fn handle(&self, topic: &str, job: &str) -> JobHandle {
        if job == "^" {
            return self.latest.lock().expect("no step has panicked").clone().expect("a job was enqueued");
        }
        self.client.job(topic, job)
    }

    async fn call(&self, topic: &str, value: String, timeout: Duration) -> Result<Option<Bytes>, JobError> {
        self.client.call(topic, ProducerRecord::value(value), EnqueueOptions::default(), timeout).await
    }
}

fn show_status(status: &v1::JobStatus) -> String {
    let v1::JobStatus { offset, attempt, worker, progress, error, .. } = status;
    let state = status.state().as_str_name().trim_start_matches("JOB_STATE_");
    let due_ms = epoch_ms(status.due_at);
    let result = show_result(status.result.as_deref());
    format!("{state}|{offset}|{attempt}|{worker}|{progress}|{due_ms}|{result}|{error}")
}

fn show_result(result: Option<&[u8]>) -> String {
    result.map_or("none".to_owned(), |result| format!("={}", String::from_utf8_lossy(result)))
}
