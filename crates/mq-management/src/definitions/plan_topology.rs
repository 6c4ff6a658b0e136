//! Checks the virtual hosts, policies, exchanges, queues and bindings of a file.

use super::file::File;
use super::plan::{Plan, Problem};
use super::steps::{Action, NewBinding};
use crate::fields::Fields;
use crate::lossy_bindings::LossyBindings;
use crate::objects::{read_exchange, read_host, read_policy, read_queue};
use mq_broker::BrokerSession;
use mq_broker::amqp::{PolicyKey, hosts, stored};
use mq_broker::api::{Error, invalid};
use mq_broker::image::{Exchange, HostSettings};
use mq_exchanges::{
    Declared, Exchanges, Inspector, Via, VirtualHost, check_binding, check_policy, find_exchange,
    has_exchange_type,
};
use mq_state_files::Place;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// About what an item takes in the metadata besides its names and arguments, in bytes.
const ITEM_OVERHEAD_BYTES: usize = 16;
/// A queue also has the id of its topic, and the name of its policy.
const QUEUE_OVERHEAD_BYTES: usize = 64;
/// What the names of RabbitMQ's exchanges for its own logs, traces and events begin with.
const RABBITMQ_PREFIX: &str = "amq.rabbitmq.";

/// A virtual host, and a name in it.
type Named = (String, String);

/// The topology of a file, beside that of the cluster.
pub(super) struct TopologyPlan<'a> {
    session: &'a BrokerSession,
    exchanges: Arc<Exchanges>,
    known: Inspector,
    /// The virtual host of all items, if the file has only one.
    single_host: Option<String>,
    /// The settings that hosts get.
    settings: BTreeMap<String, HostSettings>,
    new_exchanges: BTreeMap<Named, Exchange>,
    left_out_exchanges: BTreeSet<Named>,
    /// By virtual host.
    lossy_bindings: BTreeMap<String, LossyBindings>,
    added: Added,
}

/// What the import takes of the cluster's limits.
#[derive(Default)]
struct Added {
    hosts_count: usize,
    policies_count: usize,
    partitions_count: usize,
    size_bytes: usize,
}

impl<'a> TopologyPlan<'a> {
    pub(super) fn new(session: &'a BrokerSession) -> Result<TopologyPlan<'a>, Error> {
        Ok(TopologyPlan {
            session,
            exchanges: Exchanges::of(session)?,
            known: Inspector::new(session),
            single_host: None,
            settings: BTreeMap::new(),
            new_exchanges: BTreeMap::new(),
            left_out_exchanges: BTreeSet::new(),
            lossy_bindings: BTreeMap::new(),
            added: Added::default(),
        })
    }

    /// A file of one virtual host goes into the host that the client names, or else into the one that it came from.
    pub(super) fn choose_single_host(
        &mut self,
        plan: &mut Plan,
        file: &File<'_>,
        named: Option<String>,
    ) -> Result<(), Problem> {
        let original = file.member("original_vhost_name").map(|item| item.json()).transpose()?;
        let Some(name) = named.or_else(|| Some(original?.as_str()?.to_owned())) else { return Ok(()) };
        let metadata = file.member("metadata").map(|mut item| item.fields()).transpose()?;
        let settings = read_host(&metadata.unwrap_or_default())?;
        self.single_host = Some(name.clone());
        self.add_host(plan, &Place::of_file("vhosts"), &name, settings)
    }

    pub(super) fn host(&mut self, plan: &mut Plan, place: &Place, fields: &Fields) -> Result<(), Problem> {
        let name = fields.required_text("name")?;
        let metadata = fields.object("metadata")?;
        if fields.has_content("limits") {
            plan.report.loss(place, &"mq has no limits for a virtual host; users have quotas and shares");
        }
        if fields.flag("protected_from_deletion")? || metadata.flag("protected_from_deletion")? {
            plan.report.loss(
                place,
                &"mq cannot protect a virtual host from deletion; only administrators may delete one",
            );
        }
        self.add_host(plan, place, name, read_host(fields)?)
    }

    fn add_host(
        &mut self,
        plan: &mut Plan,
        place: &Place,
        name: &str,
        settings: HostSettings,
    ) -> Result<(), Problem> {
        plan.check_once(place, name, "")?;
        hosts::check_host(name, &settings)?;
        if !self.known.has_host(name) {
            self.added.hosts_count += 1;
            self.added.size_bytes += ITEM_OVERHEAD_BYTES + name.len() + settings.description.len();
        }
        if settings != HostSettings::default() {
            self.settings.insert(name.to_owned(), settings.clone());
        }
        plan.add(place, name, Action::Host(settings));
        Ok(())
    }

    /// The virtual host of an item, which exists or is in the file.
    pub(super) fn host_of(&self, plan: &Plan, fields: &Fields) -> Result<String, Problem> {
        if let Some(host) = &self.single_host {
            return Ok(host.clone());
        }
        let missing = || invalid("vhost", "it is missing; for the file of one virtual host, name that host");
        let host = fields.text("vhost")?.filter(|host| !host.is_empty()).ok_or_else(missing)?;
        if !self.known.has_host(host) && !plan.has("vhosts", host, "") {
            return Err(Problem(format!("neither the file nor the cluster has the virtual host {host:?}")));
        }
        Ok(host.to_owned())
    }

    /// A policy without the keys that mq lacks is still imported, or one of lower priority would take its queues.
    pub(super) fn policy(&mut self, plan: &mut Plan, place: &Place, fields: &Fields) -> Result<(), Problem> {
        let (host, name) = (self.host_of(plan, fields)?, fields.required_text("name")?);
        plan.check_once(place, &host, name)?;
        let mut policy = read_policy(fields)?;
        let mut definition = stored(&policy.definition);
        let (mut lost, mut idle) = (Vec::new(), Vec::new());
        for (key, _) in &definition.0 {
            match PolicyKey::named(key) {
                None => lost.push(key.clone()),
                Some(known) if !known.has_effect() => idle.push(key.clone()),
                Some(_) => {}
            }
        }
        definition.0.retain(|(key, _)| !lost.contains(key));
        policy.definition = definition.to_bytes();
        check_policy(name, &policy)?;

        if !lost.is_empty() {
            plan.report.loss(place, &format_args!("mq cannot honour {:.500}", lost.join(", ")));
        }
        if !idle.is_empty() {
            let idle = idle.join(", ");
            plan.report.note(place, &format_args!("kept without effect: {idle}; mq replicates every queue"));
        }
        if self.known.host(&host).is_none_or(|host| !host.policies.contains_key(name)) {
            self.added.policies_count += 1;
            self.added.size_bytes +=
                2 * ITEM_OVERHEAD_BYTES + name.len() + policy.pattern.len() + policy.definition.len();
        }
        plan.add(place, &host, Action::Policy(name.to_owned(), policy));
        Ok(())
    }

    pub(super) fn exchange(
        &mut self,
        plan: &mut Plan,
        place: &Place,
        fields: &Fields,
    ) -> Result<(), Problem> {
        let (host, name) = (self.host_of(plan, fields)?, fields.required_text("name")?);
        plan.check_once(place, &host, name)?;
        let mut exchange = read_exchange(fields)?;
        exchange.is_durable = read_durable(fields, self.find_exchange(&host, name).map(|it| it.is_durable))?;
        if find_exchange(None, name).is_some() {
            plan.report.note(place, &"left out: every virtual host has it");
            return Ok(());
        }
        if name.starts_with(RABBITMQ_PREFIX) {
            plan.report.note(place, &"left out: only RabbitMQ publishes to it");
            return Ok(());
        }
        if !has_exchange_type(&exchange.kind) {
            plan.report.loss(place, &format_args!("mq has no exchanges of the type {:.80}", exchange.kind));
            self.left_out_exchanges.insert((host, name.to_owned()));
            return Ok(());
        }

        if self.open(&host).check_exchange(name, &exchange)? == Declared::New {
            self.added.size_bytes +=
                ITEM_OVERHEAD_BYTES + name.len() + exchange.kind.len() + exchange.arguments.len();
        }
        self.new_exchanges.insert((host.clone(), name.to_owned()), exchange.clone());
        plan.add(place, &host, Action::Exchange(name.to_owned(), exchange));
        Ok(())
    }

    pub(super) fn queue(&mut self, plan: &mut Plan, place: &Place, fields: &Fields) -> Result<(), Problem> {
        let (host, name) = (self.host_of(plan, fields)?, fields.required_text("name")?);
        plan.check_once(place, &host, name)?;
        if is_server_named(name) {
            plan.report
                .note(place, &"left out with its bindings, as RabbitMQ does: it is a server-named queue");
            return Ok(());
        }
        if name.is_empty() {
            return Err(invalid("name", "it is empty").into());
        }

        let existing = self.known.host(&host).and_then(|host| host.queues.get(name));
        let mut queue = read_queue(fields)?;
        queue.is_durable = read_durable(fields, existing.map(|it| it.is_durable))?;
        let default_type = self.settings.get(&host).map(|settings| settings.default_queue_type.as_str());
        let declared = self.open(&host).check_queue(name, &queue, default_type)?;
        if declared == Declared::Adopting {
            plan.collision(
                place,
                "a topic with this name exists; a queue on it delivers the topic's records, and requires ACLs",
            );
        }
        if declared != Declared::Exists {
            self.added.partitions_count += usize::from(declared == Declared::New);
            self.added.size_bytes += QUEUE_OVERHEAD_BYTES + name.len() + queue.arguments.to_bytes().len();
        }
        plan.add(place, &host, Action::Queue(name.to_owned(), queue));
        Ok(())
    }

    pub(super) fn binding(&mut self, plan: &mut Plan, place: &Place, fields: &Fields) -> Result<(), Problem> {
        let host = self.host_of(plan, fields)?;
        let mut binding = read_binding(fields)?;
        let NewBinding { source, destination, is_to_exchange, key, arguments } = &binding;
        if !is_to_exchange && source.is_empty() && key == destination {
            plan.report.note(place, &"left out: every queue has this binding");
            return Ok(());
        }
        if !is_to_exchange && is_server_named(destination) && plan.has("queues", &host, destination) {
            return Ok(());
        }
        let exchanges = || [Some(source), is_to_exchange.then_some(destination)].into_iter().flatten();
        if let Some(name) = exchanges().find(|name| self.is_left_out(&host, name)) {
            plan.report.loss(place, &format_args!("mq does not have the exchange {name:?}"));
            return Ok(());
        }

        let missing = |kind, name| {
            Problem(format!("neither the file nor the cluster has the {kind} {name:?} in {host:?}"))
        };
        for name in exchanges() {
            if name.is_empty() {
                return Err(Problem("the default exchange cannot be used in a binding".to_owned()));
            }
            if self.find_exchange(&host, name).is_none() && !plan.has("exchanges", &host, name) {
                return Err(missing("exchange", name));
            }
        }
        let existing = self.known.host(&host);
        let has_queue =
            existing.is_some_and(|it| it.queues.get(destination).is_some_and(|it| it.owner.is_none()));
        if !is_to_exchange && !has_queue && !plan.has("queues", &host, destination) {
            return Err(missing("queue", destination));
        }
        // An exchange that is in the file and not found here has a problem of its own.
        if let Some(exchange) = self.find_exchange(&host, source) {
            check_binding(exchange, key, arguments)?;
        }

        if !existing.is_some_and(|host| host.bindings.joins(source, key, destination, *is_to_exchange)) {
            self.added.size_bytes += ITEM_OVERHEAD_BYTES
                + source.len()
                + destination.len()
                + key.len()
                + arguments.to_bytes().len();
        }
        let lossy = self.lossy_bindings.entry(host.clone()).or_insert_with(|| {
            LossyBindings::among(existing.into_iter().flat_map(|host| host.bindings.iter()))
        });
        if let Some(exact) = lossy.stored_arguments(source, key, destination, *is_to_exchange, arguments) {
            binding.arguments = exact;
        }
        plan.add(place, &host, Action::Binding(binding));
        Ok(())
    }

    /// Checks that all that is new fits into the cluster.
    pub(super) fn check_room(&self) -> Result<(), Error> {
        let (image, limits) = (self.session.image(), &self.session.settings().controller);
        let Added { hosts_count, policies_count, partitions_count, size_bytes } = self.added;
        hosts::check_room(&image.topology, hosts_count, policies_count, limits)?;

        let free_count = (limits.partitions_per_cluster_max as usize).saturating_sub(image.partition_count());
        if partitions_count > free_count {
            let problem = format_args!(
                "{partitions_count} are new, and {free_count} partitions are free; raise limits.cluster_partitions_max, \
                 whose default follows limits.memory_bytes_max"
            );
            return Err(invalid("queues", problem));
        }
        let free_bytes = limits.topology_bytes_max.saturating_sub(image.topology.size_bytes());
        if size_bytes > free_bytes {
            let problem = format_args!(
                "what is new takes about {size_bytes} bytes of metadata, and {free_bytes} are free"
            );
            return Err(invalid("definitions", problem));
        }
        Ok(())
    }

    fn open(&self, host: &str) -> VirtualHost {
        VirtualHost::open(&self.exchanges, self.session, host).via(Via::Import)
    }

    fn find_exchange(&self, host: &str, name: &str) -> Option<&Exchange> {
        find_exchange(self.known.host(host), name)
            .or_else(|| self.new_exchanges.get(&(host.to_owned(), name.to_owned())))
    }

    fn is_left_out(&self, host: &str, exchange: &str) -> bool {
        exchange.starts_with(RABBITMQ_PREFIX)
            || self.left_out_exchanges.contains(&(host.to_owned(), exchange.to_owned()))
    }
}

fn is_server_named(queue: &str) -> bool {
    queue.starts_with("amq.")
}

/// As in RabbitMQ, an item without `durable` creates a durable object, and leaves an existing one as it is.
fn read_durable(fields: &Fields, existing: Option<bool>) -> Result<bool, Error> {
    match fields.get("durable") {
        Some(_) => fields.flag("durable"),
        None => Ok(existing.unwrap_or(true)),
    }
}

fn read_binding(fields: &Fields) -> Result<NewBinding, Error> {
    let is_to_exchange = match fields.required_text("destination_type")? {
        "queue" => false,
        "exchange" => true,
        _ => return Err(invalid("destination_type", "expected queue or exchange")),
    };
    Ok(NewBinding {
        source: fields.required_text("source")?.to_owned(),
        destination: fields.required_text("destination")?.to_owned(),
        is_to_exchange,
        key: fields.text("routing_key")?.unwrap_or_default().to_owned(),
        arguments: fields.table("arguments")?,
    })
}
