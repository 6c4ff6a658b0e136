//! What a client does when brokers cannot be reached.

use std::time::Duration;

use mq_client::{Client, ClientError, Options, v1::Topic};
use tokio::net::TcpSocket;

use crate::peer::run;

fn bound_to(endpoint: &str) -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("sockets have this option");
    socket.bind(endpoint.parse().expect("an address")).expect("loopback is there");
    socket
}

/// A loopback address on which nothing listens. The socket keeps other tests from getting its port.
fn free_endpoint() -> (String, TcpSocket) {
    let socket = bound_to("127.0.0.1:0");
    (socket.local_addr().expect("it is bound").to_string(), socket)
}

/// A client that was connected to the first endpoint, on which nothing listens any more.
async fn abandoned(endpoints: &[&str]) -> Client {
    let _listener = bound_to(endpoints[0]).listen(1).expect("nobody else listens there");
    let options = Options { silence_timeout: Duration::from_millis(100), ..Options::default() };
    Client::connect(endpoints, options).await.expect("it listens")
}

/// The first certain outcome of a call. Calls before it were sent on a connection that was not known to be broken.
async fn describe(client: &Client) -> Result<Topic, ClientError> {
    loop {
        match client.describe_topic("t").await {
            Err(error) if error.outcome_unknown() => {}
            outcome => return outcome,
        }
    }
}

#[test]
fn the_error_for_a_refused_connection_names_the_endpoint_and_a_solution() {
    run(async {
        let (endpoint, _socket) = free_endpoint();
        let error = Client::connect([&endpoint], Options::default()).await.expect_err("nobody listens there");
        assert_eq!(
            error.to_string(),
            format!("could not reach {endpoint}: connection refused; is mqd running?")
        );
        assert!(error.retriable() && !error.outcome_unknown());
    });
}

#[test]
fn all_endpoints_are_tried_and_are_in_the_error() {
    run(async {
        let ((first, _first), (second, _second)) = (free_endpoint(), free_endpoint());
        let error =
            Client::connect([&first, &second], Options::default()).await.expect_err("nobody listens there");
        let ClientError::Unreachable { attempts } = error else { panic!("{error}") };
        let tried: Vec<_> = attempts.iter().map(|attempt| attempt.endpoint.as_str()).collect();
        assert_eq!(tried, [first.as_str(), second.as_str()]);
    });
}

#[test]
fn an_invalid_endpoint_is_rejected() {
    run(async {
        for bad in ["local host", ":9650", "127.0.0.1:", "127.0.0.1:99999", "", "https://127.0.0.1:9650"] {
            let error = Client::connect([bad], Options::default()).await.expect_err(bad);
            assert!(matches!(error, ClientError::BadEndpoint { .. }), "{bad}: {error}");
        }
    });
}

#[test]
fn a_call_fails_when_every_endpoint_was_tried_once() {
    run(async {
        let free = [free_endpoint(), free_endpoint(), free_endpoint()];
        let [first, second, third] = free.each_ref().map(|(endpoint, _)| endpoint.as_str());
        let error = describe(&abandoned(&[first, second, third]).await).await.expect_err("nobody listens");
        let ClientError::Unreachable { attempts } = error else { panic!("{error}") };
        let tries = |endpoint| attempts.iter().filter(|attempt| attempt.endpoint == endpoint).count();
        assert_eq!([first, second, third].map(tries), [1, 1, 1]);
    });
}
