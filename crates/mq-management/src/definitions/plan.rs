//! Checks a whole file against the cluster, and turns it into steps. Nothing is changed.

use super::ImportOptions;
use super::file::File;
use super::plan_topology::TopologyPlan;
use super::plan_users::UsersPlan;
use super::steps::{Action, Step};
use super::unlisted;
use crate::fields::Fields;
use mq_broker::BrokerSession;
use mq_broker::amqp::stored;
use mq_broker::api::Error;
use mq_exchanges::refusal::Refusal;
use mq_state_files::{Place, Report};
use std::collections::BTreeSet;

/// The sections that belong to no single virtual host.
const OF_CLUSTER: [&str; 4] = ["vhosts", "users", "permissions", "topic_permissions"];
const OTHER_SECTIONS: [&str; 7] =
    ["policies", "exchanges", "queues", "bindings", "parameters", "global_parameters", "tags"];
/// The global parameters that only name the cluster which has written the file.
const CLUSTER_NAMES: [&str; 4] =
    ["cluster_name", "cluster_tags", "internal_cluster_id", "imported_definition_hash_value"];

/// The version of RabbitMQ from which `basic.nack` does not count towards a delivery limit, as in mq.
const NACK_IS_FREE_FROM: (u32, u32) = (4, 3);

/// Why an item is refused.
pub(super) struct Problem(pub(super) String);

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        Problem(error.to_string())
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Problem {
        Problem(refusal.reason().to_owned())
    }
}

/// What is known of a file so far.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) report: Report,
    pub(super) steps: Vec<Step>,
    allows_collisions: bool,
    /// [`ImportOptions::is_startup`].
    pub(super) is_startup: bool,
    /// The section, the virtual host and the name of each item that has a name.
    named: BTreeSet<(&'static str, String, String)>,
}

type CheckItem<'a> = &'a mut dyn FnMut(&mut Plan, &Place, &Fields) -> Result<(), Problem>;

impl Plan {
    pub(super) fn add(&mut self, place: &Place, host: &str, action: Action) {
        *self.report.counts.entry(place.section).or_default() += 1;
        self.steps.push(Step { place: place.clone(), host: host.to_owned(), action });
    }

    /// Reports an item that has the name of an unrelated user or topic. Unless that is allowed, nothing is imported.
    pub(super) fn collision(&mut self, place: &Place, what: &str) {
        if self.allows_collisions {
            self.report.note(place, &what);
        } else {
            let advice =
                "rename it in the file, or accept that with `mqctl definitions import --allow-collisions`";
            self.report.problem(place, &format_args!("{what}; {advice}"));
        }
    }

    /// Refuses a second item with this name. The steps of a section run side by side, so neither would be the last.
    pub(super) fn check_once(&mut self, place: &Place, host: &str, name: &str) -> Result<(), Problem> {
        if self.named.insert((place.section, host.to_owned(), name.to_owned())) {
            return Ok(());
        }
        Err(Problem("an earlier item has this name too; remove one of them".to_owned()))
    }

    /// Whether the file has such an item, be it valid or not.
    pub(super) fn has(&self, section: &'static str, host: &str, name: &str) -> bool {
        self.named.contains(&(section, host.to_owned(), name.to_owned()))
    }

    fn check_section(&mut self, file: &File<'_>, section: &'static str, check: CheckItem<'_>) {
        let items = match file.items(section) {
            Ok(items) => items,
            Err(place) => return self.report.problem(&place, &"expected a list"),
        };
        for mut item in items {
            if self.report.is_full() {
                return;
            }
            let fields = item.fields().map_err(Problem::from);
            if let Err(Problem(text)) = fields.and_then(|fields| check(self, &item.place, &fields)) {
                self.report.problem(&item.place, &text);
            }
        }
    }
}

/// The steps of a file in their order, and the report on it.
pub(super) fn plan(
    session: &BrokerSession,
    bytes: &[u8],
    ImportOptions { into_host, allows_collisions, is_startup, .. }: ImportOptions,
) -> Result<(Vec<Step>, Report), Error> {
    let mut plan = Plan { allows_collisions, is_startup, ..Plan::default() };
    let text = mq_types::text::decode(bytes).map_err(|error| error.to_string());
    match text.as_deref().map_err(String::clone).and_then(File::parse) {
        Ok(file) => check_file(&mut plan, session, &file, into_host)?,
        Err(problem) => plan.report.problem(&"the file", &problem),
    }
    plan.report.close();
    Ok((plan.steps, plan.report))
}

fn check_file(
    plan: &mut Plan,
    session: &BrokerSession,
    file: &File<'_>,
    into_host: Option<String>,
) -> Result<(), Error> {
    check_sections(plan, file, into_host.is_some());

    let mut topology = TopologyPlan::new(session)?;
    if let Err(Problem(text)) = topology.choose_single_host(plan, file, into_host) {
        plan.report.problem(&"the file", &text);
    }
    plan.check_section(file, "vhosts", &mut |plan, place, fields| topology.host(plan, place, fields));

    let mut users = UsersPlan::new(session);
    plan.check_section(file, "users", &mut |plan, place, fields| users.user(plan, place, fields));
    users.put_administrators_first(plan);
    // Restrictions come before permissions, so that an interrupted import allows no more than a complete one.
    plan.check_section(file, "topic_permissions", &mut |plan, place, fields| {
        let host = topology.host_of(plan, fields)?;
        users.topic_permission(plan, place, &host, fields)
    });
    plan.check_section(file, "permissions", &mut |plan, place, fields| {
        let host = topology.host_of(plan, fields)?;
        users.permission(plan, place, &host, fields)
    });
    if plan.is_startup {
        users.revoke_other_permissions(plan);
    }

    plan.check_section(file, "policies", &mut |plan, place, fields| topology.policy(plan, place, fields));
    plan.check_section(file, "exchanges", &mut |plan, place, fields| topology.exchange(plan, place, fields));
    plan.check_section(file, "queues", &mut |plan, place, fields| topology.queue(plan, place, fields));
    plan.check_section(file, "bindings", &mut |plan, place, fields| topology.binding(plan, place, fields));
    plan.check_section(file, "parameters", &mut parameter);
    plan.check_section(file, "global_parameters", &mut global_parameter);

    remark_on_delivery_limits(plan, file);
    if plan.is_startup {
        unlisted::report(plan, session);
    }

    for error in [users.check_room().err(), topology.check_room().err()].into_iter().flatten() {
        plan.report.problem(&"the file", &error);
    }
    Ok(())
}

fn check_sections(plan: &mut Plan, file: &File<'_>, has_single_host: bool) {
    let known = || OF_CLUSTER.into_iter().chain(OTHER_SECTIONS);
    if !known().any(|section| file.has(section)) {
        let problem = "it has no vhosts, users, policies, exchanges, queues or bindings; export it with \
                       `rabbitmqctl export_definitions FILE`";
        plan.report.problem(&"the file", &problem);
    }
    for (section, line) in file.filled_sections() {
        let place = format!("line {line}, {section:.80}");
        if has_single_host && OF_CLUSTER.contains(&section) {
            plan.report.problem(
                &place,
                &"the file describes a whole cluster; import it without naming a virtual host",
            );
        } else if known().all(|known| known != section) {
            plan.report.loss(&place, &"mq does not support this kind of definition");
        }
    }
}

/// Warns programs that rely on a delivery limit to end a loop of `basic.nack`. Quorum queues have a limit by default.
fn remark_on_delivery_limits(plan: &mut Plan, file: &File<'_>) {
    let member = |name| file.member(name)?.json().ok();
    if member("product_name").is_some_and(|name| name == "mq") {
        return;
    }
    let version = member("rabbitmq_version").or_else(|| member("rabbit_version"));
    let numbers = version.iter().filter_map(|it| it.as_str()).flat_map(|text| text.split('.').take(2));
    let numbers = Vec::from_iter(numbers.map_while(|number| number.parse::<u32>().ok()));
    let is_quorum = |kind: Option<&str>| kind == Some("quorum");
    let has_limit = |step: &&Step| match &step.action {
        Action::Host(settings) => is_quorum(Some(&settings.default_queue_type)),
        Action::Queue(_, queue) => is_quorum(queue.arguments.get("x-queue-type").and_then(|it| it.as_str())),
        Action::Policy(_, policy) => stored(&policy.definition).get("delivery-limit").is_some(),
        _ => false,
    };
    if let ([major, minor], Some(first)) = (&numbers[..], plan.steps.iter().find(has_limit))
        && (*major, *minor) < NACK_IS_FREE_FROM
    {
        let remark = format_args!(
            "in RabbitMQ {major}.{minor}, basic.nack with requeue counts towards the delivery limit of a quorum queue; in mq \
             it does not, so use basic.reject for messages that must reach the limit"
        );
        plan.report.note(&first.place, &remark);
    }
}

/// The value of a parameter is never quoted: that of a shovel has passwords in it.
fn parameter(plan: &mut Plan, place: &Place, fields: &Fields) -> Result<(), Problem> {
    let lost = match fields.required_text("component")? {
        "shovel" => "mq does not support shovels; run this one on a RabbitMQ broker, or copy the messages with a client".to_owned(),
        "operator_policy" => "mq has no operator policies; put the limits into its policies".to_owned(),
        "vhost-limits" => "mq has no limits for a virtual host; users have quotas and shares".to_owned(),
        "federation-upstream" | "federation-upstream-set" => "mq has no federation".to_owned(),
        other => format!("mq has no parameters for {other:.80}"),
    };
    plan.report.loss(place, &lost);
    Ok(())
}

fn global_parameter(plan: &mut Plan, place: &Place, fields: &Fields) -> Result<(), Problem> {
    match fields.required_text("name")? {
        name if CLUSTER_NAMES.contains(&name) => {
            plan.report.note(place, &"left out: it names the other cluster");
        }
        _ => plan.report.loss(place, &"mq has no global parameters"),
    }
    Ok(())
}
