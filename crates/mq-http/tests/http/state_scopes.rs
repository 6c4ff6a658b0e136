//! A state that describes only some values, as one of several sources in a broker's configuration does.

use mq_broker::BrokerSession;
use mq_management::definitions::{Import, Report, Scope, StateOptions};

async fn apply(session: &BrokerSession, file: &'static str, options: StateOptions) -> Report {
    let import = Import::check_state(session, file.into(), options).await.expect("the controller answers");
    assert!(import.report.problems.is_empty(), "{:?}", import.report);
    let mut next = 0;
    while next < import.steps_count() {
        next = import.apply_for_a_while(session, next).await.expect("the steps succeed");
    }
    import.report
}

#[tokio::test]
async fn a_state_of_single_values_resets_and_revokes_nothing() {
    let server = mq_testkit::start(&|_| {}).await;
    let session = server.local();
    let complete = "topic_defaults = { retention.ms = -1 }
        topics = [{ name = 'a', configs = { compression.type = 'zstd' } }, { name = 'b' }]
        users = [{ name = 'root', roles = ['admin'], quota = { requests = 5 } }]
        acls = [{ principal = 'root', resource = 'topic:b', deny = ['write'] }]";
    apply(&session, complete, StateOptions::default()).await;

    let values = "topic_defaults = { max.message.bytes = 2000 }
        topics = [{ name = 'a', configs = { retention.ms = -1 } }]
        users = [{ name = 'root', password_env = 'PASSWORD' }]";
    let options = StateOptions {
        passwords: [("root".to_owned(), "short".to_owned())].into(),
        scope: Scope::Values,
        accepts_weak_passwords: true,
    };
    let report = apply(&session, values, options.clone()).await;
    let expected = [
        "~ user root: a new password",
        "~ topic defaults: max.message.bytes from the default to 2000",
        "~ topic a: retention.ms from the default to -1",
    ];
    assert_eq!(report.changes, expected);
    assert!(report.unlisted.is_empty(), "{report:?}");
    assert!(apply(&session, values, options).await.changes.is_empty());
}
