//! What every command needs that talks to a cluster: the client, the output, and errors with hints.

use std::{
    convert::Infallible,
    io::{self, BufRead, IsTerminal, Write},
    time::Duration,
};

use anyhow::Context;
use futures::FutureExt;
use mq_client::{
    Client, ClientError, Options,
    v1::{ConfigScope, DescribeConfigsRequest, ErrorReason, ListTopicsRequest, Topic},
};
use mq_types::printable::printable;

use crate::{
    cli::Globals,
    exit::{Declined, usage},
    output::{Output, joined, print_message},
    starting::LOCAL_HINT,
    suggest::nearest,
    target::Target,
};

/// A connection to the cluster, with the output options of the command.
#[derive(Debug)]
pub struct Session {
    /// The client.
    pub client: Client,
    /// The addresses of brokers that the user has given. The client may call others.
    pub given_endpoints: Vec<String>,
    /// Prints the results.
    pub output: Output,
    /// Print errors only.
    pub quiet: bool,
    /// Print more messages.
    pub verbose: bool,
}

/// A broker's error with a hint for the user.
#[derive(Debug, thiserror::Error)]
#[error("{error}; {hint}")]
pub struct ErrorWithHint {
    /// The broker's error.
    pub error: ClientError,
    /// What the user may have meant, or can try.
    pub hint: String,
}

/// How long a command waits for a broker before it says so.
pub(crate) const WAIT_REPORT_DELAY: Duration = Duration::from_secs(2);
/// How often a command repeats that it is still waiting.
pub(crate) const REMINDER_INTERVAL: Duration = Duration::from_secs(10);
/// How long to wait for the health of the cluster.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The keys that `-X` accepts.
pub const SETTINGS: [&str; 3] = ["client.id", "connect.timeout.ms", "request.timeout.ms"];

impl Session {
    /// Connects to the first broker that answers.
    pub async fn open(globals: &Globals, output: Output) -> anyhow::Result<Session> {
        Session::open_at(Target::of(globals)?, globals, output).await
    }

    /// The same for a target that the command has changed.
    pub(crate) async fn open_at(
        target: Target,
        globals: &Globals,
        output: Output,
    ) -> anyhow::Result<Session> {
        let Target { endpoints: given_endpoints, options } = target;
        let client = Client::connect(&given_endpoints, options).await?;
        if globals.verbose {
            print_message(&format!("mqctl: connected to {}", client.endpoint()));
        }
        Ok(Session { client, given_endpoints, output, quiet: globals.quiet, verbose: globals.verbose })
    }

    /// Prints one line on stderr, unless `-q` is given.
    pub fn say(&self, message: &str) {
        if !self.quiet {
            print_message(message);
        }
    }

    /// Asks as [`confirm`] does. After a no, says `declined` and fails with [`Declined`].
    pub fn confirm(&self, question: &str, yes: bool, declined: &str) -> anyhow::Result<()> {
        if confirm(question, yes)? {
            return Ok(());
        }
        self.say(declined);
        Err(Declined.into())
    }

    /// Awaits a response, and prints on stderr why it takes long: the client silently repeats requests that are refused
    /// for now.
    pub async fn wait_for<T>(&self, answer: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            answer = answer => answer,
            never = self.report_waiting().boxed() => match never {},
        }
    }

    async fn report_waiting(&self) -> Infallible {
        tokio::time::sleep(WAIT_REPORT_DELAY).await;
        loop {
            self.say(&format!("still waiting: {}", self.waiting_reason().await));
            tokio::time::sleep(REMINDER_INTERVAL).await;
        }
    }

    /// Why the cluster does not answer a request: its first health finding, or the error of asking for it.
    pub async fn waiting_reason(&self) -> String {
        match tokio::time::timeout(HEALTH_CHECK_TIMEOUT, self.client.check_health()).await {
            Ok(Ok(health)) => match health.findings.first() {
                Some(finding) => format!("health reports {}: {}", finding.subject, finding.message),
                None => format!("{} answers, but has not done this yet", self.client.endpoint()),
            },
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!(
                "{} does not answer; a broker that starts waits for a majority of the brokers, and {LOCAL_HINT}",
                self.client.endpoint()
            ),
        }
    }

    /// Describes a topic. If it does not exist, the error suggests the most similar name.
    pub async fn topic(&self, name: &str) -> anyhow::Result<Topic> {
        match self.wait_for(self.client.describe_topic(name)).await {
            Ok(topic) => Ok(topic),
            Err(error) => Err(self.explain(error, name).await),
        }
    }

    /// The partition that `-p` names, or else the only one of the topic.
    pub(crate) async fn partition_or_only(&self, topic: &str, named: Option<i32>) -> anyhow::Result<i32> {
        match named {
            Some(partition) => Ok(partition),
            None if self.topic(topic).await?.partitions.len() == 1 => Ok(0),
            None => Err(usage(format!("{topic} has several partitions; name one with -p"))),
        }
    }

    /// Like [`Session::wait_for`], with a hint if a topic, a broker or a leader is missing.
    pub async fn call<T>(&self, answer: impl Future<Output = Result<T, ClientError>>) -> anyhow::Result<T> {
        match self.wait_for(answer).await {
            Ok(answer) => Ok(answer),
            Err(error) => Err(self.with_hint(error).boxed().await),
        }
    }

    /// Adds the hints of [`Session::call`] to an error.
    pub(crate) async fn with_hint(&self, error: ClientError) -> anyhow::Error {
        if error.reason() == ErrorReason::UnknownBroker
            && let Ok(cluster) = self.client.describe_cluster(&[]).await
        {
            let ids = joined(cluster.brokers.iter().map(|broker| broker.broker_id));
            return ErrorWithHint { error, hint: format!("the cluster has {ids}") }.into();
        }
        if error.reason() == ErrorReason::NoLeader {
            return ErrorWithHint { error, hint: "mqctl cluster health shows the cause".to_owned() }.into();
        }
        let ClientError::Refused(failure) = &error else { return error.into() };
        if failure.reason == ErrorReason::Unimplemented && failure.message.is_empty() {
            let hint = "the broker is too old for this command; upgrade it".to_owned();
            return ErrorWithHint { error, hint }.into();
        }
        let topic = failure.metadata.get("topic").cloned().unwrap_or_default();
        self.explain(error, &topic).await
    }

    /// Adds a hint to the error if the topic does not exist: the most similar name, or how to find or create one.
    pub async fn explain(&self, error: ClientError, topic: &str) -> anyhow::Error {
        if error.reason() != ErrorReason::UnknownTopic {
            return error.into();
        }
        let Ok(topics) = self.client.list_topics(ListTopicsRequest::default()).await else {
            return error.into();
        };
        let me = self.client.describe_session().await.unwrap_or_default();
        let may_be_hidden = me.enforced && me.roles.iter().all(|role| role != "admin");
        let hint = match nearest(topic, topics.iter().map(|topic| topic.name.as_str())) {
            _ if may_be_hidden => {
                format!("or no rule lets {} see it; mqctl topic list shows those that it may", me.user)
            }
            Some(name) => format!("did you mean {name:?}?"),
            None if topics.is_empty() => format!("there are no topics yet: mqctl topic create {topic}"),
            None => "mqctl topic list shows those that exist".to_owned(),
        };
        ErrorWithHint { error, hint }.into()
    }

    /// Adds a hint to the error if a config key does not exist: the most similar keys. The known keys are read
    /// from `topic`, or from any existing one if there is none.
    pub async fn explain_config(
        &self,
        error: ClientError,
        topic: Option<&str>,
        keys: &[&str],
    ) -> anyhow::Error {
        if error.reason() != ErrorReason::InvalidRequest {
            return error.into();
        }
        let Some(known) = self.config_keys(topic).await else { return error.into() };
        let unknown = keys.iter().filter(|key| !known.iter().any(|known| known == *key));
        let hints =
            unknown.filter_map(|key| nearest(key, known.iter().map(String::as_str)).map(|near| (key, near)));
        let hints: Vec<String> = hints.map(|(key, near)| format!("{key}: did you mean {near:?}?")).collect();
        match hints.is_empty() {
            true => error.into(),
            false => ErrorWithHint { error, hint: hints.join(" ") }.into(),
        }
    }

    async fn config_keys(&self, topic: Option<&str>) -> Option<Vec<String>> {
        let name = match topic {
            Some(topic) => topic.to_owned(),
            None => {
                self.client.list_topics(ListTopicsRequest::default()).await.ok()?.into_iter().next()?.name
            }
        };
        let request = DescribeConfigsRequest { scope: ConfigScope::Topic.into(), name, keys: Vec::new() };
        let configs = self.client.describe_configs(request).await.ok()?;
        Some(configs.into_iter().map(|config| config.key).collect())
    }
}

/// Asks the user to confirm a destructive action. `--yes` answers for them; without a terminal and without `--yes` it
/// is a usage error.
pub fn confirm(question: &str, yes: bool) -> anyhow::Result<bool> {
    if yes {
        return Ok(true);
    }
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return Err(usage(format!(
            "{question} Cannot prompt for confirmation: add --yes, or --dry-run to see what would happen"
        )));
    }
    write!(io::stderr(), "{} Type yes: ", printable(question)).context("nobody can be asked")?;
    let mut answer = String::new();
    stdin.lock().read_line(&mut answer).context("no answer")?;
    Ok(matches!(answer.trim(), "y" | "yes"))
}

/// Parses the connection settings of `-X key=value`.
pub(crate) fn options(settings: &[(String, String)]) -> anyhow::Result<Options> {
    let mut options = Options { client_id: "mqctl".to_owned(), ..Options::default() };
    for (key, value) in settings {
        let milliseconds = || {
            let parsed = value.parse().map(Duration::from_millis);
            parsed.map_err(|_| usage(format!("-X {key}={value}: write a number of milliseconds")))
        };
        match key.as_str() {
            "client.id" => options.client_id.clone_from(value),
            "connect.timeout.ms" => options.connect_timeout = milliseconds()?,
            "request.timeout.ms" => options.request_timeout = milliseconds()?,
            _ => {
                let hint = nearest(key, SETTINGS).map(|near| format!("did you mean {near:?}? "));
                let (hint, known) = (hint.unwrap_or_default(), SETTINGS.join(", "));
                return Err(usage(format!("-X {key}: no such setting; {hint}there are {known}")));
            }
        }
    }
    Ok(options)
}
