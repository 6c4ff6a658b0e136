//! A request of the HTTP API: its target, a filter on the second line, and then its body.
//!
//! Nothing may panic. A line of a batch that was read is a JSON object, and a filter and its negation never agree.

use mq_notation::json_record::Line;
use mq_search_filter::Filter;
use mq_types::Offset;
use mq_types::batch::{Record, RecordHeader};

/// Checks what holds for any bytes.
pub fn check(data: &[u8]) {
    let mut parts = data.splitn(3, |byte| *byte == b'\n');
    let [target, filter, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
    for line in mq_http::fuzzing::parse_request(target, body).unwrap_or_default().split(|byte| *byte == b'\n')
    {
        if Line::parse(line).is_ok() {
            assert!(line.contains(&b'{'));
        }
    }

    let value = Some(body.to_vec().into());
    let headers = vec![RecordHeader { key: "mq-amqp".to_owned(), value: value.clone() }];
    let record = Record { offset: Offset(0), timestamp_ms: 0, key: None, value, headers };
    let term = String::from_utf8_lossy(filter);
    let matches = |text: &str| Some(text.parse::<Filter>().ok()?.matches(0, &record));
    let is_one_term =
        !term.is_empty() && !term.contains(|it: char| it.is_whitespace() || it == '"' || it == '\'');
    if let (Some(plain), Some(negated)) = (matches(&term), matches(&format!("not {term}"))) {
        assert!(!is_one_term || plain != negated, "{term}");
    }
}

/// The first inputs: a batch, the same with gzip, a call, and a read of a record of AMQP.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 4] = [
        b"/v1/topics/t/batch?partition=1\nM\xc3\xbcller\n{\"key\":7,\"value\":{\"n\":\"M\\u00fcller\"}}\n{\"value_hex\":\"ff\"}",
        b"/v1/topics/t/batch\nvalue.a>1\n\x1f\x8b\x08\0\0\0\0\0\0\x03\xab\xae\x05\0\x43\xbf\xa6\xa3\x02\0\0\0",
        b"/mq.v1.AdminService/ListTopics\nvalue~^a\n{\"pageSize\":[1,{}]}",
        b"/v1/topics/t/records?cursor=CgF0&limit=2&partition=0,1\nheader.a=b\n\0\x20\0\0\0\0\x08\x01aS\0\0\0\x01b",
    ];
    seeds.map(<[u8]>::to_vec).into()
}
