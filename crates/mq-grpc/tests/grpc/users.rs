//! Users of a broker under test, and calls in their name.

use crate::running::{Connected, reason, within};
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_broker::access::{Change, CreateUser, Mode, Resource, ResourceType, Rule, Rules};
use prost::Message;
use tonic::{Request, Status, Streaming};

/// The password of every user.
pub(crate) const PASSWORD: &str = "correct horse";

impl Connected {
    pub(crate) async fn change_access(&self, change: Change) {
        self.local().access().change(change, false).await.expect("the change is valid");
    }

    /// Creates the administrator `admin`, and enforces rules.
    pub(crate) async fn enforce(&self) {
        self.create_user("admin", &["admin"]).await;
    }

    pub(crate) async fn create_user(&self, name: &str, roles: &[&str]) {
        let password = self.local().access().password_keys(PASSWORD.to_owned()).await.ok();
        let roles = roles.iter().map(|&role| role.to_owned()).collect();
        let initial_mode = self.local().image().access.users.is_empty().then_some(Mode::Enforce.into());
        let create =
            CreateUser { name: name.to_owned(), password, roles, initial_mode, ..CreateUser::default() };
        self.change_access(Change::CreateUser(create.into())).await;
    }

    pub(crate) async fn allow(&self, user: &str, permissions: &[&str]) {
        self.change_access(Change::AddRules(rules(user, permissions))).await;
    }

    pub(crate) async fn disallow(&self, user: &str, permissions: &[&str]) {
        self.change_access(Change::RemoveRules(rules(user, permissions))).await;
    }

    /// Begins a call of any kind as `user`, or without a login if that is empty.
    pub(crate) async fn open<Response: Message + Default + 'static>(
        &self,
        user: &str,
        call: &str,
        messages: impl futures::Stream<Item = impl Message + 'static> + Send + 'static,
    ) -> Result<Streaming<Response>, Status> {
        let mut client = tonic::client::Grpc::new(self.channel());
        client.ready().await.expect("the server accepts");
        let path = if call.starts_with('/') { call.to_owned() } else { format!("/mq.v1.{call}") };
        let codec = tonic_prost::ProstCodec::default();
        Ok(client.streaming(of(user, messages), path.parse().expect("a path"), codec).await?.into_inner())
    }

    /// The first response to one message, or the reason of the failure.
    pub(crate) async fn ask<Response: Message + Default + 'static>(
        &self,
        user: &str,
        call: &str,
        message: impl Message + 'static,
    ) -> Result<Response, String> {
        let opened = self.open(user, call, tokio_stream::once(message)).await;
        next(&mut opened.map_err(|status| reason(&status).to_owned())?).await
    }
}

/// The next response, or the reason with which the stream ends.
pub(crate) async fn next<Response>(responses: &mut Streaming<Response>) -> Result<Response, String> {
    within(responses.message())
        .await
        .map_err(|status| reason(&status).to_owned())?
        .ok_or("the end".to_owned())
}

pub(crate) fn of<T>(user: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !user.is_empty() {
        let value = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{PASSWORD}")));
        request.metadata_mut().insert("authorization", value.parse().expect("it is ASCII"));
    }
    request
}

/// Parses permissions such as `read topic:orders.*` and `alter cluster`.
pub(crate) fn rules(user: &str, permissions: &[&str]) -> Rules {
    let rule = |text: &&str| {
        let (operation, resource) = text.split_once(' ').expect("two words");
        let (kind, name) = resource.split_once(':').unwrap_or((resource, ""));
        let kinds =
            [ResourceType::Topic, ResourceType::Group, ResourceType::Transaction, ResourceType::Cluster];
        let kind = kinds.into_iter().find(|known| known.to_string() == kind).expect("a type");
        let operation =
            *kind.operations().iter().find(|known| known.to_string() == operation).expect("an operation");
        let (name, is_prefix) = (name.trim_end_matches('*').to_owned(), name.ends_with('*'));
        let resource = Resource { kind: kind.into(), name, is_prefix };
        Rule { subject: user.to_owned(), resource, operation: operation.into(), ..Rule::default() }
    };
    Rules { rules: permissions.iter().map(rule).collect() }
}
