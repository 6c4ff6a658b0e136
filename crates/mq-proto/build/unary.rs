//! Sends the unary calls of the generated clients and servers through `src/unary.rs`, which says why. Only bodies of
//! functions change. If tonic generates other code one day, the build fails here.

const CODEC: &str = "let codec = crate::codec::BoundedCodec::default();";
const CLIENT_CALL: &str = "self.inner.unary(req, path, codec)";
const SERVER_CALL: &str = "let res = grpc.unary(method, req).await;
                        Ok(res)
                    };
                    Box::pin(fut)";

/// Rewrites each of the `unary_count` calls, in its client and in its server.
pub(crate) fn with_shared_path(code: &str, unary_count: usize) -> String {
    let client = [(CODEC, ""), (CLIENT_CALL, "crate::unary::call(&mut self.inner, req, path)")];
    let server = [
        ("let fut = async move {", "{"),
        (CODEC, "let (method, codec) = crate::unary::box_method(method);"),
        ("let mut grpc", "let grpc"),
        (SERVER_CALL, "crate::unary::serve(grpc, method, req) }"),
    ];

    let code = rewrite_calls(code, CLIENT_CALL, &client, unary_count);
    rewrite_calls(&code, SERVER_CALL, &server, unary_count)
}

/// At each `call`, replaces the nearest occurrence of each text that stands before the call's end.
fn rewrite_calls(code: &str, call: &str, replacements: &[(&str, &str)], expected_count: usize) -> String {
    assert_eq!(code.matches(call).count(), expected_count, "tonic generates other code than {call:?}");

    let mut rewritten = String::new();
    for part in code.split_inclusive(call) {
        let mut part = part.to_owned();
        if part.ends_with(call) {
            for (old, new) in replacements {
                let start = part.rfind(old).unwrap_or_else(|| panic!("tonic's code lacks {old:?}"));
                part.replace_range(start..start + old.len(), new);
            }
        }
        rewritten += &part;
    }
    rewritten
}
