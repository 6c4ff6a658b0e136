//! The command `schedules` of the Rust driver.

use mq_client::{Client, ClientError, v1};
use prost_types::Timestamp;

pub(super) async fn run(client: &Client, topic: &str) {
    // This future runs on the main thread, which it may block.
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match perform(client, topic, &Vec::from_iter(line.splitn(4, ' '))).await {
            Ok(reply) => println!("{reply}"),
            Err(error) => println!("error {}", error.name()),
        }
    }
}

async fn perform(client: &Client, topic: &str, words: &[&str]) -> Result<String, ClientError> {
    let schedule = |name: &str| v1::Schedule {
        name: name.into(),
        topic: topic.into(),
        key: Some("k".into()),
        value: Some("tick".into()),
        headers: vec![v1::Header { key: "origin".into(), value: Some("driver".into()) }],
        ..Default::default()
    };
    match *words {
        ["cron", name, zone, cron] => {
            set(
                client,
                v1::Schedule { cron: cron.into(), zone: zone.into(), skip_missed: true, ..schedule(name) },
            )
            .await
        }
        ["every", name, interval] => {
            let every_ms = interval.parse().expect("it is a whole number");
            set(client, v1::Schedule { every_ms, skip_if_unfinished: true, ..schedule(name) }).await
        }
        ["list"] => {
            let request = v1::ListSchedulesRequest { topic: topic.into(), ..Default::default() };
            Ok(Vec::from_iter(client.list_schedules(request).await?.into_iter().map(describe)).join(", "))
        }
        ["pause", name] => client.pause_schedule(name).await.map(|()| "ok".into()),
        ["resume", name] => client.resume_schedule(name).await.map(|()| "ok".into()),
        ["run", name] => {
            let response = client.run_schedule(name).await?;
            let place = response.topic_partition.unwrap_or_default();
            Ok(format!("{} {} {}", place.topic, place.partition, response.offset))
        }
        ["delete", name] => Ok(client.delete_schedule(name).await?.to_string()),
        _ => panic!("there is no step {words:?}"),
    }
}

async fn set(client: &Client, schedule: v1::Schedule) -> Result<String, ClientError> {
    let request = v1::SetScheduleRequest { schedule: Some(schedule), ..Default::default() };
    let change = client.set_schedule(request).await?;
    Ok(format!("{} {} {}", change.created, change.changed, epoch_ms(change.next_time)))
}

fn describe(info: v1::ScheduleInfo) -> String {
    let schedule = info.schedule.unwrap_or_default();
    let last_run = info.last_run.unwrap_or_default();
    format!(
        "{} {} {} {} {} {} {}",
        schedule.name,
        info.paused,
        schedule.every_ms,
        String::from_utf8_lossy(schedule.value()),
        epoch_ms(info.next_time),
        epoch_ms(last_run.time),
        last_run.offset
    )
}

pub(super) fn epoch_ms(time: Option<Timestamp>) -> i64 {
    time.map_or(0, |time| time.seconds * 1000 + i64::from(time.nanos / 1_000_000))
}
