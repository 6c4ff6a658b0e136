//! Each cluster knows its role and says so, and a promoted one continues as its primary would have.

use super::standby::{archive_of, contents, pair, run, ship, wait_for_status};
use super::{files, restart, wait_for_finding};
use crate::fixtures::brokers::{Clients, wait_until};
use crate::fixtures::subjects::records::{batch, record};
use mq_amqp_wire::{Method, Table};
use mq_tests::cluster::Cluster;
use mq_tests::process::{program, scratch};
use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

/// The answer to a load balancer's check.
#[track_caller]
fn wait_for_role(brokers: &Cluster, status: u16, text: &str) {
    wait_until(|| brokers.process(0).http("GET", "/primary", ""), |it| it.0 == status && it.1.contains(text));
}

#[test]
fn a_fenced_primary_refuses_writes_until_an_operator_decides() {
    let dir = scratch();
    let [mut primary, standby] = pair(dir.path(), 1);
    wait_for_role(&primary, 200, "ready");
    wait_for_role(&standby, 503, "is a standby");
    primary.kill_all();
    standby.ok("standby promote --fence");
    wait_for_role(&standby, 200, "ready");
    wait_for_finding(&standby, "PRIMARY_NOT_FENCED", false);

    primary.start_all();
    wait_for_role(&primary, 503, "fenced");
    restart(&mut primary);
    primary.refused("topic trim t --to 1 --yes -X request.timeout.ms=1500", "its standby was promoted");
    assert!(wait_for_finding(&primary, "REPLACED", true).contains(&archive_of(&standby)));
    assert_eq!([&primary, &standby].map(|it| it.metric("mq_writable_primary ")), [0, 1]);

    // Each backup looks at the notices, and the dismissed one is still there.
    run(&primary, &["standby hand-over --cancel --yes", "backup create", "produce t second"]);
    wait_for_role(&primary, 200, "ready");
}

#[test]
fn a_rehearsal_only_makes_both_clusters_warn_and_can_be_fenced_later() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    standby.ok("standby promote --rehearsal");
    wait_for_finding(&standby, "PRIMARY_NOT_FENCED", true);
    assert!(wait_for_finding(&primary, "REPLACED", true).contains("still accepts writes"));
    run(&primary, &["produce t second", "standby hand-over --cancel --yes"]);
    wait_for_finding(&primary, "REPLACED", false);

    standby.ok("standby promote --fence");
    wait_for_role(&primary, 503, "fenced");
    wait_for_finding(&standby, "PRIMARY_NOT_FENCED", false);
}

#[test]
fn an_old_fence_does_not_stop_a_cluster_that_has_become_the_primary_again() {
    let dir = scratch();
    let [first, second] = pair(dir.path(), 1);
    run(&second, &["standby promote --fence", "backup create"]);
    wait_for_role(&first, 503, "fenced");
    first.ok(&format!("standby start --archive {} --replace --yes", archive_of(&second)));

    second.ok("standby hand-over --yes");
    wait_for_role(&second, 503, "handed over");
    run(&first, &["standby promote --fence", "backup create", "produce t second"]);
    wait_for_role(&first, 200, "ready");
    wait_for_role(&second, 503, "fenced");
}

#[test]
fn a_standby_reports_the_hand_over_and_continues_the_schedule() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    run(&primary, &["backup enable --every 1h --keep 5h", "standby hand-over --yes"]);
    wait_for_status(&standby, "has handed over");
    wait_for_finding(&standby, "PRIMARY_RETIRED", true);
    assert!(!primary.ok("backup list").contains("before-hand-over"));

    standby.ok("standby promote");
    assert!(standby.ok("backup status").contains("every 1h, kept for 5h"));
    let backups = dir.path().join("store").join(archive_of(&standby));
    wait_until(|| files(&backups, "/backups/"), |found| !found.is_empty());
    assert!(!standby.ok("standby status").contains("not fenced"));
}

#[test]
#[ignore = "needs script: cargo xtask ci"]
fn a_terminal_is_asked_before_a_promotion_beside_a_running_primary() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    let promote = |answer: &str| {
        let line =
            format!("{} {} standby promote --fence", program("mqctl").display(), standby.local_option(0));
        let mut script = Command::new("script");
        script.args(["--quiet", "--return", "--command", &line, "/dev/null"]).env("SHELL", "/bin/sh");
        let mut running = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        running.stdin.as_mut().unwrap().write_all(answer.as_bytes()).unwrap();
        let ended = running.wait_with_output().unwrap();
        (ended.status.success(), String::from_utf8_lossy(&ended.stdout).contains("may still be running"))
    };
    assert_eq!(promote("no\n"), (false, true));
    primary.ok("standby hand-over --yes");
    wait_for_status(&standby, "has handed over");
    assert_eq!(promote("no\n"), (true, false));
}

#[test]
fn the_trash_of_a_standby_follows_that_of_its_primary() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    let names = ["deleted", "purged", "restored"];
    for name in names {
        run(&primary, &[&format!("topic create {name} -p 1"), &format!("produce {name} kept")]);
    }
    ship(&primary, &standby, "one");
    for name in names {
        primary.ok(&format!("topic delete {name} --yes"));
    }
    ship(&primary, &standby, "two");
    let in_trash = || names.map(|name| standby.ok("topic trash list").lines().any(|it| it.starts_with(name)));
    assert_eq!(in_trash(), [true; 3]);

    run(
        &primary,
        &["topic trash purge purged --yes", "topic trash restore restored", "produce restored new"],
    );
    ship(&primary, &standby, "three");
    assert_eq!(in_trash(), [true, false, false]);
    run(&standby, &["standby promote --fence", "topic trash restore deleted"]);
    assert_eq!([contents(&standby, "deleted"), contents(&standby, "restored")], ["0:kept,", "0:kept,1:new,"]);
}

fn declare(queue: &str, exclusive: bool) -> Method {
    let (queue, arguments) = (queue.to_owned(), Table::default());
    Method::QueueDeclare {
        queue,
        passive: false,
        durable: !exclusive,
        exclusive,
        auto_delete: true,
        no_wait: false,
        arguments,
    }
}

fn exchange(passive: bool) -> Method {
    Method::ExchangeDeclare {
        exchange: "replies".to_owned(),
        kind: "fanout".to_owned(),
        passive,
        durable: true,
        auto_delete: true,
        internal: false,
        no_wait: false,
        arguments: Table::default(),
    }
}

#[test]
fn queues_end_and_records_expire_after_a_promotion_as_after_a_restart() {
    let dir = scratch();
    let [mut primary, standby] = pair(dir.path(), 1);
    let mut amqp = primary.amqp();
    for method in
        [declare("consumed", false), declare("awaited", false), declare("mailbox", true), exchange(false)]
    {
        amqp.ok(&method);
    }
    amqp.ok(&Method::QueueBind {
        queue: "mailbox".to_owned(),
        exchange: "replies".to_owned(),
        routing_key: String::new(),
        no_wait: false,
        arguments: Table::default(),
    });
    amqp.ok(&Method::BasicConsume {
        queue: "consumed".to_owned(),
        consumer_tag: "a".to_owned(),
        no_local: false,
        no_ack: false,
        exclusive: false,
        no_wait: false,
        arguments: Table::default(),
    });
    run(&primary, &["topic create dead -p 1", "topic create jobs -p 1"]);
    primary.ok("queue alter jobs slow --set ttl.ms=10000 --set dead.letter.topic=dead");
    run(&primary, &["queue alter t idle --set idle.max.ms=10000", "produce jobs late"]);
    ship(&primary, &standby, "one");
    primary.kill_all();
    standby.ok("standby promote --fence");

    // Nothing asks for these queues, since that would count as a use.
    wait_until(|| standby.ok("topic list"), |topics| !topics.contains("consumed"));
    wait_until(
        || standby.log(0),
        |log| log.lines().any(|it| it.contains("abandoned") && it.contains("idle")),
    );
    wait_until(|| contents(&standby, "dead"), |all| all == "0:late,");
    assert!(standby.ok("topic list").contains("awaited"));
    assert_eq!(standby.amqp().outcome(&exchange(true)), "404");
}

#[test]
fn a_step_logs_only_the_delayed_records_that_are_new() {
    let dir = scratch();
    let [primary, standby] = pair(dir.path(), 1);
    let delayed = |number: u64| {
        let due_ms = (9_000_000_000_000 + number).to_string();
        record(None, Some("reminder"), &[("mq-deliver-at", Some(&due_ms))])
    };
    primary.grpc(0).call(&batch("t", 0, (0..5_000).map(delayed).collect()));
    run(&primary, &["produce t now", "consume t --queue q -n 2 --auto-ack"]);
    ship(&primary, &standby, "one");

    // Segments are preallocated with zeros.
    let data_dir = &standby.live_files("measures what a step has written")[0];
    let written_bytes = || -> usize {
        let segments = files(data_dir, ".seg").into_iter().filter_map(|path| fs::read(path).ok());
        segments
            .map(|bytes| bytes.rsplit(|byte| *byte != 0).next().map_or(0, |zeros| bytes.len() - zeros.len()))
            .sum()
    };
    let before_bytes = written_bytes();
    for (number, name) in (5_000..).zip(["two", "three", "four"]) {
        primary.grpc(0).call(&batch("t", 0, vec![delayed(number)]));
        ship(&primary, &standby, name);
    }
    let added_bytes = written_bytes().saturating_sub(before_bytes);
    assert!(added_bytes < 50_000, "three records have added {added_bytes} bytes");

    standby.ok("standby promote --fence");
    standby.ok("produce t ready");
    assert_eq!(standby.ok("consume t --queue q -n 1"), "ready\n");
}
