//! Errors of the operating system that a test cannot cause on loopback.

use super::*;

#[test]
fn a_transport_error_is_described_by_its_first_cause() {
    for (kind, expected) in [(io::ErrorKind::TimedOut, "timed out"), (io::ErrorKind::BrokenPipe, "os error")]
    {
        let mut status = Status::unknown("transport error");
        status.set_source(std::sync::Arc::new(io::Error::new(kind, "os error")));
        let error = ClientError::from_status("b:1", &status, Duration::ZERO);
        let ClientError::Transport { message, .. } = error else { panic!("{error}") };
        assert_eq!(message, expected);
    }
}
