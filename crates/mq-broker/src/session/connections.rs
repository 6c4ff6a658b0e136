//! The calls that list and close the connections of clients, on all brokers.

use super::OperationCalls;
use crate::api::Error;
use crate::audit::{self, audited};
use crate::broker::Parts;
use crate::clients::open_connections::{ConnectionId, PROTOCOLS};
use crate::each_broker::Answers;
use mq_auth::Permission;
use mq_model::access::Operation::{self, Alter, Describe};
use mq_peer::wire::{call, response};
use mq_types::BrokerId;
use std::collections::BTreeMap;

/// The longest reason, in bytes. With the words before it, it fits into the 255 bytes of AMQP's reply text.
const REASON_BYTES_MAX: usize = 200;
/// The longest user in a filter, in bytes. The filter is sent to every broker.
const USER_BYTES_MAX: usize = 1_024;
/// How many closed connections are described.
const CLOSED_NAMED_MAX_COUNT: usize = 1_000;

/// How many connections with their channels one broker describes at a time.
const AMQP_PAGE_MAX_COUNT: usize = 5_000;

/// A connection must match all fields that are set.
#[derive(Clone, Debug, Default)]
pub struct ConnectionFilter {
    /// The connection.
    pub id: Option<ConnectionId>,
    /// The broker that has it.
    pub broker: Option<BrokerId>,
    /// One of [`PROTOCOLS`].
    pub protocol: Option<String>,
    /// See [`ClientConnection::user`].
    pub user: Option<String>,
    /// Whether the client must have made a call other than a health check.
    pub only_used: bool,
}

/// A connection as operators see it.
#[derive(Clone, Debug)]
pub struct ClientConnection {
    /// The connection.
    pub id: ConnectionId,
    /// One of [`PROTOCOLS`].
    pub protocol: String,
    /// The first user who has logged in on it, or `anonymous`, or `local`.
    pub user: String,
    /// The client's address; empty on the socket in the data directory.
    pub address: String,
    /// What the client calls itself.
    pub client_name: String,
    /// How long the connection has been open.
    pub age_ms: u64,
    /// Only from [`OperationCalls::amqp_connections`].
    pub amqp: Option<response::AmqpState>,
}

/// The connections that match a filter.
#[derive(Clone, Debug)]
pub struct SelectedConnections {
    /// The first of them, by id.
    pub first: Answers<ClientConnection>,
    /// How many there are on the brokers that have answered.
    pub count: usize,
}

/// What is asked of the brokers.
struct Selection<'call> {
    filter: &'call ConnectionFilter,
    after: Option<ConnectionId>,
    count_max: usize,
    /// `None`: nothing is closed.
    close_reason: Option<&'call str>,
    spared: Option<ConnectionId>,
    /// Whether a tool for RabbitMQ asks. It wants the channels, and its reason is all that a client is told.
    is_for_rabbitmq: bool,
}

impl OperationCalls<'_> {
    /// The connections that match, from the one behind `after` on. At most `count_max` are described.
    ///
    /// # Errors
    /// The client may not describe the cluster, or the filter is not valid.
    pub async fn list_connections(
        self,
        filter: &ConnectionFilter,
        after: Option<ConnectionId>,
        count_max: usize,
    ) -> Result<SelectedConnections, Error> {
        self.client.require(Permission::cluster(Describe))?;
        self.client.count_if_error(filter.check())?;
        let selection =
            Selection { filter, after, count_max, close_reason: None, spared: None, is_for_rabbitmq: false };
        self.client.count_if_error(self.select_connections(selection).await)
    }

    /// Counts the connections that enforcement would cut off, and describes one of them.
    pub(super) async fn anonymous_clients(self) -> Result<SelectedConnections, Error> {
        let user = Some("anonymous".to_owned());
        let filter = ConnectionFilter { user, only_used: true, ..ConnectionFilter::default() };
        self.list_connections(&filter, None, 1).await
    }

    /// The connections of AMQP that have opened a virtual host, with their channels. `only`: the one to look for.
    ///
    /// # Errors
    /// The client may not describe the cluster, and has no tag that shows it its own connections.
    pub async fn amqp_connections(self, only: Option<ConnectionId>) -> Result<Vec<ClientConnection>, Error> {
        let user = self.authorize_or_confine(Describe, None)?;
        let brokers = self.client.parts.surveyor.brokers_to_ask(None)?;
        let of_each = brokers.into_iter().map(|broker| self.amqp_connections_of(broker, only, user.clone()));
        let all = futures::future::try_join_all(of_each).await?;
        Ok(all.into_iter().flatten().filter(|connection| connection.amqp.is_some()).collect())
    }

    /// The user for a filter. As in RabbitMQ, a tag for the management API covers the user's own connections.
    fn authorize_or_confine(
        self,
        operation: Operation,
        user: Option<String>,
    ) -> Result<Option<String>, Error> {
        let (permission, session) = (Permission::cluster(operation), self.client.session());
        let covers_own = user.as_deref().is_none_or(|user| user == session.user());
        if covers_own
            && !self.client.permissions().allows(permission)
            && self.client.authority().amqp(session).is_manager()
        {
            return Ok(Some(session.user().to_owned()));
        }
        self.client.require(permission).map(|()| user)
    }

    /// Asks one broker page by page, since it may end a page early. One that does not answer has no clients to list.
    async fn amqp_connections_of(
        self,
        broker: BrokerId,
        id: Option<ConnectionId>,
        user: Option<String>,
    ) -> Result<Vec<ClientConnection>, Error> {
        let filter = &ConnectionFilter {
            id,
            broker: Some(broker),
            protocol: Some("amqp".to_owned()),
            user,
            only_used: false,
        };
        let mut all = Vec::<ClientConnection>::new();
        loop {
            let after = all.last().map(|last| last.id);
            let count_max = AMQP_PAGE_MAX_COUNT;
            let selection = Selection {
                filter,
                after,
                count_max,
                close_reason: None,
                spared: None,
                is_for_rabbitmq: true,
            };
            let page = self.select_connections(selection).await?;
            let is_last = page.first.items.len() == page.count;
            all.extend(page.first.items);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Closes connections of AMQP as RabbitMQ does: their clients are told just the reason.
    ///
    /// # Errors
    /// As for [`OperationCalls::close_connections`].
    pub async fn close_amqp_connections(
        self,
        filter: ConnectionFilter,
        reason: &str,
    ) -> Result<SelectedConnections, Error> {
        let user = self.authorize_or_confine(Alter, filter.user.clone())?;
        let filter = &ConnectionFilter { protocol: Some("amqp".to_owned()), user, ..filter };
        let close_reason = Some(reason);
        let selection = Selection {
            filter,
            after: None,
            count_max: 0,
            close_reason,
            spared: None,
            is_for_rabbitmq: true,
        };
        self.close(selection, reason).await
    }

    /// Closes the connections that match, but not `own`, which has to carry the response.
    ///
    /// # Errors
    /// The client may not alter the cluster, or the request is not valid. Nothing was closed.
    pub async fn close_connections(
        self,
        filter: &ConnectionFilter,
        reason: &str,
        own: Option<ConnectionId>,
        validate_only: bool,
    ) -> Result<SelectedConnections, Error> {
        self.client.require(Permission::cluster(Alter))?;
        let selection = Selection {
            filter,
            after: None,
            count_max: CLOSED_NAMED_MAX_COUNT,
            close_reason: (!validate_only).then_some(reason),
            spared: own,
            is_for_rabbitmq: false,
        };
        self.close(selection, reason).await
    }

    async fn close(self, selection: Selection<'_>, reason: &str) -> Result<SelectedConnections, Error> {
        let Selection { filter, close_reason, .. } = selection;
        self.client.count_if_error(filter.check().and_then(|()| check_close(filter, reason)))?;
        let audit =
            self.client.begin_audit(|_| close_reason.map(|reason| audit::close_connections(filter, reason)));
        self.client.count_if_error(audited(audit, self.select_connections(selection)).await)
    }

    async fn select_connections(self, selection: Selection<'_>) -> Result<SelectedConnections, Error> {
        let named = selection.filter.broker.or(selection.filter.id.map(|id| id.broker));
        let Parts { surveyor, open_connections, .. } = &*self.client.parts;
        let requests = surveyor.brokers_to_ask(named)?.into_iter();
        let requests = requests.filter_map(|broker| Some((broker, selection.call(broker)?)));
        let requests: BTreeMap<_, _> = requests.collect();
        let own_reply = async {
            let spared = selection.spared.map(|id| id.number);
            let select = |call| open_connections.select(&call, spared);
            Ok(selection.call(self.client.broker_id()).map(select).unwrap_or_default())
        };
        let Answers { items: replies, unanswered } =
            surveyor.ask_each(self.client.session(), requests, own_reply).await;
        let (mut items, mut count) = (Vec::new(), 0);
        for (broker, selected) in replies {
            count += selected.selected_count as usize;
            let named = selected.connections.into_iter().take(selection.count_max - items.len());
            items.extend(named.map(|connection| ClientConnection::of(broker, connection)));
        }
        Ok(SelectedConnections { first: Answers { items, unanswered }, count })
    }
}

impl Selection<'_> {
    /// The call for this broker; `None`: none of its connections can be selected.
    fn call(&self, broker: BrokerId) -> Option<call::Connections> {
        let (first_number, last_number) = match self.filter.id {
            Some(id) if id.broker == broker => (id.number, id.number),
            Some(_) => return None,
            None => (0, u64::MAX),
        };
        let first_number = match self.after {
            Some(after) if after.broker > broker => return None,
            Some(after) if after.broker == broker => first_number.max(after.number.checked_add(1)?),
            _ => first_number,
        };
        Some(call::Connections {
            first_number,
            last_number,
            protocol: self.filter.protocol.clone().unwrap_or_default(),
            user: self.filter.user.clone().unwrap_or_default(),
            count_max: u32::try_from(self.count_max).unwrap_or(u32::MAX),
            close_reason: self.close_reason.map(str::to_owned),
            is_whole_reason: self.is_for_rabbitmq,
            with_channels: self.is_for_rabbitmq,
            only_used: self.filter.only_used,
        })
    }
}

impl ConnectionFilter {
    fn check(&self) -> Result<(), Error> {
        if self.protocol.as_deref().is_some_and(|protocol| !PROTOCOLS.contains(&protocol)) {
            let problem = format!("it is unknown; expected one of {}", PROTOCOLS.join(", "));
            return Err(Error::InvalidRequest { field: "protocol", problem });
        }
        match self.user.as_deref().map(str::len) {
            None | Some(1..=USER_BYTES_MAX) => Ok(()),
            Some(bytes) => {
                let problem = format!("it has {bytes} bytes; expected 1 to {USER_BYTES_MAX}");
                Err(Error::InvalidRequest { field: "user", problem })
            }
        }
    }
}

fn check_close(filter: &ConnectionFilter, reason: &str) -> Result<(), Error> {
    if filter.id.is_none() && filter.user.is_none() {
        let problem = "it would close all connections; specify a connection or a user".to_owned();
        return Err(Error::InvalidRequest { field: "filter", problem });
    }
    if reason.len() > REASON_BYTES_MAX || reason.contains(char::is_control) {
        let problem = format!("expected one line of at most {REASON_BYTES_MAX} bytes");
        return Err(Error::InvalidRequest { field: "reason", problem });
    }
    Ok(())
}

impl ClientConnection {
    fn of(broker: BrokerId, connection: response::Connection) -> ClientConnection {
        let response::Connection { number, protocol, user, address, client_name, age_ms, amqp } = connection;
        ClientConnection {
            id: ConnectionId { broker, number },
            protocol,
            user,
            address,
            client_name,
            age_ms,
            amqp,
        }
    }
}
