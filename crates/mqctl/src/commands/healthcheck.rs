//! `mqctl healthcheck`, for containers and rolling restarts: whether a broker is ready. No other broker answers in its
//! place. Problems do not count: a container must not be restarted because another broker is down.

use std::time::Duration;

use mq_client::Client;

use crate::{
    cli::Globals,
    exit::Exit,
    json,
    output::{Output, print_message},
    target::Target,
};

/// Exits with 0 if every broker that is named says within the timeout that it is ready, else with 10.
pub(super) async fn run(globals: &Globals, output: Output, timeout: Duration) -> anyhow::Result<Exit> {
    let Target { endpoints, options } = Target::of(globals)?;
    for endpoint in endpoints {
        let described = tokio::time::timeout(timeout, Client::describe_broker(&endpoint, &options)).await;
        let answers = matches!(described, Ok(Ok(_)));
        let error = match described {
            Ok(Ok(described)) if described.ready => {
                globals.say(&format!("{endpoint} is ready"));
                continue;
            }
            Ok(Ok(_)) => format!(
                "{endpoint} answers, but is catching up, stopping, cut off, hung or unable to authenticate clients"
            ),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer from {endpoint} within {} s", timeout.as_secs_f32()),
        };
        print_message(&format!("mqctl: {error}"));
        output.print_json(&json::Healthcheck {
            ready: false,
            answers,
            endpoint: Some(endpoint),
            error: Some(error),
        })?;
        return Ok(Exit::Unhealthy);
    }
    output.print_json(&json::Healthcheck { ready: true, answers: true, endpoint: None, error: None })?;
    Ok(Exit::Ok)
}
