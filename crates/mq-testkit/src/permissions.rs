//! Turns the manual's tables of permissions into trials, which the tests of the ports carry out.

use mq_broker::BrokerSession;
use mq_broker::access::{Change, Operation, Origin, Resource, ResourceType, Rule, Rules};
use std::collections::BTreeSet;

/// The manual's page, from the root of the repository.
pub const PAGE: &str = "docs/reference/permissions.md";
/// The user whose rules the trials set.
pub const USER: &str = "ada";

/// One attempt at an operation, with certain rules.
pub struct Trial {
    /// The name of the request or the method.
    pub operation: String,
    /// The column "when".
    pub when: String,
    /// Who makes the attempt.
    pub caller: Caller,
    /// What must come of it.
    pub expected: Expected,
    /// The rules of [`USER`].
    rules: BTreeSet<Rule>,
    /// Every operation on every resource of the table.
    everything: BTreeSet<Rule>,
    number: usize,
}

/// Who makes an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// A client that has not logged in.
    Stranger,
    /// [`USER`].
    User,
    /// A user with the role `admin`.
    Administrator,
}

/// What must come of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The operation succeeds.
    Allowed,
    /// The operation succeeds, and its response has the name for this placeholder.
    Shown(String),
    /// The operation succeeds, and its response lacks the name for this placeholder.
    Hidden(String),
    /// The operation has no effect, for want of a permission on a resource of this type.
    Refused(ResourceType),
}

impl Trial {
    /// The name for a placeholder such as `TOPIC`. No other trial has it, so none depends on what another has changed.
    #[must_use]
    pub fn name(&self, placeholder: &str) -> String {
        format!("{}{:03}", placeholder.to_lowercase(), self.number)
    }

    /// Whether the operation must be refused.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(self.expected, Expected::Refused(_))
    }

    /// Gives [`USER`] the rules of this trial, and no others. They are in force when this returns.
    pub async fn set_rules(&self, administrator: &BrokerSession) {
        self.replace_rules(administrator, &self.rules).await;
    }

    /// Allows [`USER`] everything, for preparations that no other user can make.
    pub async fn allow_everything(&self, administrator: &BrokerSession) {
        self.replace_rules(administrator, &self.everything).await;
    }

    async fn replace_rules(&self, administrator: &BrokerSession, rules: &BTreeSet<Rule>) {
        let wanted = BTreeSet::from_iter(rules.iter().cloned().map(|mut rule| {
            if rule.resource.name.contains(char::is_uppercase) {
                rule.resource.name = self.name(&rule.resource.name);
            }
            rule
        }));
        let access = administrator.access().all().expect("an administrator sees the rules");
        let present = BTreeSet::from_iter(access.rules.iter().filter(|rule| rule.subject == USER).cloned());
        let change = async |kind: fn(Rules) -> Change, rules: Vec<Rule>| {
            if !rules.is_empty() {
                Box::pin(administrator.access().change(kind(Rules { rules }), false))
                    .await
                    .expect("the rules are valid");
            }
        };
        change(Change::RemoveRules, present.difference(&wanted).cloned().collect()).await;
        change(Change::AddRules, wanted.difference(&present).cloned().collect()).await;
    }
}

/// The operation, the case and what is expected, with the rules unless they are nearly all.
impl std::fmt::Display for Trial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let lacks_few = self.rules.len() > self.everything.len() / 2;
        let (word, rules) = match lacks_few {
            true => ("all but", &self.everything - &self.rules),
            false => ("only", self.rules.clone()),
        };
        let rules =
            Vec::from_iter(rules.iter().map(|rule| format!("{} {}", rule.operation(), rule.resource)));
        write!(f, "{} {}: expected {:?} with {word} {rules:?}", self.operation, self.when, self.expected)
    }
}

/// The trials for the table under this heading of [`PAGE`].
#[must_use]
pub fn trials(heading: &str) -> Vec<Trial> {
    let path = format!("{}/../../{PAGE}", env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(path).expect("the page is in the repository");
    let (_, section) = page.split_once(&format!("\n## {heading}\n")).expect("the page has the heading");
    let is_row = |line: &&str| line.starts_with('|');
    let lines = section.lines().skip_while(|line| !is_row(line)).take_while(is_row).skip(2);
    let rows = Vec::from_iter(lines.map(Row::parse));
    let everything = all_operations_on(rows.iter().flat_map(|row| row.needs.iter().flatten()));
    let mut trials = Vec::new();
    for row in &rows {
        for operation in &row.operations {
            for (caller, expected, rules) in row.attempts(&everything) {
                trials.push(Trial {
                    operation: operation.clone(),
                    when: row.when.clone(),
                    caller,
                    expected,
                    rules,
                    everything: everything.clone(),
                    number: trials.len(),
                });
            }
        }
    }
    trials
}

struct Row {
    operations: Vec<String>,
    when: String,
    caller: Caller,
    /// One permission of each list is needed.
    needs: Vec<Vec<Rule>>,
    /// Without any permission of one of these lists, the response leaves out the resource of its first.
    shows: Vec<Vec<Rule>>,
}

impl Row {
    fn parse(line: &str) -> Row {
        let line = line.replace('`', "");
        let mut cells = line.split('|').skip(1).map(str::trim);
        let mut next = || cells.next().expect("a row has three cells or four");
        let (operations, when, needs, shows) = (next(), next(), next(), next());
        let (caller, needs) = match needs {
            "nothing" => (Caller::Stranger, ""),
            "a login" => (Caller::User, ""),
            "an administrator" => (Caller::Administrator, ""),
            permissions => (Caller::User, permissions),
        };
        Row {
            operations: operations.split(", ").map(str::to_owned).collect(),
            when: when.to_owned(),
            caller,
            needs: needs.split_terminator(", ").map(|need| need.split(" or ").map(rule).collect()).collect(),
            shows: shows
                .split_terminator(", ")
                .map(|shown| shown.split(" or ").map(rule).collect())
                .collect(),
        }
    }

    fn attempts(&self, everything: &BTreeSet<Rule>) -> Vec<(Caller, Expected, BTreeSet<Rule>)> {
        let all_but = |missing: &[Rule]| {
            let gives_none = |rule: &&Rule| !missing.iter().any(|needed| gives(rule, needed));
            BTreeSet::from_iter(everything.iter().filter(gives_none).cloned())
        };
        let enough = BTreeSet::from_iter(self.needs.iter().map(|choices| choices[0].clone()));
        let mut attempts = vec![(self.caller, Expected::Allowed, enough.clone())];
        if self.caller == Caller::Administrator {
            attempts.push((Caller::User, Expected::Refused(ResourceType::Cluster), everything.clone()));
        }
        for choices in &self.needs {
            attempts.push((Caller::User, Expected::Refused(choices[0].resource.kind()), all_but(choices)));
            for other in &choices[1..] {
                let rules = enough.iter().map(|rule| if *rule == choices[0] { other } else { rule });
                attempts.push((Caller::User, Expected::Allowed, rules.cloned().collect()));
            }
        }
        for choices in &self.shows {
            let name = &choices[0].resource.name;
            for shown in choices {
                let rules = enough.iter().chain([shown]).cloned().collect();
                attempts.push((Caller::User, Expected::Shown(name.clone()), rules));
            }
            attempts.push((Caller::User, Expected::Hidden(name.clone()), all_but(choices)));
        }
        attempts
    }
}

/// Parses a permission such as `read topic:PREFIX*` or `alter cluster`.
fn rule(text: &str) -> Rule {
    use ResourceType::{Cluster, Group, Topic, Transaction};
    let parse = || {
        let (operation, resource) = text.split_once(' ')?;
        let (kind, name) = resource.split_once(':').unwrap_or((resource, ""));
        let kind =
            [Topic, Group, Transaction, Cluster].into_iter().find(|known| known.to_string() == kind)?;
        let operation = *kind.operations().iter().find(|known| known.to_string() == operation)?;
        let (name, is_prefix) = (name.trim_end_matches('*').to_owned(), name.ends_with('*'));
        Some(allow(operation, Resource { kind: kind.into(), name, is_prefix }))
    };
    parse().unwrap_or_else(|| panic!("{text:?} in {PAGE} is no permission"))
}

fn allow(operation: Operation, resource: Resource) -> Rule {
    Rule {
        subject: USER.to_owned(),
        resource,
        operation: operation.into(),
        origin: Origin::Native.into(),
        ..Rule::default()
    }
}

/// Each operation on the cluster, and on the names in these rules. For a prefix, only the rule itself.
fn all_operations_on<'rule>(rules: impl Iterator<Item = &'rule Rule>) -> BTreeSet<Rule> {
    let mut all = BTreeSet::new();
    for rule in rules.cloned().chain([rule("describe cluster")]) {
        match &rule.resource {
            Resource { is_prefix: true, .. } => drop(all.insert(rule)),
            resource => {
                all.extend(resource.kind().operations().iter().map(|it| allow(*it, resource.clone())));
            }
        }
    }
    all
}

/// Whether a rule gives a permission.
fn gives(rule: &Rule, needed: &Rule) -> bool {
    let (own, asked) = (&rule.resource, &needed.resource);
    let is_about_it = match (own.kind(), asked.kind()) {
        (ResourceType::Cluster, ResourceType::Topic) => needed.operation() == Operation::Create,
        (ResourceType::Topic, ResourceType::Topic) if asked.name == "ANY" => true,
        _ if own.is_prefix => own.kind == asked.kind && asked.name.starts_with(&own.name),
        _ => own == asked,
    };
    is_about_it && rule.covers(needed.operation())
}
