//! Recurring schedules on real brokers: their ticks, their permissions and their findings.

use crate::queues::{ack, configure};
use crate::running::{Connected, start, start_three};
use mq_broker::access::Change;
use mq_proto::v1;
use mq_testkit::{eventually, require};

/// A schedule for the topic `t` that does not fire during a test.
pub(crate) fn yearly(name: &str) -> v1::Schedule {
    v1::Schedule { name: name.into(), topic: "t".into(), every_ms: 365 * 86_400_000, ..Default::default() }
}

fn every_second() -> v1::Schedule {
    v1::Schedule { every_ms: 1_000, value: Some("job".into()), ..yearly("s") }
}

impl Connected {
    pub(crate) async fn set_schedule(
        &self,
        user: &str,
        schedule: v1::Schedule,
    ) -> Result<v1::SetScheduleResponse, String> {
        let request = v1::SetScheduleRequest { schedule: Some(schedule), ..Default::default() };
        self.ask(user, "ScheduleService/SetSchedule", request).await
    }

    async fn list_schedules(
        &self,
        user: &str,
        request: v1::ListSchedulesRequest,
    ) -> v1::ListSchedulesResponse {
        self.ask(user, "ScheduleService/ListSchedules", request).await.expect("any user may list")
    }

    /// Waits until the only schedule is as wanted.
    async fn schedule_when(
        &self,
        user: &str,
        is_wanted: impl Fn(&v1::ScheduleInfo) -> bool,
    ) -> v1::ScheduleInfo {
        eventually(async || {
            let info = self.list_schedules(user, Default::default()).await.schedules.remove(0);
            require(is_wanted(&info), format!("{info:?}")).map(|()| info)
        })
        .await
    }

    fn blocked_schedules(&self) -> Vec<String> {
        let findings = self.broker.health().into_iter().filter(|it| it.code == "SCHEDULE_BLOCKED");
        findings.map(|finding| finding.message).collect()
    }
}

fn header<'a>(delivery: &'a v1::Delivery, key: &str) -> &'a str {
    let headers = &delivery.record.as_ref().expect("a delivery has its record").headers;
    let value = headers.iter().find(|header| header.key == key).and_then(|header| header.value.as_ref());
    str::from_utf8(value.expect("the broker sets the header")).expect("it is text")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_that_is_set_on_every_broker_appends_each_tick_once() {
    let brokers = start_three().await;
    brokers[0].create("t", 1).await;
    for (position, broker) in brokers.iter().enumerate() {
        let set = broker.set_schedule("", every_second()).await.unwrap();
        assert_eq!((set.created, set.changed), (position == 0, position == 0));
    }

    let jobs = brokers[1].pull("t", 2).await;
    let times =
        Vec::from_iter(jobs.iter().map(|job| header(job, "mq-schedule-time").parse::<i64>().unwrap()));
    assert_eq!((header(&jobs[0], "mq-schedule"), times[1] - times[0]), ("s", 1_000));
    for broker in &brokers {
        broker
            .schedule_when("", |info| {
                info.last_run.is_some_and(|run| run.offset >= 1) && info.problem.is_empty()
            })
            .await;
    }
}

#[tokio::test]
async fn ticks_are_skipped_until_the_previous_job_is_finished() {
    let running = start().await;
    running.create("t", 1).await;
    running.queues().configure_queue(configure("g", "lock.ms", "600000")).await.unwrap();
    running.set_schedule("", v1::Schedule { skip_if_unfinished: true, ..every_second() }).await.unwrap();
    let first = running.pull("t", 1).await;
    let skipped = running.schedule_when("", |info| info.last_skip_time.is_some()).await;
    assert_eq!(skipped.last_run.unwrap().offset, 0);

    running.acknowledge(vec![ack(v1::AckAction::Accept, &first)]).await;
    running.schedule_when("", |info| info.last_run.is_some_and(|run| run.offset == 1)).await;
}

#[tokio::test]
async fn a_schedule_fires_only_while_its_user_may_write() {
    let running = start().await;
    running.create("t", 1).await;
    running.enforce().await;
    running.create_user("ada", &["writer"]).await;
    running.set_schedule("ada", every_second()).await.unwrap();
    running.change_access(Change::DeleteUser("ada".into())).await;
    running.create_user("ada", &["writer"]).await;

    let blocked = running.schedule_when("admin", |info| info.problem.contains("\"ada\" was deleted")).await;
    assert_eq!(running.blocked_schedules().len(), 1);
    // The first tick that has not fired stays due, while later ones pass.
    let has_passed = |time: prost_types::Timestamp| time.seconds + 2 <= mq_broker::wall_ms() / 1_000;
    let overdue = running.schedule_when("admin", |info| info.next_time.is_some_and(has_passed)).await;
    assert_eq!(overdue.problem, blocked.problem);

    assert!(!running.set_schedule("ada", every_second()).await.unwrap().changed);
    running.schedule_when("admin", |info| info.last_run != overdue.last_run && info.problem.is_empty()).await;
    assert_eq!(running.blocked_schedules(), [""; 0]);
}

#[tokio::test]
async fn health_reports_a_deleted_topic_and_a_refused_record() {
    let running = start().await;
    running.create("t", 1).await;
    running.set_schedule("", every_second()).await.unwrap();
    running.delete("t").await;
    assert!(running.blocked_schedules()[0].contains("topic \"t\" was deleted"));

    running.create_with("t", 1, &[("cleanup.policy", "compact")]).await;
    running.schedule_when("", |info| info.problem.contains("a record has no key")).await;
    assert!(running.blocked_schedules()[0].contains("a record has no key"));
    assert_eq!(running.set_schedule("", every_second()).await.unwrap_err(), "INVALID_REQUEST");

    running.set_schedule("", v1::Schedule { key: Some("k".into()), ..every_second() }).await.unwrap();
    running.schedule_when("", |info| info.last_run.is_some() && info.problem.is_empty()).await;
}

#[tokio::test]
async fn a_user_sees_only_the_schedules_and_the_records_of_its_topics() {
    let running = start().await;
    running.create("t", 1).await;
    running.enforce().await;
    for (user, permissions) in [
        ("owner", "write topic:t"),
        ("writer", "write topic:t"),
        ("reader", "read topic:t"),
        ("other", "write topic:u"),
    ] {
        running.create_user(user, &[]).await;
        running.allow(user, &[permissions]).await;
    }
    running
        .set_schedule("owner", v1::Schedule { value: Some("secret".into()), ..yearly("s") })
        .await
        .unwrap();

    for (user, expected) in
        [("owner", Some(true)), ("reader", Some(true)), ("writer", Some(false)), ("other", None)]
    {
        let found = running.list_schedules(user, Default::default()).await.schedules.pop();
        assert_eq!(found.as_ref().map(|info| !info.record_hidden), expected, "{user}");
        assert_eq!(found.map(|info| info.schedule.unwrap().value.is_some()), expected, "{user}");
    }
    let name = || v1::RunScheduleRequest { name: "s".into() };
    let ran = running.ask::<v1::RunScheduleResponse>("other", "ScheduleService/RunSchedule", name()).await;
    assert_eq!(ran.unwrap_err(), "UNKNOWN_SCHEDULE");
    let deleted =
        running.ask::<v1::DeleteScheduleResponse>("other", "ScheduleService/DeleteSchedule", name()).await;
    assert!(!deleted.unwrap().existed);
    assert_eq!(running.list_schedules("admin", Default::default()).await.schedules.len(), 1);
}

#[tokio::test]
async fn a_list_has_pages_and_filters() {
    let running = start().await;
    running.create("t", 1).await;
    running.create("u", 1).await;
    for (name, topic) in [("a", "t"), ("b", "u"), ("c", "t"), ("d", "t"), ("e", "u")] {
        running.set_schedule("", v1::Schedule { topic: topic.into(), ..yearly(name) }).await.unwrap();
    }

    for (topic, name, page_token, expected) in [
        ("", "", "", "ab>b"),
        ("", "", "d", "e>"),
        ("t", "", "", "ac>c"),
        ("t", "", "c", "d>"),
        ("u", "", "", "be>"),
        ("", "c", "", "c>"),
        ("", "cc", "", ">"),
    ] {
        let page = running
            .list_schedules(
                "",
                v1::ListSchedulesRequest {
                    page_size: 2,
                    page_token: page_token.into(),
                    topic: topic.into(),
                    name: name.into(),
                },
            )
            .await;
        let names = String::from_iter(page.schedules.into_iter().map(|info| info.schedule.unwrap().name));
        assert_eq!(format!("{names}>{}", page.next_page_token), expected);
    }
}
