//! What is stored and delivered, and what ends a connection.

use crate::socket::{Socket, greeting, serve, socket_type, start};
use mq_zmtp::frames::Traffic;

const MIB: usize = 1 << 20;

#[tokio::test]
async fn a_worker_that_goes_loses_only_what_it_has_confirmed() {
    let mut server = start().await;
    let address = serve(&mut server, "t").await;
    let (mut push, mut first) =
        (Socket::connect(address, "PUSH").await, Socket::connect(address, "PULL").await);
    push.send("confirmed").await;
    assert_eq!(first.receive().await, "confirmed");
    first.confirm().await;
    first.ping().await;
    let messages = ["", "|", "key|value", "key|a||b|value", &"large".repeat(150_000)];
    for message in messages {
        push.send(message).await;
        assert!(first.receive().await == message);
    }
    drop(first);
    let mut second = Socket::connect(address, "PULL").await;
    for message in messages {
        assert!(second.receive().await == message);
    }
}

#[tokio::test]
async fn a_worker_confirms_its_first_records_one_by_one_and_an_old_one_gets_no_ping() {
    let mut server = start().await;
    let address = serve(&mut server, "t").await;
    let mut push = Socket::connect(address, "PUSH").await;
    push.write(b"\0\x01a\0\x01b\0\x01c").await;
    let mut first = Socket::connect(address, "PULL").await;
    assert_eq!(first.receive().await, "a");
    first.confirm().await;
    first.command("PING", b"\0\0").await;
    while !matches!(first.next().await.expect("it is open"), Traffic::Command(name, _) if name == "PONG") {}
    drop(first);

    let mut old = Socket::connect(address, "old PULL").await;
    for expected in ["b", "c"] {
        assert_eq!(old.next().await, Some(Traffic::Message(vec![expected.into()])));
    }
    drop(old);
    let mut last = Socket::connect(address, "PULL").await;
    push.send("d").await;
    assert_eq!(last.receive().await, "d");
}

#[tokio::test]
async fn a_worker_that_confirms_nothing_leaves_the_rest_to_others() {
    let mut server = start().await;
    let address = serve(&mut server, "t").await;
    let (mut push, mut busy) =
        (Socket::connect(address, "PUSH").await, Socket::connect(address, "PULL").await);
    for number in 0..300 {
        push.send(&number.to_string()).await;
    }
    for number in 0..256 {
        assert_eq!(busy.receive().await, number.to_string());
    }
    assert_eq!(Socket::connect(address, "PULL").await.receive().await, "256");
}

#[tokio::test]
async fn subscriptions_are_a_set_of_prefixes_in_either_form() {
    let mut server = start().await;
    let address = serve(&mut server, "t").await;
    assert_eq!(Socket::connect(address, "XPUB").await.expect("SUBSCRIBE").await, "");
    let mut publisher = Socket::connect(address, "old PUB").await;
    assert_eq!(publisher.receive().await, "\x01");
    let (mut new, mut old) =
        (Socket::connect(address, "SUB").await, Socket::connect(address, "old XSUB").await);
    for (is_new, prefix) in [(true, "a"), (true, "abc"), (true, "b"), (true, "b"), (false, "b")] {
        new.command(if is_new { "SUBSCRIBE" } else { "CANCEL" }, prefix.as_bytes()).await;
        old.send(&format!("{}{prefix}", char::from(u8::from(is_new)))).await;
    }
    tokio::join!(new.ping(), old.ping());
    for message in ["b", "", "abd", "c|a", "abc|x"] {
        publisher.send(message).await;
    }
    for subscriber in [&mut new, &mut old] {
        assert_eq!([subscriber.receive().await, subscriber.receive().await], ["abd", "abc|x"]);
    }
    for number in 0..20_000 {
        new.command("SUBSCRIBE", format!("{number}.").as_bytes()).await;
    }
    new.ping().await;
    publisher.send("19999.").await;
    assert_eq!(new.receive().await, "19999.");
    for number in 0..9_000 {
        new.command("SUBSCRIBE", format!("{number:4000}").as_bytes()).await;
    }
    assert_eq!(new.next().await, None);
}

#[tokio::test]
async fn a_bad_frame_ends_its_connection_and_the_messages_before_it_are_stored() {
    let mut server = start().await;
    let address = serve(&mut server, "t").await;
    let mut worker = Socket::connect(address, "PULL").await;
    Socket::connect(address, "PUSH").await.write(b"\x01\x0aunfinished\0\x09val").await;
    for bad in [&b"\x02\xff\xff\xff\xff\xff\xff\xff\xff"[..], b"\x06\0\0\0\0\0\x10\0\0", b"\x80\0", b"\x04\0"]
    {
        let mut push = Socket::connect(address, "PUSH").await;
        push.write(&[b"\0\x06before", bad, b"\0\x05after"].concat()).await;
        assert_eq!((push.next().await, worker.receive().await.as_str()), (None, "before"));
    }
}

#[tokio::test]
async fn a_message_above_the_default_of_kafka_arrives_also_through_an_existing_topic() {
    let mut server = start().await;
    server.local().publishing().open_topic("existing", Some(1), [].into()).await.unwrap();
    for topic in ["new", "existing"] {
        let address = serve(&mut server, topic).await;
        let mut push = Socket::connect(address, "PUSH").await;
        let (mut worker, mut subscriber) =
            (Socket::connect(address, "old PULL").await, Socket::connect(address, "SUB").await);
        subscriber.command("SUBSCRIBE", b"").await;
        subscriber.ping().await;
        let in_frames = vec!["y".repeat(MIB / 2); 5].join("|");
        let messages = ["x".repeat(2 * MIB), "behind".to_owned(), in_frames, "z".repeat(6 * MIB)];
        for message in &messages {
            push.send(message).await;
        }
        for message in &messages {
            assert!(worker.receive().await == *message && subscriber.receive().await == *message);
        }
    }
}

#[tokio::test]
async fn a_message_that_cannot_be_stored_is_counted_and_those_behind_it_arrive() {
    let mut server = start().await;
    let configs = [("max.message.bytes", "2000"), ("cleanup.policy", "compact")];
    let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    server.local().publishing().open_topic("t", Some(1), configs).await.unwrap();
    let address = serve(&mut server, "t").await;
    let (mut push, mut subscriber) =
        (Socket::connect(address, "PUSH").await, Socket::connect(address, "SUB").await);
    subscriber.command("SUBSCRIBE", b"").await;
    subscriber.ping().await;
    let refused = [
        format!("key|{}", "x".repeat(3 * MIB)),
        format!("key|{}|further|frames", "x".repeat(3_000)),
        // Too large only with the overhead of a record.
        format!("key|{}", "x".repeat(1_990)),
        "key|".repeat(1_100),
        "no key".to_owned(),
    ];
    for (number, message) in refused.iter().enumerate() {
        push.send(message).await;
        push.send(&format!("{number}|behind")).await;
    }
    for number in 0..refused.len() {
        assert_eq!(subscriber.receive().await, format!("{number}|behind"));
    }
    let page = server.broker.metrics().encode();
    let errors = page.lines().filter(|line| line.starts_with("mq_errors_total"));
    let counts = errors.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap());
    assert_eq!(counts.sum::<usize>(), refused.len(), "{page}");
}

#[tokio::test]
async fn other_versions_mechanisms_and_types_are_refused() {
    let mut server = start().await;
    let address = serve(&mut server, "t").await;
    for bad in [&b"GET / HTTP/1.1\r\n"[..], b"\xff\0\0\0\0\0\0\0\x01\x7f\x01", &greeting(1, "CURVE")] {
        assert!(Socket::greet(address, bad).await.is_none());
    }
    let mut request = Socket::greet(address, &greeting(1, "NULL")).await.unwrap();
    request.command("READY", &socket_type("REQ")).await;
    assert!(request.expect("ERROR").await[1..].starts_with(b"mq serves only PUSH"));
    assert!(server.local().topic("t").is_err());
}
