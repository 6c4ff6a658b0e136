//! Finds what a request is for, by its method and path.

use crate::console::File;
use crate::refusal::Refusal;
use crate::{Request, connect};
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use prost_reflect::MethodDescriptor;

/// The segments of the longest path.
const SEGMENTS_MAX: usize = 8;
const UNKNOWN: &str = "there is no such route; /openapi.json lists them, and / is the console. /metrics, /livez and \
                       /readyz are on the admin port (admin.listen)";

pub(crate) enum Route {
    /// Needs no login.
    File(File),
    Api(Endpoint),
}

pub(crate) enum Endpoint {
    OpenApi,
    Call(MethodDescriptor),
    Produce { topic: String },
    Batch { topic: String },
    Read { topic: String },
    Pull { topic: String, group: String },
    Ack { topic: String, group: String },
    Job { topic: String, id: String, action: JobAction },
    Management { path: Vec<String> },
}

#[derive(Clone, Copy)]
pub(crate) enum JobAction {
    Enqueue,
    Status,
    Cancel,
    Reschedule,
}

impl Route {
    /// No route for GET may change anything: links from other sites pass the guard.
    pub(crate) fn of(request: &Request) -> Result<Route, Refusal> {
        let path = request.uri().path();
        // Split before decoding, because `%2F` is part of a name.
        let segments = path.strip_suffix('/').unwrap_or(path).split('/').skip(1).take(SEGMENTS_MAX + 1);
        let segments: Result<Vec<_>, _> =
            segments.map(|segment| percent_decode_str(segment).decode_utf8()).collect();
        let segments = segments.map_err(|_| Refusal::invalid("path", "it is not UTF-8"))?;
        let unknown = || Refusal::invalid("path", UNKNOWN).with_code(StatusCode::NOT_FOUND);
        let is_get = matches!(*request.method(), Method::GET | Method::HEAD);
        let job = |topic: &str, id: &str, action| {
            Route::Api(Endpoint::Job { topic: topic.into(), id: id.into(), action })
        };
        let (allowed, route) = match *Vec::from_iter(segments.iter().map(|segment| &**segment)) {
            [] => ("GET, HEAD", Route::File(File::Page)),
            ["console", name] => ("GET, HEAD", Route::File(File::named(name).ok_or_else(unknown)?)),
            ["api", ref path @ ..] => {
                let path = path.iter().map(|segment| (*segment).to_owned()).collect();
                ("GET, HEAD, POST, PUT, DELETE", Route::Api(Endpoint::Management { path }))
            }
            ["openapi.json"] => ("GET, HEAD", Route::Api(Endpoint::OpenApi)),
            ["v1", "topics", topic, "records"] if is_get => {
                ("GET, HEAD", Route::Api(Endpoint::Read { topic: topic.into() }))
            }
            ["v1", "topics", topic, "records"] => {
                ("GET, HEAD, POST", Route::Api(Endpoint::Produce { topic: topic.into() }))
            }
            ["v1", "topics", topic, "batch"] => ("POST", Route::Api(Endpoint::Batch { topic: topic.into() })),
            ["v1", "topics", topic, "jobs", id] if is_get => ("GET, HEAD", job(topic, id, JobAction::Status)),
            ["v1", "topics", topic, "jobs", id] => ("GET, HEAD, POST", job(topic, id, JobAction::Enqueue)),
            ["v1", "topics", topic, "jobs", id, "cancel"] => ("POST", job(topic, id, JobAction::Cancel)),
            ["v1", "topics", topic, "jobs", id, "reschedule"] => {
                ("POST", job(topic, id, JobAction::Reschedule))
            }
            ["v1", "queues", topic, group, "pull"] => {
                ("POST", Route::Api(Endpoint::Pull { topic: topic.into(), group: group.into() }))
            }
            ["v1", "queues", topic, group, "ack"] => {
                ("POST", Route::Api(Endpoint::Ack { topic: topic.into(), group: group.into() }))
            }
            [service, method] => {
                ("POST", Route::Api(Endpoint::Call(connect::method(service, method).ok_or_else(unknown)?)))
            }
            _ => return Err(unknown()),
        };
        match allowed.split(", ").any(|method| method == request.method()) {
            true => Ok(route),
            false => Err(Refusal::wrong_method(allowed)),
        }
    }
}
