//! `mqctl consume` against a real broker: where it begins, what it follows, and how it ends.

use crate::{
    broker::{broker_after, refusing, serve_at},
    program::{outcome, text},
};

#[tokio::test]
async fn a_trimmed_offset_is_refused_for_one_partition_and_moved_for_several() {
    let (mqctl, _broker) = broker_after(&[
        "topic create t -p 2",
        "produce t -p 0 a b c",
        "produce t -p 1 x",
        "topic trim t --to 1 -y",
    ])
    .await;
    for line in ["consume t -p 0 -o 0:end", "consume t -o 0:end"] {
        let said = mqctl.fails(1, line).await;
        assert!(said.ends_with("(OFFSET_OUT_OF_RANGE)"), "{said}");
    }
    for (range, printed, said) in [("start:end", "b\nc\n", ""), ("1:end", "b\nc\n", ""), ("-9:2", "b\n", "")]
    {
        assert_eq!(
            outcome(&mqctl.run(&format!("consume t -o {range}")).await),
            (0, printed, said),
            "{range}"
        );
    }
}

#[tokio::test]
async fn at_most_five_partitions_that_lack_an_offset_are_named() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 7"]).await;
    let said = mqctl.says("consume t -o 1:end").await;
    assert!(said.ends_with("partition 4 ends at 0, and so on for 2 more"), "{said}");
}

#[tokio::test]
async fn each_of_several_topics_is_read_to_its_own_end() {
    let (mqctl, _broker) = broker_after(&["topic create t u", "produce t a", "produce u x y"]).await;
    let printed = mqctl.ok(r"consume t u -o start:end -f %t@%o=%v\n").await;
    let mut lines: Vec<&str> = printed.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["t@0=a", "u@0=x", "u@1=y"]);
}

#[tokio::test]
async fn a_copy_goes_to_the_partition_of_its_key_and_keyless_ones_stay_together() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 5", "produce t -p 4 x y z"]).await;
    let keyed = String::from_iter((0..12).map(|number| format!("key-{number}=v\n")));
    assert!(mqctl.run_with_input(r"produce t -f %k=%v\n", &keyed).await.status.success());
    let copies = mqctl.ok("consume t -o start:end -f json").await;

    for (target, partition_count, options) in [("more", 7, ""), ("fewer", 3, ""), ("atomic", 7, "--atomic")] {
        mqctl.ok(&format!("topic create {target} -p {partition_count}")).await;
        let copied = mqctl.run_with_input(&format!("produce {target} -f json {options}"), &copies).await;
        assert!(copied.status.success(), "{copied:?}");
        assert!(
            mqctl.run_with_input(&format!(r"produce {target} -f %k=%v\n"), &keyed).await.status.success()
        );

        let places = mqctl.ok(&format!(r"consume {target} -o start:end -f %k@%p\n")).await;
        let places = std::collections::BTreeSet::from_iter(places.lines());
        assert_eq!(places.len(), 13, "{places:?}");
        assert!(places.contains(format!("@{}", 4 % partition_count).as_str()), "{places:?}");
    }

    mqctl.ok("topic create rekeyed -p 7").await;
    let keyless =
        String::from_iter(copies.split_inclusive('\n').filter(|line| line.contains(r#""key":null"#)));
    for key in ["a", "b"] {
        assert!(
            mqctl
                .run_with_input(&format!("produce rekeyed -f json -k {key}"), &keyless)
                .await
                .status
                .success()
        );
        mqctl.ok(&format!("produce rekeyed -k {key} new")).await;
    }
    let places = mqctl.ok(r"consume rekeyed -o start:end -f %k@%p\n").await;
    assert_eq!(std::collections::BTreeSet::from_iter(places.lines()).len(), 2, "{places}");
    assert!(mqctl.fails(2, "produce t --keep-partitions").await.contains("requires -f json"));
}

#[tokio::test]
async fn a_copy_has_everything_and_times_are_told_apart() {
    let (mqctl, _broker) = broker_after(&["topic create t copy -p 3"]).await;
    let input = concat!(
        r#"{"partition":2,"timestamp_ms":1000000000123,"key":"k","value":null,"headers":[{"key":"a","value":"1"}]}"#,
        "\n",
        r#"{"partition":2,"timestamp_ms":1000000000124,"key_hex":"ff","value":"","headers":[]}"#,
    );
    assert!(mqctl.run_with_input("produce t -f json", input).await.status.success());
    let original = mqctl.ok("consume t -o start:end -f json").await;
    assert_eq!(original.lines().count(), 2, "{original}");
    assert!(mqctl.run_with_input("produce copy -f json --keep-partitions", &original).await.status.success());
    let copy = mqctl.ok("consume copy -o start:end -f json").await;
    assert_eq!(copy, original.replace("\"topic\":\"t\"", "\"topic\":\"copy\""));

    let times = mqctl.ok(r"consume t -o @-1h:end -f %d\n%a\n").await;
    let times: Vec<i64> = times.lines().map(|time| time.parse().expect("a number of ms")).collect();
    assert_eq!((times.len(), times[0], times[2]), (4, 1_000_000_000_123, 1_000_000_000_124));
    assert!(times[1] > 1_700_000_000_000 && times[3] >= times[1], "{times:?}");
    // The records' own timestamps are from 2001, but they were appended now.
    assert_eq!(mqctl.ok("consume t -o start:@2002-01-01").await, "");
}

#[tokio::test]
async fn ctrl_c_is_a_failure_only_if_an_end_was_asked_for() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a"]).await;
    for (line, code, said) in
        [("consume t --follow", 0, ""), ("consume t -n 2", 1, "interrupted before the end\n")]
    {
        let mut consume = mqctl.start(line);
        assert_eq!(consume.printed_until("\n").await, "a\n");
        consume.interrupt();
        assert_eq!(outcome(&consume.finish().await), (code, "", said), "{line}");
    }
}

#[tokio::test]
async fn a_consume_reports_an_outage_and_goes_on_where_it_was() {
    let (mqctl, broker) = broker_after(&[]).await;
    mqctl.ok("topic create t").await;
    mqctl.ok("produce t before").await;
    let mut consume = mqctl.start("consume t -n 2");
    assert_eq!(consume.printed_until("\n").await, "before\n");
    let stopped = broker.stop_and_drain().await;
    let _port = refusing(&mqctl.endpoint);
    let said = consume.said_until(" Trying again.\n").await;
    assert!(said.ends_with("connection refused; is mqd running? Trying again.\n"), "{said}");

    let mut restarted = stopped.start().await;
    serve_at(&mut restarted, &mqctl.endpoint).await;
    assert_eq!(consume.said_until("\n").await, format!("{} answers again\n", mqctl.endpoint));
    mqctl.ok("produce t after").await;
    assert_eq!(text(&consume.finish().await.stdout), "after\n");
}

#[tokio::test]
async fn a_member_commits_exactly_what_it_has_printed() {
    let (mqctl, _broker) = broker_after(&["topic create t", "produce t a b c d"]).await;
    let counted = mqctl.run("consume t -g g -n 2 --auto-ack").await;
    assert_eq!((outcome(&counted).0, outcome(&counted).1), (0, "a\nb\n"));
    assert!(outcome(&counted).2.ends_with("group g: reading t/0\n"), "{counted:?}");

    // The command begins with a line of input, when its stdout has no reader any more.
    let mut gated = tokio::process::Command::new("sh");
    gated.args(["-c", "read line && exec \"$0\" consume t -g g --auto-ack", env!("CARGO_BIN_EXE_mqctl")]);
    let mut unread = mqctl.spawn(&mut gated);
    unread.child.stdout = None;
    unread.write("\n").await;
    assert!(unread.finish().await.status.success());
    let mut full = tokio::process::Command::new("sh");
    full.args(["-c", "exec \"$0\" consume t -g g >/dev/full", env!("CARGO_BIN_EXE_mqctl")]);
    assert_eq!(mqctl.spawn(&mut full).finish().await.status.code(), Some(1));

    let mut interrupted = mqctl.start("consume --pattern t.* -g g --auto-ack");
    assert_eq!(interrupted.printed_until("d\n").await, "c\nd\n");
    interrupted.interrupt();
    assert!(interrupted.finish().await.status.success());
    mqctl.ok("produce t e f").await;
    assert_eq!(mqctl.ok("consume t -g g -n 1 -o end").await, "e\n");
}

#[tokio::test]
async fn a_member_passes_over_deleted_records_only_if_it_is_told_to_and_says_so() {
    let (mqctl, _broker) =
        broker_after(&["topic create t", "produce t a b c", "consume t -g g -n 1", "topic trim t --to 2 -y"])
            .await;
    assert!(
        mqctl
            .fails(1, "consume t -g g --auto-ack")
            .await
            .contains("(OFFSET_OUT_OF_RANGE); choose where to continue")
    );
    let ran = mqctl.run("consume t -g g -n 1 --out-of-range start").await;
    assert_eq!(text(&ran.stdout), "c\n");
    assert!(text(&ran.stderr).ends_with("t/0: offset 1 is out of range; continuing at 2\n"), "{ran:?}");
}

#[tokio::test]
async fn a_static_member_that_was_killed_has_its_partitions_again_at_once() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 2"]).await;
    let line = "consume t -g g --instance-id one --session-timeout 10m --auto-ack";
    mqctl.start(line).said_until("group g: reading t/0,1\n").await;
    assert!(
        !mqctl.start(line).said_until("group g: reading t/0,1\n").await.contains("waiting for partitions")
    );
}

#[tokio::test]
async fn a_member_says_why_it_can_get_no_records() {
    let (mqctl, _broker) = broker_after(&["topic create orders"]).await;
    assert!(mqctl.fails(2, "consume --pattern o.* -p 0").await.contains("cannot be used with"));
    mqctl.fails(2, "consume --pattern= -g g").await;
    let mut first =
        mqctl.start("consume --pattern o* -g g --instance-id one --session-timeout 10m --auto-ack");
    let said = first.said_until("waiting for partitions\n").await;
    assert!(said.contains("no topic's whole name matches the regular expression o* yet"), "{said}");
    mqctl
        .start("consume orders -g g --instance-id one --auto-ack")
        .said_until("each member needs its own\n")
        .await;
}
