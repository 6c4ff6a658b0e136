//! Without credentials, no port says more than a refusal. That holds for each single call too, which the tests of
//! `mq-grpc` show.

use super::socket::{exchange, http, plain, tls};
use super::{assert_has, password, wait_for};
use mq_peer::{Frame, Hello, wire};
use mq_tests::process::scratch;
use mq_tests::secured::{Secured, generate_certs, mqctl, stderr};
use mq_types::BrokerId;

/// What a broker with this id sends first, when it looks for its cluster.
fn greeting(broker: u32) -> Vec<u8> {
    let hello = Some(Hello { broker: BrokerId(broker), ..Hello::default() }.encode());
    Frame::new(wire::Greeting { hello, purpose: wire::Purpose::Probe.into(), ..wire::Greeting::default() })
        .encode()
        .concat()
}

#[test]
fn the_client_port_tells_a_stranger_how_to_log_in() {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    assert_has(&stderr(&mqctl(&format!("--brokers {} topic list", broker.mqd.grpc))), "this port needs TLS");
    for command in ["topic list", "cluster info", "healthcheck", "user list", "auth status"] {
        assert_has(&stderr(&broker.mqctl(command)), "requires authentication");
    }
    let web = b"POST /mq.v1.AdminService/ListTopics HTTP/1.1\r\nHost: mq\r\nConnection: close\r\n\
                Content-Type: application/grpc-web\r\nContent-Length: 5\r\n\r\n\0\0\0\0\0";
    assert_has(&exchange(tls(broker.mqd.grpc, &broker.certs, None), web), "grpc-status: 16");
    assert_has(&exchange(plain(broker.mqd.grpc), web), "grpc-status: 16");
}

#[test]
fn the_admin_port_asks_for_the_same_logins_and_rules() {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    let generated = broker.admin("user create monitor --generate-password");
    let monitor = format!("monitor:{}", generated.trim());
    let ask = |request, login| exchange(tls(broker.mqd.admin, &broker.certs, None), &http(request, login));
    for request in
        ["GET /metrics", "GET /livez", "GET /readyz", "GET /log-level", "PUT /log-level", "GET /other"]
    {
        assert_has(&exchange(plain(broker.mqd.admin), &http(request, Some(&monitor))), "400 Bad Request");
        assert_has(&ask(request, None), "401 Unauthorized");
        assert_has(&ask(request, Some("nobody:guess")), "401 Unauthorized");
        assert_has(&ask(request, Some(&monitor)), "403 Forbidden");
    }
    broker.admin("acl allow monitor describe cluster");
    assert_has(&ask("GET /metrics", Some(&monitor)), "mq_auth_enforced 1");
    assert_has(&ask("PUT /log-level", Some(&monitor)), "403 Forbidden");
}

#[test]
fn public_health_checks_say_ready_and_nothing_else() {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[("MQ__SECURITY__PUBLIC_HEALTH_CHECKS", "true")]);
    generate_certs(dir.path(), "certs", "--brokers mq1 --days 3");
    let admin = format!("admin:{}", password(&broker.certs.join("admin.password")));
    let ask = |request, login| exchange(tls(broker.mqd.admin, &broker.certs, None), &http(request, login));
    wait_for("CERTIFICATE_EXPIRES", || ask("GET /readyz", Some(&admin)));
    assert!(ask("GET /readyz", None).ends_with("\r\n\r\nready\n"));
    assert_has(&ask("GET /metrics", None), "401 Unauthorized");
    let check = |length: usize, body: &str| {
        let head = "POST /grpc.health.v1.Health/Check HTTP/1.1\r\nHost: mq\r\nConnection: close";
        format!("{head}\r\nContent-Type: application/grpc-web\r\nContent-Length: {length}\r\n\r\n{body}")
            .into_bytes()
    };
    assert_has(
        &exchange(tls(broker.mqd.grpc, &broker.certs, None), &check(5, "\0\0\0\0\0")),
        "grpc-status:0",
    );

    // A check that announces 4 MiB is refused at once, and reserves none of the memory for requests.
    let large = &check(5 + (4 << 20), "\0\0\x40\0\0");
    assert_has(&exchange(tls(broker.mqd.grpc, &broker.certs, None), large), "too%20large");
    assert_has(&exchange(plain(broker.mqd.grpc), large), "grpc-status: 16");
}

#[test]
fn the_peer_port_answers_only_a_broker_with_its_own_certificate() {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    let ours = generate_certs(dir.path(), "certs", "--brokers 2=mq2,3=mq3 --clients admin");
    let theirs = generate_certs(dir.path(), "other", "--brokers 2=mq2");
    let shared_ca = dir.path().join("shared");
    std::fs::create_dir(&shared_ca).unwrap();
    for name in ["ca.crt", "ca.key"] {
        std::fs::copy(ours.join(name), shared_ca.join(name)).unwrap();
    }
    let other_cluster = generate_certs(dir.path(), "shared", "--brokers 2=mq2").join("mq2");
    let greet = |port, holder| exchange(tls(port, &ours, holder), &greeting(2));
    let (own, other_id, user, other_ca) =
        (ours.join("mq2"), ours.join("mq3"), ours.join("admin"), theirs.join("mq2"));

    assert_has(&greet(broker.peer, Some(&own)), &broker.peer.to_string());
    assert_eq!(exchange(plain(broker.peer), &greeting(2)), "");
    for holder in [None, Some(&*other_id), Some(&*user), Some(&*other_ca), Some(&*other_cluster)] {
        assert_eq!(greet(broker.peer, holder), "", "{holder:?}");
    }
    for port in [broker.mqd.grpc, broker.mqd.admin] {
        let response = greet(port, Some(&own));
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 400"), "{response}");
    }
    wait_for(r#""listener":"peer","action":"connect","result":"refused""#, || broker.mqd.log());
}

#[test]
fn handshakes_that_are_oversized_or_stop_halfway_are_ended() {
    let dir = scratch();
    // As long as on the admin port. The administrator's own handshakes must fit in, on a thread of low priority.
    let broker = Secured::start(dir.path(), &[("MQ__LIMITS__HANDSHAKE_TIMEOUT", "5s")]);
    let peak_bytes = broker.mqd.memory_peak_bytes();
    let huge_record = [&[0x16, 3, 1, 0xff, 0xff][..], &[7; 0xffff]].concat();
    let endless_hello = [&[0x16, 3, 1, 0x40, 0, 1, 0xff, 0xff, 0xff][..], &[7; 0x3ffc]].concat().repeat(64);
    let half_hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
    std::thread::scope(|scope| {
        for port in [broker.mqd.grpc, broker.mqd.admin, broker.peer] {
            for request in [&huge_record[..], &endless_hello, &half_hello, &[0x16], &[]] {
                scope.spawn(move || {
                    let response = exchange(plain(port), request);
                    assert!(response.is_empty() || response.starts_with('\x15'), "no alert: {response:?}");
                });
            }
        }
    });
    assert!(broker.mqd.memory_peak_bytes() < peak_bytes + (16 << 20));
    broker.admin("topic list");
}
