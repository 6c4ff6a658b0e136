//! Secures a running cluster, and connects its users.

use crate::{PASSWORD, TOPIC};
use anyhow::Result;
use mq_benches::cluster::{Cluster, retry};
use mq_client::{Client, Credentials, Options, Tls, v1};
use mq_tls::{BrokerName, Holder, Issuer};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// The user who may read and write the topic.
pub(crate) const USER: &str = "billing";

/// Creates the topic, and restarts the brokers with TLS and enforced rules. The cluster's client becomes the
/// administrator's.
pub(crate) fn secure(cluster: &mut Cluster) -> Result<()> {
    cluster.create_topic(TOPIC, 1)?;
    let (issuer, password_file) = (Issuer::generate()?, cluster.dir.path().join("admin.password"));
    std::fs::write(&password_file, PASSWORD)?;
    std::fs::write(ca_file(cluster), &issuer.key_pair().certificate)?;
    for (id, broker) in (1..).zip(&mut cluster.brokers) {
        let (dir, hosts) = (cluster.dir.path().join(format!("tls-{id}")), [broker.grpc.ip().to_string()]);
        let name = &BrokerName { cluster: "bench".to_owned(), id };
        let expires_at = SystemTime::now() + Duration::from_secs(365 * 24 * 3600);
        issuer.write_directory(
            &dir,
            &issuer.issue(Holder::Broker { name, hosts: &hosts }, expires_at)?,
            0o600,
        )?;
        broker.set_variable("MQ__TLS__DIR", &dir);
        broker.set_variable("MQ__SECURITY__ADMIN_PASSWORD_FILE", &password_file);
        broker.kill()?;
        broker.start_again()?;
    }
    cluster.client = connect(cluster, "admin")?;
    cluster.runtime.block_on(async {
        cluster.client.create_user(user(USER)).await?;
        let rules = vec![rule(v1::Operation::Read), rule(v1::Operation::Write)];
        Ok(cluster.client.add_rules(v1::AddRulesRequest { rules, ..Default::default() }).await?)
    })
}

pub(crate) fn ca_file(cluster: &Cluster) -> PathBuf {
    cluster.dir.path().join("ca.crt")
}

pub(crate) fn user(name: &str) -> v1::CreateUserRequest {
    v1::CreateUserRequest { name: name.to_owned(), password: Some(PASSWORD.to_owned()), ..Default::default() }
}

/// The rule that allows [`USER`] an operation on the topic.
pub(crate) fn rule(operation: v1::Operation) -> v1::Rule {
    let resource =
        v1::Resource { r#type: v1::ResourceType::Topic.into(), name: TOPIC.to_owned(), prefix: false };
    v1::Rule {
        subject: USER.to_owned(),
        operation: operation.into(),
        resource: Some(resource),
        ..Default::default()
    }
}

pub(crate) fn options(cluster: &Cluster, user: &str) -> Result<Options> {
    let tls = Some(Tls::default().with_ca_file(ca_file(cluster))?);
    Ok(Options { tls, credentials: Some(Credentials::password(user, PASSWORD)), ..Options::default() })
}

/// A client that is logged in. Waits for brokers that are starting.
pub(crate) fn connect(cluster: &Cluster, user: &str) -> Result<Client> {
    retry(|| {
        cluster.runtime.block_on(async {
            let endpoints = cluster.brokers.iter().map(|broker| broker.grpc.to_string());
            let client = Client::connect(endpoints, options(cluster, user)?).await?;
            anyhow::ensure!(client.describe_session().await?.user == user, "{user} is not logged in");
            Ok(client)
        })
    })
}
