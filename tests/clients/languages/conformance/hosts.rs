//! A library inside a larger program: beside its tracing, its contexts and proxy settings, many workers, and its tests.

use crate::remote::Remote;
use crate::scene::Scene;
use mq_tests::process::{free_address, program, scratch};
use mq_tests::secured::Secured;
use mq_wait::{require, wait_for};
use std::net::TcpStream;

const SEND_KINDS: [&str; 3] = ["wait", "once", "atomic"];

/// Neither a caller's ambient state nor the machine's proxy settings reach the client's calls, and handlers do not inherit
/// the state of the caller that has opened the connection. The broker is reached with TLS by its IP address.
pub(crate) fn ambient_state(scene: &mut Scene) {
    let dir = scratch();
    let broker = Secured::start(dir.path(), &[]);
    broker.admin("topic create ambient");
    let password = std::fs::read_to_string(broker.certs.join("admin.password")).expect("it was generated");
    let closed = free_address();

    let mut remote = Remote::start_with(scene, |command| {
        command.env("MQ_BROKERS", broker.mqd.grpc.to_string()).env("MQ_CA", broker.certs.join("ca.crt"));
        command.env("MQ_USER", "admin").env("MQ_PASSWORD", password.trim());
        for name in ["grpc_proxy", "https_proxy", "http_proxy", "HTTPS_PROXY"] {
            command.env(name, format!("http://{closed}"));
        }
        for name in ["no_grpc_proxy", "no_proxy", "NO_PROXY"] {
            command.env_remove(name);
        }
        let proxy = format!("-Dhttps.proxyHost={} -Dhttps.proxyPort={}", closed.ip(), closed.port());
        command.env("JAVA_TOOL_OPTIONS", format!("{proxy} -Dhttp.nonProxyHosts="));
        // Node.js 26 refuses an IP address as the TLS server name, which older versions only deprecate.
        command.env("NODE_OPTIONS", "--throw-deprecation")
    });

    let mut caller = remote.start_caller();
    caller.run("send ambient first wait");
    remote.main.run("work ambient 4 0 0");
    remote.main.run("consume ambient");
    remote.next("record ambient first").assert_replies("ambient", "unset");

    for how in SEND_KINDS {
        caller.run(&format!("send ambient {how} {how}"));
        remote.next(&format!("job ambient {how}")).assert_replies("ambient", "unset");
        remote.next(&format!("record ambient {how}")).assert_replies("ambient", "unset");
    }
    caller.assert_replies("ambient", "set");
}

/// A trace runs from each kind of send to the worker and the consumer of its record, and on through a handler's own send.
pub(crate) fn traces(scene: &mut Scene) {
    scene.create_topic(1);
    let mut remote = Remote::start_with(scene, |command| command.env("TRACE", "1"));
    remote.main.run("work traces 4 0 0");
    remote.main.run("consume traces");

    let mut trace_ids = Vec::new();
    for how in SEND_KINDS {
        let mut caller = remote.start_caller();
        let trace_id = caller.ask("trace");
        assert!(trace_id.len() == 32 && !trace_ids.contains(&trace_id), "{trace_id} after {trace_ids:?}");
        caller.run(&format!("send traces {how} {how}"));
        remote.next(&format!("job traces {how}")).run("send traces result wait");

        for handler in
            [format!("record traces {how}"), "record traces result".into(), "job traces result".into()]
        {
            remote.next(&handler).assert_replies("trace", &trace_id);
        }
        trace_ids.push(trace_id);
    }

    // A program's own retry of a keyed call has another trace, and is a repeat nevertheless.
    remote.start_caller().run("send traces once once");

    let records = scene.records(0);
    assert_eq!(records.len(), 2 * trace_ids.len());
    for (index, record) in records.iter().enumerate() {
        let [header] = &record.headers[..] else { panic!("{record:?}") };
        assert_eq!(header.key, "traceparent");
        assert!(header.value().starts_with(format!("00-{}-", trace_ids[index / 2]).as_bytes()), "{record:?}");
    }
}

/// One client has more workers than a connection has streams. All of them start, and a send still gets through.
pub(crate) fn many_workers(scene: &mut Scene) {
    const COUNT: usize = 300;
    scene.create_topic(1);
    scene.configure_queue(&[]);
    let mut remote = Remote::start(scene);
    for _ in 0..COUNT {
        remote.main.run("work crowd 1 0 0");
    }
    scene.wait_for_queue(|queue| queue.consumers.len() == COUNT);

    remote.main.run("send crowd a wait");
    remote.next("job crowd a").succeed();
    scene.wait_until_settled(1);
}

/// A value of any byte-like type is stored exactly, or is refused.
pub(crate) fn byte_types(scene: &mut Scene) {
    scene.create_topic(1);
    let stored_count = Remote::start(scene).main.ask("bytes bytes").parse().expect("the reply is a number");

    assert!(stored_count > 0);
    let values = Vec::from_iter(scene.records(0).iter().map(|record| record.value().to_vec()));
    assert_eq!(values, vec![[1, 2, 3, 4]; stored_count]);
}

/// The library's test broker ends with its test, even if that is killed and runs no cleanup.
pub(crate) fn test_broker(scene: &mut Scene) {
    let mut remote = Remote::start_with(scene, |command| command.env("MQD", program("mqd")));
    let address = remote.main.ask("broker");
    assert!(TcpStream::connect(&address).is_ok(), "no broker is at {address}");

    drop(remote.program);
    wait_for(|| {
        require(TcpStream::connect(&address).is_err(), format!("the broker at {address} still runs"))
    });
}
