//! Connects to the Kafka cluster as the options `--from-…` and the environment say. The options and the profile for mq
//! never count here: their secrets would go to another cluster.

use anyhow::Context;
use mq_client::env_variable;
use mq_tls::{CA_FILE, Connector};

use crate::{
    cli::mirror::Mirror,
    exit::usage,
    kafka::{Kafka, KafkaError, Login, Security, Selection},
    session::Session,
    target::{from_password, is_loopback},
    text_input::read_secret,
};

pub(crate) async fn connect(session: &Session, args: &Mirror, selection: Selection) -> anyhow::Result<Kafka> {
    let security = Security { tls: tls(args)?, login: login(args)? };
    if security.tls.is_none()
        && security.login.as_ref().is_some_and(Login::reveals_secret)
        && !args.from.addresses().iter().all(|address| is_loopback(address))
    {
        session.say("Kafka's password or token is sent without TLS, so others may read it; see --from-ca");
    }
    match Kafka::connect(&args.from, security, selection, args.bytes_per_second_max).await {
        Err(error @ KafkaError::LoginFailed(_)) => Err(error.into()),
        connected => connected.context(
            "--from needs a listener of Kafka, and --from-ca, --from-cert-dir or --from-user if that has TLS or SASL",
        ),
    }
}

fn tls(args: &Mirror) -> anyhow::Result<Option<Connector>> {
    let dir = args.from_cert_dir.as_deref();
    let ca = args.from_ca.clone().or_else(|| (!args.from_tls).then_some(dir?.join(CA_FILE)));
    Ok((args.from_tls || ca.is_some()).then(|| Connector::new(ca.as_deref(), dir)).transpose()?)
}

fn login(args: &Mirror) -> anyhow::Result<Option<Login>> {
    let extensions = args.from_token_extension.clone();
    if let Some(path) = &args.from_token_file {
        read_secret(path)?;
        return Ok(Some(Login::TokenFile { path: path.clone(), extensions }));
    }
    let Some(user) = args.from_user.clone() else {
        if args.from_password_file.is_some() || args.from_mechanism.is_some() {
            return Err(usage("--from-password-file and --from-mechanism need --from-user"));
        }
        let token = env_variable("MQ_FROM_TOKEN");
        if token.is_none() && !extensions.is_empty() {
            return Err(usage("--from-token-extension needs --from-token-file or MQ_FROM_TOKEN"));
        }
        return Ok(token.map(|token| Login::Token { token, extensions }));
    };
    let password = from_password(args.from_password_file.as_deref(), &user, "Kafka")?;
    Ok(Some(Login::Password { mechanism: args.from_mechanism.unwrap_or_default(), user, password }))
}
