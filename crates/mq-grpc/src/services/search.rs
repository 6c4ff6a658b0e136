//! SearchService: the matches and the progress of a [`Search`], as a stream.

use super::convert::{offset_spec, topic_id, topic_id_bytes, topic_name};
use super::describe::signed;
use super::record;
use super::response_stream::{Responses, client_gone, stream_with_permits, until_stopped};
use crate::call::Call;
use crate::status::{Answer, counted};
use http::HeaderMap;
use mq_broker::api::{Error, invalid};
use mq_broker::reader::CutsSeen;
use mq_broker::search::{Match, Query, Remaining, Search, TURN_BYTES_MAX};
use mq_port::{COPIES, FollowedPartitions, ResponsePermit};
use mq_proto::v1;
use mq_proto::v1::search_service_server::SearchService;
use prost::Message;
use tokio::sync::mpsc;

/// Serves SearchService.
pub(crate) struct Searches;

service! {
    impl SearchService for Searches;
    search(v1::SearchRequest, resume_token) -> Responses<v1::SearchResponse>;
}

/// The HTTP API decodes a response again, which makes one more copy.
const SEARCH_COPIES: usize = COPIES + 1;

/// The header with the same value as the field `resume_token`: which truncations a search's ranges account for.
pub const RESUME_TOKEN: &str = "mq-resume-token";

fn resume_token(headers: &HeaderMap) -> Option<String> {
    headers.get(RESUME_TOKEN).map(|token| token.to_str().unwrap_or_default().to_owned())
}

fn parse_token(call: &Call, token: &str) -> Result<CutsSeen, Error> {
    CutsSeen::from_token(&call.broker, token)
        .ok_or_else(|| invalid("resume_token", "expected the token of an earlier search, unchanged"))
}

/// Starts a search. An invalid request fails here, before the stream begins.
async fn search(
    call: &Call,
    request: v1::SearchRequest,
    header_token: Option<String>,
) -> Answer<tonic::Response<Responses<v1::SearchResponse>>> {
    let call = call.clone().with_isolation(request.isolation_level)?;
    call.check_count(request.partitions.len().max(request.resume.len()).max(1))?;
    let token =
        if request.resume_token.is_empty() { header_token } else { Some(request.resume_token.clone()) };
    let cuts_seen = token.map(|token| parse_token(&call, &token)).transpose()?;
    let search = Search::open(&call.broker, query(request, cuts_seen)?).await.map_err(counted)?;
    let token = search.cuts_seen().to_token(&call.broker);
    let header =
        token.parse().or(Err(Error::Internal { what: "the cluster's id is not valid in a header" }))?;

    let mut response = tonic::Response::new(stream_with_permits(&call, |responses| {
        until_stopped(call.clone(), run(call.clone(), search, token, responses))
    }));
    response.metadata_mut().insert(RESUME_TOKEN, header);
    Ok(response)
}

async fn run(
    call: Call,
    mut search: Search,
    resume_token: String,
    responses: mpsc::Sender<(v1::SearchResponse, ResponsePermit)>,
) -> Answer<()> {
    let mut followed = FollowedPartitions::default();
    call.budget.follow(search.remaining().len(), &mut followed)?;
    let (mut matches, mut permit) = (Vec::new(), call.budget.acquire(TURN_BYTES_MAX).await);
    loop {
        let response = response(&search, matches, resume_token.clone());
        // While the client does not receive, the permit stands for the matches that wait in the search too.
        permit.shrink(
            SEARCH_COPIES * response.encoded_len() + size_of_val(&*response.matches) + search.held_bytes(),
        );
        responses.send((response, permit)).await.map_err(|_| client_gone())?;
        if search.is_done() {
            return Ok(());
        }
        let _turn = search.ready().await.map_err(counted)?;
        call.budget.follow(search.remaining().len() - followed.count(), &mut followed)?;
        permit = call.budget.acquire_in_time(TURN_BYTES_MAX).await?;
        (search, matches) = permit.while_reading(search.turn()).await.map_err(counted)?;
    }
}

fn query(request: v1::SearchRequest, cuts_seen: Option<CutsSeen>) -> Result<Query, Error> {
    let unsigned = |field, number: i64| {
        u64::try_from(number).map_err(|_| invalid(field, format!("{number} is negative")))
    };
    let limit = |field, number| unsigned(field, number).map(|limit| (limit > 0).then_some(limit));
    let resume = request.resume.iter().map(|range| {
        let to = range.to_offset.map(|offset| unsigned("resume", offset)).transpose()?;
        Ok((i64::from(range.partition), Remaining { from: unsigned("resume", range.from_offset)?, to }))
    });
    Ok(Query {
        topic: topic_name(request.topic)?,
        topic_id: topic_id(&request.topic_id)?,
        partitions: request.partitions.into_iter().map(i64::from).collect(),
        filter: request.filter,
        start: request.start.map(|spec| offset_spec(Some(spec))).transpose()?,
        stop: request.stop.map(|spec| offset_spec(Some(spec))).transpose()?,
        last_offsets: request.last_offsets.map(|count| unsigned("last_offsets", count)).transpose()?,
        by_record_timestamp: request.by_record_timestamp,
        resume: resume.collect::<Result<_, Error>>()?,
        cuts_seen,
        is_backward: request.backward,
        follows: request.follow,
        matches_max: limit("max_matches", request.max_matches)?,
        field_bytes_max: limit("max_field_bytes", request.max_field_bytes.into())?
            .map(|bytes| bytes as usize),
        skips_deleted: request.skip_deleted,
    })
}

fn response(search: &Search, matches: Vec<Match>, resume_token: String) -> v1::SearchResponse {
    let matches = matches.into_iter().map(|found| v1::SearchMatch {
        partition: found.partition.cast_signed(),
        record: Some(record::message(found.record)),
        value_size_bytes: found.value_size_bytes as i32,
        cut: found.is_cut,
    });
    let remaining = search.remaining().map(|(partition, Remaining { from, to })| v1::SearchRange {
        partition: partition.cast_signed(),
        from_offset: signed(from),
        to_offset: to.map(signed),
    });
    let progress = search.progress();
    v1::SearchResponse {
        matches: matches.collect(),
        topic_id: topic_id_bytes(search.topic_id()),
        remaining: remaining.collect(),
        remaining_offsets: signed(search.remaining_offsets()),
        scanned_records: signed(progress.scanned_records),
        scanned_bytes: signed(progress.scanned_bytes),
        skipped_offsets: signed(progress.skipped_offsets),
        resume_token,
    }
}
