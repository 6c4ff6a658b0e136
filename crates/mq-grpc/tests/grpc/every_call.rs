//! Checks for every call: it is served, and reflection describes it.

use crate::running::{call, connect, reason, start, start_with, within};
use mq_proto::FILE_DESCRIPTOR_SET;
use prost::Message;
use prost_types::FileDescriptorSet;
use std::collections::BTreeSet;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

fn services() -> Vec<(String, Vec<String>)> {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("our own descriptors");
    let services = set.file.iter().flat_map(|file| {
        file.service.iter().map(|service| {
            let methods = service.method.iter().map(|method| method.name().to_owned()).collect();
            (format!("{}.{}", file.package(), service.name()), methods)
        })
    });
    services.collect()
}

/// Each method of a server trait has a default body, so the compiler does not notice one that a service has forgotten.
#[tokio::test]
async fn every_call_is_served() {
    let running = start().await;
    for (service, methods) in services() {
        for method in methods {
            let path = format!("/{service}/{method}");
            let Err(status) = call(running.channel(), path.clone(), ()).await else { continue };

            assert_ne!(status.code(), Code::Unimplemented, "{path} is missing in its `service!`: {status:?}");
            assert_ne!(reason(&status), "UNIMPLEMENTED", "{path}: {status:?}");
            for trailer in ["mq-retriable", "mq-retry-after-ms"] {
                assert!(status.metadata().contains_key(trailer), "{path} has no {trailer}");
            }
        }
    }
    running.stop().await;
}

#[tokio::test]
async fn an_unknown_call_is_refused_with_a_reason_of_the_broker() {
    let running = start().await;
    for path in ["/mq.v1.AdminService/Newer", "/mq.v1.NewerService/Call"] {
        let refused = call(running.channel(), path.to_owned(), ()).await.expect_err("there is no such call");
        assert_eq!((refused.code(), reason(&refused)), (Code::Unimplemented, "UNIMPLEMENTED"));
    }
    running.stop().await;
}

#[tokio::test]
async fn a_removed_call_is_refused_with_its_replacement() {
    let running = start().await;
    for (removed, replacement) in [
        ("QueueService/StreamingPull", "Work"),
        ("GroupService/GroupHeartbeat", "Receive"),
        ("BackupService/SalvageBackup", "skip_damaged"),
        ("StatsService/ListQueueTraffic", "ListQueueStats"),
    ] {
        let refused = call(running.channel(), format!("/mq.v1.{removed}"), ()).await.expect_err(removed);
        assert_eq!((refused.code(), reason(&refused)), (Code::Unimplemented, "UNIMPLEMENTED"));
        assert!(refused.message().contains(replacement), "{refused}");
    }
    running.stop().await;
}

#[tokio::test]
async fn every_service_and_the_whole_report_their_health() {
    let running = start().await;
    let mut health = HealthClient::new(running.channel());
    let services = services().into_iter().map(|(service, _)| service);
    for service in services.chain([String::new()]) {
        let request = HealthCheckRequest { service: service.clone() };
        let status = health.check(request).await.expect("it is known").into_inner().status();
        assert_eq!(status, ServingStatus::Serving, "{service:?}");
    }
    running.stop().await;
}

#[tokio::test]
async fn both_versions_of_reflection_list_every_service() {
    let running = start().await;
    let expected: BTreeSet<String> = services().into_iter().map(|(service, _)| service).collect();
    macro_rules! listed {
        ($version:ident) => {{
            use tonic_reflection::pb::$version as pb;
            let request = pb::ServerReflectionRequest {
                message_request: Some(pb::server_reflection_request::MessageRequest::ListServices(
                    String::new(),
                )),
                ..Default::default()
            };
            let mut client = pb::server_reflection_client::ServerReflectionClient::new(running.channel());
            let mut responses = client
                .server_reflection_info(tokio_stream::once(request))
                .await
                .expect("served")
                .into_inner();
            let response = within(responses.message()).await.expect("no failure").expect("a response");
            match response.message_response.expect("a response") {
                pb::server_reflection_response::MessageResponse::ListServicesResponse(list) => {
                    list.service.into_iter().map(|service| service.name).collect::<BTreeSet<_>>()
                }
                other => panic!("{other:?}"),
            }
        }};
    }
    for listed in [listed!(v1), listed!(v1alpha)] {
        assert!(listed.is_superset(&expected), "{listed:?}");
        assert!(listed.contains("grpc.health.v1.Health"));
    }
    running.stop().await;
}

#[tokio::test]
async fn a_request_above_the_size_limit_is_refused_and_the_connection_stays_open() {
    let limits = mq_port::Limits { request_bytes_max: 100_000, ..mq_port::Limits::default() };
    let running = start_with(limits).await;
    running.create("orders", 1).await;
    let sized = |bytes: usize| crate::running::to_partition("orders", 0, &["x".repeat(bytes).as_str()]);
    let refused = running.producer().produce(sized(200_000)).await.expect_err("it is too large");
    assert_eq!((refused.code(), reason(&refused)), (Code::InvalidArgument, "BATCH_TOO_LARGE"));
    let said = refused.message();
    assert!(said.starts_with("the request has 200"), "the size that came: {said}");
    assert!(said.ends_with(" bytes; the broker's limits.request_bytes_max is 100000"), "{said}");
    // These requests have the largest size, and there are more of them than the memory allows at once. They wait for
    // each other, and all succeed.
    let mut calls = Vec::new();
    for _ in 0..40 {
        let (mut producer, request) = (running.producer(), sized(150_000));
        calls.push(tokio::spawn(async move { producer.produce(request).await.map(|_| ()) }));
    }
    for call in calls {
        within(call).await.expect("no panic").expect("it is within the limit");
    }
    running.stop().await;
}

/// The headers of a failed call that a browser can read.
#[tokio::test]
async fn a_browser_may_read_the_reason() {
    let mut grpc = mq_grpc::Grpc::default();
    grpc.http.allowed_origins.push("http://page.example".to_owned());
    let running = crate::running::start_as(grpc).await;
    let address = running.url.trim_start_matches("http://").to_owned();
    let mut socket = tokio::net::TcpStream::connect(&address).await.expect("the server accepts");
    let body = [0, 0, 0, 0, 0]; // an empty message
    let head = format!(
        "POST /mq.v1.AdminService/DescribeTopic HTTP/1.1\r\nhost: {address}\r\norigin: http://page.example\r\n\
         content-type: application/grpc-web+proto\r\nx-grpc-web: 1\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    );
    socket.write_all(head.as_bytes()).await.expect("it is sent");
    socket.write_all(&body).await.expect("it is sent");
    let mut response = Vec::new();
    within(socket.read_to_end(&mut response)).await.expect("it is answered");
    let response = String::from_utf8_lossy(&response).to_lowercase();
    assert!(response.contains("mq-reason"), "{response}");
    assert!(
        response.contains("access-control-expose-headers")
            && response.contains("access-control-allow-origin")
    );
    for exposed in ["grpc-status-details-bin", "mq-retriable", "mq-retry-after-ms"] {
        assert!(response.contains(exposed), "{exposed} in {response}");
    }
    drop(socket);
    drop(connect(&running.url).await);
    running.stop().await;
}
