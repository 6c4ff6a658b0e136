//! `mqd` as a process: start, ready line, signals, recovery, admin port and invalid input.

use crate::launch::{command, directory, output, spawn, start, start_command};
use mq_client::v1::{Anchor, CreateTopicRequest, OffsetSpec, ReadRequest, offset_spec::Spec};
use mq_client::{Client, Options, ProducerOptions, ProducerRecord};
use mq_wait::wait_for;
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

#[test]
fn one_readable_line_says_when_it_is_ready_and_where() {
    let directory = directory();
    let mut mqd = start(directory.path(), &[]);
    let data = directory.path().join("data");
    let expected = format!(
        "mqd {} is ready: gRPC {}, admin http://{}, broker 1, data {}, no partitions yet, console http://{1}/\n",
        env!("CARGO_PKG_VERSION"),
        mqd.grpc,
        mqd.admin,
        data.display()
    );
    assert_eq!(mqd.ready_line(), expected);
    assert!(mqd.grpc.ip().is_loopback() && mqd.grpc.port() > 0);
}

#[test]
fn a_second_mqd_on_the_same_directory_is_refused() {
    let directory = directory();
    let first = start(directory.path(), &[]);
    let (code, _, said) = output(command(directory.path()));
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("another mqd is using the data directory"), "{said}");
    assert_eq!(first.http("GET", "/readyz", "").0, 200, "the first one is untouched");
}

#[test]
fn a_port_in_use_is_named_with_what_to_do() {
    let (one, other) = (directory(), directory());
    let first = start(one.path(), &[]);
    for (flag, key, address) in
        [("--grpc-listen", "grpc.listen", first.grpc), ("--admin-listen", "admin.listen", first.admin)]
    {
        let mut second = command(other.path());
        second.args([flag, &address.to_string()]);
        let (code, _, said) = output(second);
        assert_eq!(code, Some(1), "{said}");
        let expected = format!("could not listen on {address} ({key}): the port is in use");
        assert!(said.contains(&expected), "{said}");
        assert!(said.contains("to another port"), "{said}");
    }
}

#[test]
fn sigterm_and_sigint_end_it_cleanly_and_free_the_directory() {
    let directory = directory();
    for signal in [Signal::TERM, Signal::INT] {
        let mut mqd = start(directory.path(), &[]);
        let asked = Instant::now();
        mqd.signal(signal);
        assert_eq!(mqd.wait_for_end().code(), Some(0), "{}", mqd.log());
        assert!(asked.elapsed() < Duration::from_secs(30), "it took {:?}", asked.elapsed());
    }
}

#[test]
fn on_request_it_stops_when_its_input_ends_even_if_nobody_reads_its_log() {
    let directory = directory();
    let mut command = command(directory.path());
    command
        .env("MQ_EXIT_WITH_STDIN", "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut mqd = command.spawn().unwrap();
    drop(mqd.stderr.take());

    let mut line = String::new();
    BufReader::new(mqd.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert!(line.contains("is ready"), "{line}");

    drop(mqd.stdin.take());
    let status = wait_for(|| mqd.try_wait().unwrap().ok_or("mqd still runs".to_owned()));
    assert_eq!(status.code(), Some(0));
}

#[test]
fn sighup_does_not_end_it() {
    let directory = directory();
    let mut mqd = start(directory.path(), &[]);
    mqd.signal(Signal::HUP);
    assert_eq!(mqd.http("GET", "/readyz", "").0, 200);
    mqd.signal(Signal::TERM);
    assert_eq!(mqd.wait_for_end().code(), Some(0), "{}", mqd.log());
}

#[test]
fn a_second_signal_ends_it_at_once() {
    let directory = directory();
    let mut mqd = start(directory.path(), &[]);
    // An unfinished call delays the stop, so that the second signal arrives before the end.
    let mut half = TcpStream::connect(mqd.grpc).unwrap();
    let head = "POST /mq.v1.ProducerService/Produce HTTP/1.1\r\nHost: mq\r\ncontent-type: application/grpc-web\r\n\
                content-length: 100\r\nexpect: 100-continue\r\n\r\n";
    half.write_all(head.as_bytes()).unwrap();
    let mut begun = [0; 12];
    half.read_exact(&mut begun).unwrap();
    assert_eq!(&begun, b"HTTP/1.1 100", "the call waits for its body");
    // Both signals are pending when the process continues, so the test does not depend on timing.
    mqd.signal(Signal::STOP);
    mqd.signal(Signal::TERM);
    mqd.signal(Signal::INT);
    mqd.signal(Signal::CONT);
    assert_eq!(mqd.wait_for_end().code(), Some(130), "{}", mqd.log());
}

#[tokio::test]
async fn acknowledged_records_survive_kill_9() {
    const RECORDS: usize = 300;
    let directory = directory();
    let mut mqd = start(directory.path(), &[]);
    let client = Client::connect([mqd.grpc.to_string()], Options::default()).await.unwrap();
    let topic =
        CreateTopicRequest { topic: "kept".to_owned(), partition_count: 1, ..CreateTopicRequest::default() };
    client.create_topic(topic).await.unwrap();
    let producer = client.producer("kept", ProducerOptions::default()).await.unwrap();
    for number in 0..RECORDS {
        let delivery = producer.send(ProducerRecord::value(format!("record {number}"))).await;
        if number + 1 == RECORDS {
            producer.flush().await.unwrap();
            assert_eq!(delivery.await.unwrap().offset, RECORDS as i64 - 1);
        }
    }
    mqd.signal(Signal::KILL);
    assert_eq!(mqd.wait_for_end().code(), None, "it was killed, it did not exit");

    let mut mqd = start(directory.path(), &[]);
    assert!(mqd.ready_line().contains(", 1 partition recovered in "), "{}", mqd.ready_line());
    assert_eq!(mqd.http("GET", "/readyz", "").0, 200);
    let client = Client::connect([mqd.grpc.to_string()], Options::default()).await.unwrap();
    let anchor = |anchor: Anchor| Some(OffsetSpec { spec: Some(Spec::Anchor(anchor.into())) });
    let (start, stop) = (anchor(Anchor::Earliest), anchor(Anchor::Latest));
    let request = ReadRequest { topic: "kept".to_owned(), start, stop, ..ReadRequest::default() };
    let mut responses = client.read(request).await.unwrap();
    let mut values = Vec::new();
    while let Some(response) = responses.message().await.unwrap() {
        values.extend(response.records.into_iter().map(|record| record.value.unwrap()));
    }
    let expected: Vec<_> = (0..RECORDS).map(|number| format!("record {number}")).collect();
    assert_eq!(values, expected);
}

#[test]
fn the_admin_port_reports_liveness_readiness_and_metrics() {
    let directory = directory();
    let mqd = start(directory.path(), &[]);
    assert_eq!(mqd.http("GET", "/livez", ""), (200, "alive\n".to_owned()));
    assert_eq!(mqd.http("GET", "/readyz", ""), (200, "ready\n".to_owned()));
    let (status, response) = mqd.http_with_head("GET", "/metrics", "");
    assert_eq!(status, 200);
    assert!(
        response.to_lowercase().contains("content-type: application/openmetrics-text; version=1.0.0"),
        "{response}"
    );
    assert!(response.contains("\n# TYPE mq_") && response.ends_with("# EOF\n"), "{response}");
    assert_eq!(mqd.http("GET", "/etc/passwd", "").0, 404);
    assert_eq!(mqd.http("DELETE", "/livez", "").0, 405);
}

#[test]
fn idle_strangers_keep_no_probe_out_of_the_admin_port() {
    let directory = directory();
    let mqd = start(directory.path(), &[]);
    let _idle = Vec::from_iter((0..40).map(|_| TcpStream::connect(mqd.admin).unwrap()));
    let asked = Instant::now();
    assert_eq!(mqd.http("GET", "/livez", "").0, 200);
    assert!(asked.elapsed() < Duration::from_secs(15), "the probe has waited for the strangers to time out");
}

#[test]
fn the_level_of_the_log_is_changed_while_it_runs() {
    let directory = directory();
    let mut mqd = start(directory.path(), &[("MQ__TELEMETRY__LEVEL", "error")]);
    assert_eq!(mqd.http("GET", "/log-level", ""), (200, "error\n".to_owned()));
    let (status, said) = mqd.http("PUT", "/log-level", "inof");
    assert_eq!(status, 400);
    assert!(said.starts_with("\"inof\" is not a level; expected error, warn"), "{said}");
    assert_eq!(mqd.http("GET", "/log-level", "").1, "error\n", "what was refused changes nothing");
    assert_eq!(mqd.http("PUT", "/log-level", "warn,mqd=info\n"), (200, "warn,mqd=info\n".to_owned()));
    assert_eq!(mqd.http("GET", "/log-level", "").1, "warn,mqd=info\n");
    // Just beyond the limit: the broker would close the connection while a much larger body is being written.
    assert_eq!(mqd.http("PUT", "/log-level", &"x".repeat(5_000)).0, 413);
    mqd.signal(Signal::TERM);
    assert_eq!(mqd.wait_for_end().code(), Some(0));
    let log = mqd.log();
    assert!(log.contains("INFO") && log.contains("stopping"), "the new level holds until the end: {log}");
}

#[test]
fn at_level_debug_the_log_names_the_client_of_a_failed_call() {
    let directory = directory();
    let mqd = start(directory.path(), &[("MQ__TELEMETRY__LEVEL", "warn,mq_broker=debug")]);
    let mut client = TcpStream::connect(mqd.grpc).unwrap();
    let head = "POST /mq.v1.AdminService/Newer HTTP/1.1\r\nhost: mq\r\ncontent-type: application/grpc-web\r\n\
                content-length: 0\r\nconnection: close\r\n\r\n";
    client.write_all(head.as_bytes()).unwrap();
    client.read_to_end(&mut Vec::new()).unwrap();
    let named = format!("client=anonymous@{}/grpc", client.local_addr().unwrap());
    let log = mqd.log();
    assert!(
        log.lines().any(|line| line.contains("a call failed") && line.contains(&named)),
        "{named}: {log}"
    );
}

#[test]
fn the_log_can_be_json() {
    let directory = directory();
    let mqd = spawn(directory.path(), &[], &[("MQ__TELEMETRY__FORMAT", "json")]);
    let ready = wait_for(|| {
        let log = mqd.log();
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let mut objects = lines.map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        objects.find(|object| object["message"] == "ready").ok_or_else(|| format!("not ready: {log}"))
    });
    assert_eq!((&ready["level"], &ready["broker"]), (&"INFO".into(), &1.into()));
    assert_eq!(ready["grpc"], mqd.grpc.to_string());
}

#[test]
fn it_keeps_serving_after_garbage_on_every_port() {
    let directory = directory();
    let mut mqd = start(directory.path(), &[]);
    let noise: Vec<u8> = (0..100_000_u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let long_head = [&b"GET / HTTP/1.1\r\nx: "[..], &[b'a'; 200_000]].concat();
    let cases: [&[u8]; 7] = [
        b"",
        b"\r\n\r\n\r\n\r\n",
        b"GET /metrics HTTP/9.9\r\n\r\n",
        b"PUT /log-level HTTP/1.1\r\ncontent-length: 18446744073709551615\r\n\r\n",
        &noise,
        &[preface, &noise[..]].concat(),
        &long_head,
    ];
    for address in [mqd.grpc, mqd.admin] {
        for case in cases {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            // The server may close the connection before it has read everything, so errors are expected.
            let _ = stream.write_all(case);
            let _ = stream.shutdown(std::net::Shutdown::Write);
            let _ = stream.read_to_end(&mut Vec::new());
        }
    }
    assert_eq!(mqd.http("GET", "/readyz", "").0, 200, "{}", mqd.log());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(async {
        let client = Client::connect([mqd.grpc.to_string()], Options::default()).await.unwrap();
        client.describe_cluster(&[]).await.unwrap()
    });
    assert_eq!(cluster.brokers.len(), 1);
    assert_eq!(
        cluster.brokers[0].grpc_endpoint,
        mqd.grpc.to_string(),
        "clients are sent to where it listens"
    );
    mqd.signal(Signal::TERM);
    assert_eq!(mqd.wait_for_end().code(), Some(0), "{}", mqd.log());
}

#[test]
fn recover_changes_the_cluster_only_of_a_stopped_broker_and_only_when_told_to() {
    let directory = directory();
    let data = directory.path().join("data");
    let recover = |flags: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_mqd"));
        command.args(["recover", "--data-dir"]).arg(&data).args(flags);
        output(command)
    };
    let meta = || std::fs::read(data.join("broker.meta")).unwrap();
    let mut running = start(directory.path(), &[]);
    let live = running.live_files("a refused recovery must leave the running broker as it is");
    let before = std::fs::read(live.join("broker.meta")).unwrap();
    assert!(recover(&["--yes"]).2.contains("another mqd is using"));
    running.kill();
    assert!(
        recover(&["--dry-run", "--yes"])
            .1
            .starts_with("Survivors: broker 1\nGiven up: none\n0 of 0 partitions")
    );
    assert_eq!(recover(&[]).2, "mqd: nothing was changed; add --yes to skip the confirmation\n");
    assert!(recover(&["--yes", "Cargo.toml"]).2.contains("Cargo.toml is not a description of a survivor"));
    assert_eq!(meta(), before);
    assert_eq!(recover(&["--yes"]).0, Some(0));
    assert_ne!(meta(), before);
    start(directory.path(), &[]);
}

#[test]
fn systemd_is_told_when_it_is_ready_and_when_it_stops() {
    let (directory, sockets) = (directory(), tempfile::tempdir().unwrap());
    let socket_path = sockets.path().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&socket_path).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let next_state = || {
        let mut state = [0; 64];
        let size_bytes = systemd.recv(&mut state).unwrap();
        String::from_utf8_lossy(&state[..size_bytes]).trim_end().to_owned()
    };

    let mut command = command(directory.path());
    command.env("NOTIFY_SOCKET", &socket_path);
    let mut mqd = start_command(directory.path(), command);
    assert_eq!(next_state(), "READY=1");
    mqd.signal(Signal::TERM);
    assert_eq!(next_state(), "STOPPING=1");
    assert_eq!(mqd.wait_for_end().code(), Some(0));
}
