//! What is written is read again, for every API in every version.

use super::random::{message, message_with_all_fields};
use super::{Random, receive, without_length};
use crate::{Request, for_each_api, read_response, write_request, write_response};

const SEEDS: u64 = 20;

#[test]
fn every_message_comes_back_without_the_fields_that_its_version_lacks() {
    for_each_api!(api => round_trip::<api::Request>());
}

fn round_trip<R: Request<Response: Random> + Random>() {
    for version in R::API.versions {
        for seed in 0..SEEDS {
            let case = format!("{} {version}, seed {seed}", R::API.name);

            let frame = write_request::<R>(version, 7, "test", &message_with_all_fields(version, seed));
            assert_eq!(receive::<R>(without_length(frame)), Ok(message(version, seed)), "{case}");

            let frame = write_response::<R>(version, 7, &message_with_all_fields(version, seed));
            let read = read_response::<R>(version, without_length(frame));
            assert_eq!(read, Ok((7, message(version, seed))), "{case}");
        }
    }
}
