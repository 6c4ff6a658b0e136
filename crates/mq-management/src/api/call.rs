//! One request, and what all routes do with it: read its parameters and its body, and find its virtual host.

use super::failure::{Failure, Outcome};
use super::messages::{Listener, Request};
use crate::fields::Fields;
use mq_broker::api::invalid;
use mq_broker::auth::Audience;
use mq_broker::{BrokerSession, offload};
use mq_exchanges::{Exchanges, Inspector, Via, VirtualHost};
use percent_encoding::percent_decode_str;
use serde_json::Value as Json;
use std::sync::Arc;

/// A request, with its client.
pub(super) struct Call<'a> {
    pub(super) session: &'a BrokerSession,
    pub(super) listeners: &'a [Listener],
    pub(super) request: Request,
    /// What the client may see, as of the request's arrival.
    known: Arc<Inspector>,
    exchanges: Arc<Exchanges>,
}

/// The virtual hosts that a list is about, and what the client may see of them.
pub(super) struct Scope {
    pub(super) known: Arc<Inspector>,
    pub(super) hosts: Vec<String>,
}

impl<'a> Call<'a> {
    pub(super) fn new(
        session: &'a BrokerSession,
        listeners: &'a [Listener],
        request: Request,
    ) -> Outcome<Call<'a>> {
        let known = Arc::new(Inspector::new(session));
        Ok(Call { session, listeners, request, known, exchanges: Exchanges::of(session)? })
    }

    pub(super) fn known(&self) -> &Inspector {
        &self.known
    }

    /// The value of a parameter. Unknown ones are ignored, as in RabbitMQ: most only choose among its statistics.
    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        let mut pairs = self.request.query.split('&').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(given, _)| *given == name)?;
        Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
    }

    pub(super) fn has_flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The body, which may be empty.
    pub(super) async fn fields(&self) -> Outcome<Fields> {
        let body = self.request.body.clone();
        offload::convert(body.len(), move || parse_fields(body.trim_ascii())).await
    }

    /// A virtual host that need not exist.
    pub(super) fn host_unchecked(&self, name: &str) -> VirtualHost {
        VirtualHost::open(&self.exchanges, self.session, name).via(Via::Management)
    }

    /// A virtual host that exists.
    pub(super) async fn host(&self, name: &str) -> Outcome<VirtualHost> {
        self.found(name, &|known| known.has_host(name)).await?;
        Ok(self.host_unchecked(name))
    }

    /// What the client may see, once `is_there` holds of it. Before this says that something is missing, the broker catches
    /// up with the controller.
    pub(super) async fn found(
        &self,
        host: &str,
        is_there: &(dyn Fn(&Inspector) -> bool + Sync),
    ) -> Outcome<Arc<Inspector>> {
        if is_there(&self.known) {
            return Ok(Arc::clone(&self.known));
        }
        self.host_unchecked(host).catch_up().await?;
        let known = Inspector::new(self.session);
        if is_there(&known) { Ok(Arc::new(known)) } else { Err(Failure::no_object()) }
    }

    /// The virtual hosts whose names and totals the client sees. With the tag `monitoring`, that needs no permission in them.
    pub(super) fn monitored(&self) -> Scope {
        Scope {
            known: Arc::clone(&self.known),
            hosts: self.known.visible_hosts().map(str::to_owned).collect(),
        }
    }

    /// The one virtual host that the path names, or all that the client sees. An empty list for a host that it may not see
    /// would look like a host without work.
    pub(super) async fn scope(&self, only: Option<&str>) -> Outcome<Scope> {
        let Some(name) = only else {
            let (authority, session) = (self.session.authority(), self.session.session());
            let mut scope = self.monitored();
            scope.hosts.retain(|host| authority.amqp(session).is_in_audience(Audience::Managers(Some(host))));
            return Ok(scope);
        };
        let known = self.found(name, &|known| known.has_host(name)).await?;
        if !known.shows_host(name) {
            let user = self.session.session().user();
            return Err(Failure::new(
                401,
                format!("user {user:?} has no access to the virtual host {name:?}"),
            ));
        }
        Ok(Scope { known, hosts: vec![name.to_owned()] })
    }
}

fn parse_fields(body: &[u8]) -> Outcome<Fields> {
    if body.is_empty() {
        return Ok(Fields::default());
    }
    let json = serde_json::from_slice(body)
        .map_err(|error| invalid("body", format_args!("it is not valid JSON: {error}")))?;
    Ok(Fields::of("body", json)?)
}

/// Adds the members of one object to another.
pub(super) fn joined(mut object: Json, more: Json) -> Json {
    if let (Json::Object(object), Json::Object(mut more)) = (&mut object, more) {
        object.append(&mut more);
    }
    object
}

/// Removes the members that are null. Monitoring tools skip a missing value, but may read null as 0.
pub(super) fn without_unknown(mut object: Json) -> Json {
    if let Json::Object(members) = &mut object {
        members.retain(|_, value| !value.is_null());
    }
    object
}
