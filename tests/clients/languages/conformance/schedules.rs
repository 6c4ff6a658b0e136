//! The calls for recurring schedules.

use super::now_ms;
use crate::program::Program;
use crate::scene::Scene;
use mq_client::v1;
use mq_client::v1::schedule_service_server::{ScheduleService, ScheduleServiceServer};
use mq_wait::require;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

const HOUR_MS: u64 = 3_600_000;

pub(crate) fn calls(scene: &mut Scene) {
    scene.create_topic(1);
    let mut driver = scene.spawn("schedules", &[]);
    check_refusals(scene, &mut driver);
    check_cron(scene, &mut driver);
    check_interval(scene, &mut driver);
    assert!(driver.finish().is_empty());

    check_pages_and_retries(scene);
}

#[track_caller]
fn ask(driver: &mut Program, step: &str) -> String {
    driver.write_line(step);
    driver.next_line()
}

/// Sets a new schedule, and returns the time of its first tick.
#[track_caller]
fn create(driver: &mut Program, step: &str) -> u64 {
    let reply = ask(driver, step);
    let next_ms = reply.strip_prefix("true true ").and_then(|number| number.parse().ok());
    next_ms.unwrap_or_else(|| panic!("{reply}"))
}

fn header<'a>(record: &'a v1::Record, key: &str) -> &'a str {
    let found = record.headers.iter().find(|header| header.key == key);
    str::from_utf8(found.map_or(b"", v1::Header::value)).expect("it is text")
}

fn check_refusals(scene: &Scene, driver: &mut Program) {
    assert_eq!(ask(driver, "cron bad UTC 61 * * * *"), "error INVALID_REQUEST");
    assert_eq!(ask(driver, "every bad -1000"), "error INVALID_REQUEST");
    // The Rust library takes the interval as an integer.
    if scene.language.name != "Rust" {
        assert_eq!(ask(driver, "every bad 1000.5"), "error INVALID_REQUEST");
    }

    for step in ["pause bad", "resume bad", "run bad"] {
        assert_eq!(ask(driver, step), "error UNKNOWN_SCHEDULE");
    }
    assert_eq!(ask(driver, "delete bad"), "false");
    assert_eq!(ask(driver, "list"), "");
}

fn check_cron(scene: &Scene, driver: &mut Program) {
    const STEP: &str = "cron leap-day Asia/Tokyo 0 2 29 2 *";
    let next_ms = create(driver, STEP);
    assert_eq!(next_ms % (24 * HOUR_MS), 17 * HOUR_MS, "02:00 in Tokyo is 17:00 UTC");
    assert_eq!(ask(driver, STEP), format!("false false {next_ms}"));

    assert_eq!(ask(driver, "list"), format!("leap-day false 0 tick {next_ms} 0 0"));
    let stored = scene.schedule("leap-day");
    assert!(stored.skip_missed && !stored.skip_if_unfinished, "{stored:?}");
    assert_eq!(ask(driver, "delete leap-day"), "true");
}

fn check_interval(scene: &mut Scene, driver: &mut Program) {
    // In floating-point arithmetic, 1.001 s is slightly less than 1,001 ms.
    let next_ms = create(driver, "every often 1001");
    let answered_ms = now_ms();
    let stored = scene.schedule("often");
    assert!(!stored.skip_missed && stored.skip_if_unfinished, "{stored:?}");

    scene.committed_values(scene.topic, 1);
    assert_eq!(ask(driver, "pause often"), "ok");
    let tick = &scene.records(0)[0];
    assert_eq!((tick.key(), tick.value()), (&b"k"[..], &b"tick"[..]));
    assert_eq!((header(tick, "origin"), header(tick, "mq-schedule")), ("driver", "often"));
    let tick_ms: u64 = header(tick, "mq-schedule-time").parse().expect("it is a number");
    assert!(tick_ms.abs_diff(next_ms).is_multiple_of(1001), "{next_ms}, {tick_ms}");
    // The answer names the first future tick, so a tick that fell due during a slow call precedes it.
    assert!(tick_ms >= next_ms || u128::from(tick_ms) <= answered_ms, "{next_ms}, {tick_ms}, {answered_ms}");

    // Another tick may have been under way when the schedule was paused.
    mq_wait::wait_for(|| {
        let last = scene.records(0).pop().expect("a tick has fired");
        let expected =
            format!("often true 1001 tick 0 {} {}", header(&last, "mq-schedule-time"), last.offset);
        let listed = ask(driver, "list");
        require(listed == expected, format!("the list is {listed:?} instead of {expected:?}"))
    });

    let position = ask(driver, "run often");
    let is_there = |record: &v1::Record| position == format!("{} 0 {}", scene.topic, record.offset);
    assert!(scene.records(0)[1..].iter().any(is_there), "{position}");

    assert_eq!(ask(driver, "resume often"), "ok");
    let listed = ask(driver, "list");
    assert!(listed.starts_with("often false 1001 tick "), "{listed}");
    assert_eq!(ask(driver, "delete often"), "true");
    assert_eq!(ask(driver, "list"), "");
}

/// A list has all pages. A run is retried after a refusal, but not after an unknown outcome.
fn check_pages_and_retries(scene: &Scene) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime starts");
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    let server = tonic::transport::Server::builder().add_service(ScheduleServiceServer::new(Mock::default()));
    runtime.spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

    let mut command = scene.command("schedules", &[]);
    command.env("MQ_BROKERS", address.to_string());
    let mut driver = Program::start(command);
    assert_eq!(ask(&mut driver, "list"), "first false 0 tick 0 0 0, second false 0 tick 0 0 0");
    assert_eq!(ask(&mut driver, "run first"), "error OUTCOME_UNKNOWN");
    assert!(driver.finish().is_empty());
}

/// A broker with two pages of schedules, at which each run fails in another way.
#[derive(Default)]
struct Mock {
    runs_count: AtomicUsize,
}

#[tonic::async_trait]
impl ScheduleService for Mock {
    async fn list_schedules(
        &self,
        request: Request<v1::ListSchedulesRequest>,
    ) -> Result<Response<v1::ListSchedulesResponse>, Status> {
        let is_first = request.get_ref().page_token.is_empty();
        let (name, token) = if is_first { ("first", "more") } else { ("second", "") };

        let schedule = v1::Schedule { name: name.into(), value: Some("tick".into()), ..Default::default() };
        let schedules = vec![v1::ScheduleInfo { schedule: Some(schedule), ..Default::default() }];
        Ok(Response::new(v1::ListSchedulesResponse { schedules, next_page_token: token.into() }))
    }

    async fn run_schedule(
        &self,
        _: Request<v1::RunScheduleRequest>,
    ) -> Result<Response<v1::RunScheduleResponse>, Status> {
        let (reason, retriable) = match self.runs_count.fetch_add(1, Ordering::Relaxed) {
            0 => ("NO_LEADER", "true"),
            1 => ("OUTCOME_UNKNOWN", "false"),
            _ => ("INVALID_REQUEST", "false"),
        };

        let mut status = Status::unavailable("a planned failure");
        status.metadata_mut().insert("mq-reason", reason.parse().expect("it is ASCII"));
        status.metadata_mut().insert("mq-retriable", retriable.parse().expect("it is ASCII"));
        Err(status)
    }
}
