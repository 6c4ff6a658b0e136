//! Resumes a search with its token, through the Rust client and as a JSON call.

use super::reader::End;
use super::scene::{PASSWORD, TOPIC, Target};
use super::sockets::json_search;
use mq_client::{Client, Credentials, Options, v1};
use serde_json::json;

/// Searches that have returned the offsets 0 and 1.
pub(super) struct FirstPage {
    target: Target,
    client: Client,
    next_request: v1::SearchRequest,
    json_response: String,
}

impl FirstPage {
    pub(super) async fn read(target: Target) -> FirstPage {
        let options =
            Options { credentials: Some(Credentials::password("ada", PASSWORD)), ..Options::default() };
        let client = Client::connect([target.grpc.to_string()], options).await.expect("the port is open");
        let mut request = v1::SearchRequest { topic: TOPIC.to_owned(), max_matches: 2, ..Default::default() };
        let mut search = client.search(request.clone()).await.expect("the topic is readable");
        while let Some(response) = search.next().await.expect("the topic is readable") {
            request.resume = response.remaining;
            request.resume_token = response.resume_token;
        }

        let json_response = json_search(target, "", &json!({"topic": TOPIC, "maxMatches": 2})).await;
        FirstPage { target, client, next_request: request, json_response }
    }

    pub(super) async fn resume(self) -> [Result<(), End>; 2] {
        let resumed = self.client.search(self.next_request).await;
        let of_client = resumed.map(drop).map_err(|error| End::of(error.reason().as_str_name()));

        let token = header(&self.json_response, "mq-resume-token").expect("every search has a token");
        let request = json!({"topic": TOPIC, "resume": [{"fromOffset": 2}]});
        let response = json_search(self.target, &format!("mq-resume-token: {token}\r\n"), &request).await;
        let by_field = json!({"topic": TOPIC, "resume": [{"fromOffset": 2}], "resumeToken": token});
        let field_response = json_search(self.target, "", &by_field).await;
        assert!(
            self.json_response.contains(&format!(r#""resumeToken":"{token}""#)),
            "{}",
            self.json_response
        );
        assert_eq!(header(&field_response, "mq-reason"), header(&response, "mq-reason"));

        let of_json = header(&response, "mq-reason").map(End::of).map_or(Ok(()), Err);
        [of_client, of_json]
    }
}

fn header<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}
