//! Writes the definitions that the cluster has, as RabbitMQ 4 would.

use crate::objects::{binding_json, exchange_json, host_json, policy_json, queue_json, queue_type};
use crate::topic_permissions::topic_permission_json;
use crate::users::{permission_json, user_json};
use mq_broker::BrokerSession;
use mq_broker::amqp::QUEUE_TYPE;
use mq_broker::api::{Error, invalid};
use mq_broker::image::{Binding, Host};
use mq_exchanges::{Inspector, RABBITMQ_VERSION};
use serde_json::{Value as Json, json};
use std::fmt::Write;

/// A file that is being written.
struct Writer {
    text: String,
    /// Whether the file is of one virtual host, which its items then do not name.
    has_single_host: bool,
}

pub(super) fn export(session: &BrokerSession, only_host: Option<&str>) -> Result<String, Error> {
    let known = Inspector::new(session);
    let settings = |name| known.host(name).and_then(|host| host.settings.as_ref());
    let names = match only_host {
        Some(name) if known.has_host(name) => vec![name],
        Some(name) => return Err(invalid("virtual_host", format_args!("there is no virtual host {name:?}"))),
        None => known.visible_hosts().collect(),
    };

    let mut file = Writer { text: String::new(), has_single_host: only_host.is_some() };
    file.member("rabbit_version", &RABBITMQ_VERSION.into());
    file.member("rabbitmq_version", &RABBITMQ_VERSION.into());
    file.member("product_name", &"mq".into());
    file.member("product_version", &env!("CARGO_PKG_VERSION").into());
    if let Some(name) = only_host {
        file.member("rabbitmq_definition_format", &"single_virtual_host".into());
        file.member("original_vhost_name", &name.into());
        file.member("metadata", &host_json(name, settings(name))["metadata"]);
    } else {
        file.member("rabbitmq_definition_format", &"cluster".into());
        file.section("vhosts", &mut names.iter().map(|name| host_json(name, settings(name))));
        write_access(&mut file, session)?;
        let cluster_name = json!({"name": "cluster_name", "value": session.image().cluster_id});
        file.section("global_parameters", &mut [cluster_name].into_iter());
    }
    let hosts = Vec::from_iter(names.iter().filter_map(|name| Some((*name, known.host(name)?))));
    write_topology(&mut file, &hosts);
    Ok(file.text + "\n}\n")
}

fn write_access(file: &mut Writer, session: &BrokerSession) -> Result<(), Error> {
    let access = session.access().all_to_describe()?;
    file.section("users", &mut access.users.iter().map(|(name, user)| user_json(name, user)));
    let mut permissions = access.users.iter().flat_map(|(name, user)| {
        user.permissions.iter().map(move |(host, permission)| permission_json(name, host, permission))
    });
    file.section("permissions", &mut permissions);
    let mut topic_permissions = access.users.iter().flat_map(|(name, user)| {
        user.topic_permissions.iter().map(move |permission| topic_permission_json(name, permission))
    });
    file.section("topic_permissions", &mut topic_permissions);
    Ok(())
}

/// Exclusive queues are left out with their bindings: they end with their connections.
fn write_topology(file: &mut Writer, hosts: &[(&str, &Host)]) {
    file.section("parameters", &mut std::iter::empty());

    let mut policies = hosts
        .iter()
        .flat_map(|(host, all)| all.policies.iter().map(|(name, it)| policy_json(host, name, it)));
    file.section("policies", &mut policies);

    let mut exchanges = hosts
        .iter()
        .flat_map(|(host, all)| all.exchanges.iter().map(|(name, it)| exchange_json(host, name, it)));
    file.section("exchanges", &mut exchanges);

    let mut queues = hosts.iter().flat_map(|(host, all)| {
        all.queues.iter().filter(|(_, queue)| queue.owner.is_none()).map(|(name, queue)| {
            let mut json = queue_json(host, name, queue);
            // Or an import would give the queue the default type of its host.
            json["arguments"][QUEUE_TYPE] = queue_type(queue).into();
            json
        })
    });
    file.section("queues", &mut queues);

    let mut bindings = hosts.iter().flat_map(|(host, all)| {
        all.bindings
            .iter()
            .filter(|binding| is_lasting(all, binding))
            .map(|binding| binding_json(host, binding))
    });
    file.section("bindings", &mut bindings);
}

pub(super) fn is_lasting(host: &Host, binding: &Binding) -> bool {
    binding.is_to_exchange || host.queues.get(&binding.destination).is_some_and(|queue| queue.owner.is_none())
}

impl Writer {
    fn member(&mut self, name: &str, json: &Json) {
        self.begin_member(name);
        self.text += &json.to_string();
    }

    fn section(&mut self, name: &str, items: &mut dyn Iterator<Item = Json>) {
        self.begin_member(name);
        self.text.push('[');
        let mut separator = "";
        for mut item in items {
            if let Some(object) = item.as_object_mut().filter(|_| self.has_single_host) {
                object.remove("vhost");
            }
            let _ = write!(self.text, "{separator}\n    {item}");
            separator = ",";
        }
        self.text += if separator.is_empty() { "]" } else { "\n  ]" };
    }

    fn begin_member(&mut self, name: &str) {
        let before = if self.text.is_empty() { '{' } else { ',' };
        let _ = write!(self.text, "{before}\n  \"{name}\": ");
    }
}
