//! What a client does when brokers cannot be reached.

use mq_client::{Client, ClientError, Options, v1::Topic};
use tokio::net::TcpSocket;

use crate::peer::{Peer, run};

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
    Client::connect(endpoints, Options::default()).await.expect("it listens")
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
        for bad in ["localhost", ":9650", "127.0.0.1:", "127.0.0.1:99999", "", "https://127.0.0.1:9650"] {
            let error = Client::connect([bad], Options::default()).await.expect_err(bad);
            assert!(matches!(error, ClientError::BadEndpoint { .. }), "{bad}: {error}");
        }
    });
}

#[test]
fn a_client_that_loses_its_broker_goes_on_with_the_next_one_that_listens() {
    run(async {
        let ((first, _first), (second, _second)) = (free_endpoint(), free_endpoint());
        let third = Peer::new().connect().await.endpoint();
        let client = abandoned(&[&first, &second, &third]).await;
        assert_eq!(client.endpoint(), first);
        assert_eq!(describe(&client).await.expect("the third responds").name, "t");
        assert_eq!(client.endpoint(), third);
    });
}

#[test]
fn the_broker_that_was_lost_is_tried_last() {
    run(async {
        let free = [free_endpoint(), free_endpoint(), free_endpoint()];
        let [first, second, third] = free.each_ref().map(|(endpoint, _)| endpoint.as_str());
        let error = describe(&abandoned(&[first, second, third]).await).await.expect_err("nobody listens");
        let ClientError::Unreachable { attempts } = error else { panic!("{error}") };
        let tried: Vec<_> = attempts.iter().map(|attempt| attempt.endpoint.as_str()).collect();
        assert_eq!(tried, [second, third, first]);
    });
}
