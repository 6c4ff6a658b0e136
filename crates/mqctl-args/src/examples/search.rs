//! The examples below the help text of `search`.

pub(crate) const SEARCH: &str = "\
Examples:
  mqctl search orders refund
  mqctl search orders 'header.type=paid value.total>100' --backward -n 10
  mqctl search orders 'key~^eu-' -o @-1h -f json

Fields: key, value, value.a.b (in JSON), header.NAME, offset, partition, timestamp. Terms can be joined by or, and \
begin with not.";
