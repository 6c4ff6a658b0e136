//! Lets the server traits gain calls without breaking the programs that implement them.
//!
//! Every method gets a default body, which answers `UNIMPLEMENTED`. An associated type can have no default in stable Rust,
//! so a new streaming call returns a `BoxStream` instead. tonic's own `generate_default_stubs` would also remove the
//! associated types that programs already define.

/// The associated types that were released, by trait. This list never grows: every implementation must define them all.
const RELEASED_STREAM_TYPES: [(&str, &str); 8] = [
    ("BackupService", "VerifyBackupStream"),
    ("ConsumerService", "FetchStreamStream"),
    ("ConsumerService", "ReadStream"),
    ("GroupService", "ConsumeStream"),
    ("ProducerService", "ProduceStreamStream"),
    ("ProducerService", "WatchUnresolvedStream"),
    ("QueueService", "StreamingPullStream"),
    ("SearchService", "SearchStream"),
];

// These go by the indentation of the formatted code, in which each trait stands in a module of its own.
const TRAIT_START: &str = "\n    pub trait ";
const TRAIT_END: &str = "\n    }";
const METHOD_START: &str = "\n        async fn ";
const TYPE_START: &str = "\n        type ";

const DEFAULT_BODY: &str = r#" {
            Err(tonic::Status::unimplemented("this server does not implement the call"))
        }"#;

/// Rewrites each server trait in the code that tonic has generated.
pub(crate) fn with_defaults(code: &str) -> String {
    let mut parts = code.split(TRAIT_START);
    let mut rewritten = parts.next().unwrap_or_default().to_owned();
    assert!(rewritten.len() < code.len(), "tonic has generated no server trait");

    for server in parts {
        rewritten += TRAIT_START;
        rewritten += &with_default_bodies(&with_boxed_streams(server));
    }
    rewritten
}

/// `server` is the code from the name of one trait up to the next trait.
fn with_default_bodies(server: &str) -> String {
    let (definition, rest) = server.split_once(TRAIT_END).expect("a trait ends");
    let mut parts = definition.split(METHOD_START);
    let mut rewritten = parts.next().unwrap_or_default().to_owned();

    for method in parts {
        rewritten += METHOD_START;
        rewritten += &method.replacen(';', DEFAULT_BODY, 1);
    }
    rewritten + TRAIT_END + rest
}

/// Replaces each associated type that was not released, in the trait and in the dispatch that follows it.
fn with_boxed_streams(server: &str) -> String {
    let service = before(server, ":");
    let definition = before(server, TRAIT_END);
    let mut rewritten = server.to_owned();

    for (start, _) in definition.match_indices(TYPE_START) {
        let declaration = before(&definition[start..], ";");
        let name = before(&declaration[TYPE_START.len()..], ":");
        if RELEASED_STREAM_TYPES.contains(&(service, name)) {
            continue;
        }

        let comment_start = definition[..start].rfind('\n').expect("a line of comment precedes the type");
        rewritten = rewritten.replacen(&definition[comment_start..=start + declaration.len()], "", 1);

        let (_, item) = declaration.split_once("Result<").expect("a stream yields results");
        let boxed = format!("tonic::codegen::BoxStream<{}>", before(item, ",").trim());
        for owner in ["Self", "T"] {
            // The character after the name keeps `FetchStream` from matching in `FetchStreamStream`.
            for end in ['>', ',', ';'] {
                rewritten = rewritten.replace(&format!("{owner}::{name}{end}"), &format!("{boxed}{end}"));
            }
        }
    }
    rewritten
}

fn before<'a>(code: &'a str, end: &str) -> &'a str {
    let (start, _) = code.split_once(end).unwrap_or_else(|| panic!("tonic's code lacks {end:?}"));
    start
}
