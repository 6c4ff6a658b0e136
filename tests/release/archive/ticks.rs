//! A recurring schedule continues after a promotion and after a restore, and repeats none of its ticks.

use super::standby::{pair, run, ship};
use crate::fixtures::brokers::Clients;
use mq_proto::v1;
use mq_tests::cluster::Cluster;
use mq_tests::process::scratch;
use mq_wait::{require, wait_for};

fn schedules(brokers: &Cluster) -> Vec<v1::ScheduleInfo> {
    brokers.grpc(0).call(&v1::ListSchedulesRequest::default()).schedules
}

/// Waits until the record with this offset is appended, and returns the last run.
fn run_from(brokers: &Cluster, offset: i64) -> v1::ScheduleRun {
    wait_for(|| {
        let last_run = schedules(brokers)[0].last_run.ok_or("there has been no run")?;
        require(last_run.offset >= offset, "the record is not appended").map(|()| last_run)
    })
}

#[test]
fn a_schedule_and_its_last_tick_survive_a_promotion_and_a_restore() {
    for take_over in [&["standby promote --fence"][..], &["standby stop --yes", "backup restore"]] {
        let dir = scratch();
        let [mut primary, standby] = pair(dir.path(), 1);
        primary.ok("topic create ticks");
        primary.ok("schedule set s ticks job --every 1s");
        let first = run_from(&primary, 0);
        ship(&primary, &standby, "one");
        primary.kill_all();
        assert_eq!(schedules(&standby), []);

        run(&standby, take_over);
        let later = run_from(&standby, run_from(&standby, first.offset).offset + 1);
        // Unless the take-over lasts a minute, no tick counts as missed, so each second has exactly one record.
        let seconds_count = later.time.unwrap().seconds - first.time.unwrap().seconds;
        let records_count = later.offset - first.offset;
        assert!(records_count == seconds_count || (records_count < seconds_count && seconds_count > 60));
    }
}
