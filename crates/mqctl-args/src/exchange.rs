//! The commands that show AMQP's exchanges.

use clap::{Args, Subcommand};
use mq_client::v1::{RouteHeader, route_header::Value};

use crate::examples;
use crate::key_values::key_value;
use crate::output::OutputArgs;

/// AMQP's exchanges.
#[derive(Debug, Subcommand)]
pub enum Exchange {
    /// List the exchanges
    #[command(after_help = examples::exchange::LIST)]
    List {
        /// Only the exchanges of this virtual host
        #[arg(long, value_name = "HOST")]
        vhost: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show an exchange with its bindings, or the route that a message would take from it
    #[command(after_help = examples::exchange::DESCRIBE)]
    Describe(ExchangeDescribe),
}

/// `exchange describe`.
#[derive(Debug, Args)]
pub struct ExchangeDescribe {
    /// The name of the exchange; amq.default for the one without a name
    pub exchange: String,
    /// Its virtual host
    #[arg(long, value_name = "HOST", default_value = "/")]
    pub vhost: String,
    /// Show which queues a message with this routing key would reach, and through which bindings
    #[arg(long, value_name = "KEY")]
    pub route: Option<String>,
    /// A further routing key of that message, as in its header CC
    #[arg(long, value_name = "KEY", requires = "route")]
    pub cc: Vec<String>,
    /// A header of that message whose value is a text
    #[arg(short = 'H', long, value_name = "NAME=TEXT", requires = "route", value_parser = text_header)]
    pub header: Vec<RouteHeader>,
    /// A header of that message whose value is a number, true or false
    #[arg(long, value_name = "NAME=VALUE", requires = "route", value_parser = typed_header)]
    pub typed_header: Vec<RouteHeader>,
    #[command(flatten)]
    pub output: OutputArgs,
}

fn text_header(text: &str) -> Result<RouteHeader, String> {
    let (name, value) = key_value(text)?;
    Ok(RouteHeader { name, value: Some(Value::Text(value)) })
}

fn typed_header(text: &str) -> Result<RouteHeader, String> {
    let (name, value) = key_value(text)?;
    let typed = value.parse().map(Value::Integer).ok();
    let typed = typed.or(value.parse().map(Value::Real).ok()).or(value.parse().map(Value::Flag).ok());
    let typed = typed.ok_or("write a number, true or false; -H takes a text")?;
    Ok(RouteHeader { name, value: Some(typed) })
}
