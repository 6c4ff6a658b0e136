//! The rules, compiled into hash tables. A check looks up the resource's name, and one prefix for each length that
//! occurs in the rules of the user, of its roles and of everybody. It does not depend on the number of rules.

use crate::amqp_action::Audience;
use crate::amqp_name::may_match_host;
use crate::host_rights::{HostRights, SharedPatterns};
use crate::password::Hash;
use crate::permission::{Need, Permission};
use crate::session::{Login, Proof, Session, Token};
use foldhash::{HashMap, HashSet};
use ipnet::IpNet;
use mq_model::access::{
    ADMIN_ROLE, Access, AccessKey, DEFAULT_HOST, Mode, Operation, Origin, Quota, ResourceType, Rule,
    RuleList, Subject, built_in_rules,
};
use std::net::IpAddr;
use std::sync::Arc;

const PASSWORD_CHANGED: &str = "its password was changed";

/// One state of the users and rules.
pub(crate) struct Policy {
    pub(crate) access: Arc<Access>,
    /// Counts the states that this broker has had.
    pub(crate) version: u64,
    /// The access keys by their ids, each with its user.
    pub(crate) keys: HashMap<String, (String, AccessKey)>,
    /// The virtual hosts in which some user has or had a RabbitMQ permission.
    pub(crate) permitted_hosts: HashSet<String>,
    /// Whether an OIDC issuer turns enforcement on while there are no users.
    pub(crate) has_enforcing_issuer: bool,
    users: HashMap<String, CompiledUser>,
    roles: HashMap<String, Arc<RuleSet>>,
    everybody: Arc<RuleSet>,
    /// The rules of each subject, for the next policy.
    by_subject: HashMap<Arc<str>, Arc<RuleSet>>,
}

/// All that a check needs of a user.
pub(crate) struct CompiledUser {
    /// The user's own rules, and those of its roles.
    rule_sets: Vec<Arc<RuleSet>>,
    is_administrator: bool,
    /// The salts of the password's keys, for SHA-256 and SHA-512.
    salts: Option<[Vec<u8>; 2]>,
    quota: Option<Quota>,
    host_rights: HostRights,
}

impl CompiledUser {
    fn has_salt(&self, hash: Hash, salt: &[u8]) -> bool {
        self.salts
            .as_ref()
            .is_some_and(|[sha256, sha512]| salt == if hash == Hash::Sha256 { sha256 } else { sha512 })
    }
}

/// The rules of one subject.
#[derive(Default)]
struct RuleSet {
    /// The rules that name no virtual host, by the type of their resource.
    by_type: [RulesByName; 4],
    by_host: HashMap<String, RulesByName>,
}

#[derive(Default)]
struct RulesByName {
    exact: HashMap<String, Vec<CompiledRule>>,
    prefixes: HashMap<String, Vec<CompiledRule>>,
    /// The lengths of the keys of `prefixes`.
    prefix_lengths: Vec<usize>,
}

struct CompiledRule {
    /// The subject's rules in the image, which are shared to save memory.
    list: Arc<Vec<Rule>>,
    position: usize,
    network: Option<IpNet>,
}

/// The rules that apply to one client.
#[derive(Clone)]
pub(crate) struct Rights<'policy> {
    policy: &'policy Policy,
    /// `None`: a holder of a token who is not listed as a user.
    user: Option<&'policy CompiledUser>,
    token: Option<Arc<Token>>,
    ip: IpAddr,
    /// A role whose rules allow nothing here.
    ignored: Option<&'policy Arc<RuleSet>>,
}

impl Policy {
    /// Compiles the state after `before`.
    pub(crate) fn compile(access: Arc<Access>, before: Option<&Policy>) -> Policy {
        let built_in = RuleList::from_iter(built_in_rules());
        let (mut own, mut roles, mut everybody) = (HashMap::default(), HashMap::default(), Arc::default());
        let mut by_subject = HashMap::default();
        let lists = [built_in.by_subject(), access.rules.by_subject()];
        for (subject, some_rules) in lists.into_iter().flatten() {
            let rule_set = by_subject.entry(Arc::clone(subject)).or_insert_with(|| {
                let kept = before.and_then(|before| before.unchanged_rules(subject, &access));
                let rules = lists.iter().filter_map(|list| list.get(subject));
                kept.unwrap_or_else(|| Arc::new(RuleSet::of(rules)))
            });
            match some_rules[0].subject() {
                Subject::User(name) => drop(own.insert(name, Arc::clone(rule_set))),
                Subject::Role(name) => drop(roles.insert(name.to_owned(), Arc::clone(rule_set))),
                Subject::Everybody => everybody = Arc::clone(rule_set),
            }
        }
        let mut patterns = SharedPatterns::default();
        let users = access.users.iter().map(|(name, user)| {
            let of_roles = user.roles.iter().filter_map(|role| roles.get(role).cloned());
            let compiled = CompiledUser {
                rule_sets: own.remove(name.as_str()).into_iter().chain(of_roles).collect(),
                is_administrator: user.has_role(ADMIN_ROLE),
                salts: user
                    .password
                    .as_ref()
                    .map(|keys| [keys.sha256.salt.clone(), keys.sha512.salt.clone()]),
                quota: user.quota,
                host_rights: HostRights::of(name, user, &mut patterns),
            };
            (name.clone(), compiled)
        });
        let version = before.map_or(0, |before| before.version + 1);
        let keys = access.keys().map(|(user, key)| (key.id.clone(), (user.clone(), key.clone()))).collect();
        let permitted_hosts = access.permitted_hosts().into_iter().cloned().collect();
        Policy {
            keys,
            permitted_hosts,
            has_enforcing_issuer: before.is_some_and(|before| before.has_enforcing_issuer),
            users: users.collect(),
            roles,
            everybody,
            by_subject,
            access,
            version,
        }
    }

    /// The cluster's mode. A cluster without users has stored none.
    pub(crate) fn mode(&self) -> Mode {
        if self.has_enforcing_issuer && self.access.users.is_empty() {
            Mode::Enforce
        } else {
            self.access.mode()
        }
    }

    /// The compiled rules of a subject, if it has the same in `next`. Shared lists are equal at a glance.
    fn unchanged_rules(&self, subject: &str, next: &Access) -> Option<Arc<RuleSet>> {
        let is_unchanged =
            self.access.rules.by_subject().get(subject) == next.rules.by_subject().get(subject);
        self.by_subject.get(subject).filter(|_| is_unchanged).cloned()
    }

    /// The rights of a client that has logged in.
    ///
    /// # Errors
    /// Why the login is no longer valid.
    pub(crate) fn rights_of<'policy>(
        &'policy self,
        login: &'policy Login,
        session: &Session,
    ) -> Result<Rights<'policy>, &'static str> {
        let rights = self.rights_of_user(&login.user, session.ip());
        let expires_at_ms = login.expires_at_ms().filter(|_| !session.outlasts_expiry);
        match (&login.proof, rights.user) {
            _ if expires_at_ms.is_some_and(|at_ms| at_ms <= crate::now_ms()) => {
                Err("its token or certificate has expired")
            }
            (Proof::Token(token), _) if token.load().key.strong_count() == 0 => {
                Err("the signing key of its token was revoked")
            }
            (Proof::Token(token), _) => Ok(Rights { token: Some(token.load_full()), ..rights }),
            (Proof::Recorded { token: Some(token), is_deleted: false }, _) => {
                Ok(Rights { token: Some(Arc::clone(token)), ..rights })
            }
            (Proof::Recorded { is_deleted: true, .. }, _) | (_, None) => Err("its user was deleted"),
            (Proof::Password { hash, salt }, Some(user)) if !user.has_salt(*hash, salt) => {
                Err(PASSWORD_CHANGED)
            }
            (Proof::Ticket { salt, .. }, Some(user)) if !user.has_salt(Hash::Sha256, salt) => {
                Err(PASSWORD_CHANGED)
            }
            (Proof::Key(key), _) if self.keys.get(&key.id).is_none_or(|(_, stored)| stored != key) => {
                Err("its access key was deleted")
            }
            _ => Ok(rights),
        }
    }

    pub(crate) fn rights_of_user(&self, name: &str, ip: IpAddr) -> Rights<'_> {
        Rights { policy: self, user: self.users.get(name), token: None, ip, ignored: None }
    }

    pub(crate) fn quota_of(&self, name: &str) -> Option<Quota> {
        self.users.get(name).and_then(|user| user.quota).or(self.access.default_quota)
    }
}

impl<'policy> Rights<'policy> {
    pub(crate) fn is_administrator(&self) -> bool {
        self.user.is_some_and(|user| user.is_administrator)
            || self.token_roles().any(|role| role == ADMIN_ROLE)
    }

    pub(crate) fn makes_policies_in(&self, host: &str) -> bool {
        self.is_administrator()
            || self.host_rights().is_some_and(|it| it.is_in(Audience::PolicyMakers(Some(host))))
    }

    pub(crate) fn host_rights(&self) -> Option<&'policy HostRights> {
        self.user.map(|user| &user.host_rights)
    }

    /// These rights without what the role `admin` allows. What it denies still counts.
    pub(crate) fn without_admin_role(&self) -> Rights<'policy> {
        Rights { ignored: self.policy.roles.get(ADMIN_ROLE), ..self.clone() }
    }

    /// Whether a rule of the user or of one of its roles allows something that the management API has. Kafka ACLs do not.
    pub(crate) fn has_own_rule(&self) -> bool {
        let own = self.rule_sets().filter(|set| !std::ptr::eq(*set, Arc::as_ptr(&self.policy.everybody)));
        let tables = own.flat_map(|set| set.by_type.iter().chain(set.by_host.values()));
        tables.flat_map(RulesByName::all).any(|it| {
            let is_relevant =
                matches!(it.rule().resource.kind(), ResourceType::Topic | ResourceType::Cluster);
            is_relevant && it.rule().origin() != Origin::Kafka && it.allows_from(self.ip)
        })
    }

    /// Whether a rule may allow something in this virtual host.
    pub(crate) fn has_rule_in(&self, host: &str) -> bool {
        self.rule_sets().filter(|set| !self.ignores(set)).any(|set| {
            let of_topics = set.by_type[ResourceType::Topic as usize].all();
            let of_host = set.by_host.get(host).into_iter().flat_map(RulesByName::all);
            of_topics
                .filter(|it| may_match_host(&it.rule().resource, host))
                .chain(of_host)
                .any(|it| it.allows_from(self.ip))
        })
    }

    fn ignores(&self, set: &RuleSet) -> bool {
        self.ignored.is_some_and(|ignored| std::ptr::eq(set, Arc::as_ptr(ignored)))
    }

    pub(crate) fn allows(&self, permission: Permission<'_>) -> bool {
        match (self.deciding_rule(permission), permission.need) {
            (None, Need::NoDenial) => self.allows_with_login(permission),
            (None, Need::Rule) => self.user.is_some_and(|user| user.host_rights.allows(permission)),
            (None, Need::Administrator) => false,
            (Some(rule), need) => !rule.deny && (need != Need::Administrator || self.is_administrator()),
        }
    }

    /// A rule that denies the permission, or else one that allows it.
    pub(crate) fn deciding_rule(&self, permission: Permission<'_>) -> Option<&'policy Rule> {
        let mut deciding: Option<&Rule> = None;
        let is_namesake = |rule: &Rule| {
            permission
                .amqp
                .is_some_and(|it| it.is_namesake_in(rule, self.policy.permitted_hosts.contains(it.host)))
        };
        for rule_set in self.rule_sets() {
            rule_set.visit(permission, |compiled| {
                if is_namesake(compiled.rule()) || (self.ignores(rule_set) && !compiled.rule().deny) {
                    return;
                }
                if compiled.applies(permission.operation, self.ip) && deciding.is_none_or(|rule| !rule.deny) {
                    deciding = Some(compiled.rule());
                }
            });
        }
        if deciding.is_none()
            && (permission.kind, permission.operation) == (ResourceType::Topic, Operation::Create)
        {
            // As in Kafka, the cluster's rule can allow all topics, and denies none.
            return self.deciding_rule(Permission::cluster(Operation::Create)).filter(|rule| !rule.deny);
        }
        deciding
    }

    /// Whether the client has the permission, and a rule of one of these origins allows it.
    pub(crate) fn allows_by_origin(&self, permission: Permission<'_>, origins: &[Origin]) -> bool {
        let mut is_found = false;
        for rule_set in self.rule_sets() {
            rule_set.visit(permission, |compiled| {
                is_found |= origins.contains(&compiled.rule().origin())
                    && compiled.applies(permission.operation, self.ip);
            });
        }
        is_found && self.allows(permission)
    }

    /// Whether a rule allows the operation on some topic.
    pub(crate) fn allows_some_topic(&self, operation: Operation) -> bool {
        let tables = self.rule_sets().flat_map(|rule_set| {
            rule_set.by_host.values().chain([&rule_set.by_type[ResourceType::Topic as usize]])
        });
        let mut rules = tables.flat_map(RulesByName::all);
        rules.any(|compiled| {
            !compiled.rule().deny
                && compiled.applies(operation, self.ip)
                && !self.is_overruled(compiled.rule(), operation)
        })
    }

    /// Whether one Kafka ACL denies the operation on all topics of a rule.
    fn is_overruled(&self, rule: &Rule, operation: Operation) -> bool {
        let tables = self.rule_sets().map(|rule_set| &rule_set.by_type[ResourceType::Topic as usize]);
        let mut others = tables.flat_map(|table| table.matching(&rule.resource.name, false));
        others.any(|other| {
            let includes_all = other.rule().resource.is_prefix || !rule.resource.is_prefix;
            includes_all
                && other.rule().deny
                && other.rule().origin() == Origin::Kafka
                && other.applies(operation, self.ip)
        })
    }

    fn token_roles(&self) -> impl Iterator<Item = &String> {
        self.token.iter().flat_map(|token| &token.roles)
    }

    fn rule_sets(&self) -> impl Iterator<Item = &'policy RuleSet> {
        let policy = self.policy;
        let of_token = self.token_roles().filter_map(|role| policy.roles.get(role));
        let of_user = self.user.into_iter().flat_map(|user| &user.rule_sets);
        of_user.chain(of_token).chain([&policy.everybody]).map(|rule_set| &**rule_set)
    }
}

impl RuleSet {
    fn of<'rule>(lists: impl Iterator<Item = &'rule Arc<Vec<Rule>>>) -> RuleSet {
        let mut set = RuleSet::default();
        for list in lists {
            (0..list.len()).for_each(|position| set.add(list, position));
        }
        set
    }

    fn add(&mut self, list: &Arc<Vec<Rule>>, position: usize) {
        let rule = &list[position];
        let (by_name, name) = match rule.resource.host_and_name() {
            Some((host, name)) => (self.by_host.entry(host).or_default(), name),
            None => (&mut self.by_type[rule.resource.kind() as usize], rule.resource.name.clone()),
        };
        if rule.resource.is_prefix && !by_name.prefix_lengths.contains(&name.len()) {
            by_name.prefix_lengths.push(name.len());
        }
        let table = if rule.resource.is_prefix { &mut by_name.prefixes } else { &mut by_name.exact };
        let compiled = CompiledRule { list: Arc::clone(list), position, network: rule.network() };
        table.entry(name).or_insert_with(|| Vec::with_capacity(1)).push(compiled);
    }

    /// Visits the rules that match a permission's resource under any of its names.
    fn visit<'rules>(&'rules self, permission: Permission<'_>, mut visit: impl FnMut(&'rules CompiledRule)) {
        let Permission { kind, name, is_prefix, amqp, .. } = permission;
        let of_type = &self.by_type[kind as usize];
        let is_foreign = |rule: &Rule| amqp.is_some_and(|amqp| amqp.is_for_other_host(rule));
        of_type.matching(name, is_prefix).filter(|it| !is_foreign(it.rule())).for_each(&mut visit);
        if let Some(dotted) = amqp.and_then(|amqp| amqp.dotted.as_deref()) {
            let denials = of_type.matching(dotted, false).filter(|it| it.rule().deny);
            denials.filter(|it| !is_foreign(it.rule())).for_each(&mut visit);
        }
        if kind != ResourceType::Topic || self.by_host.is_empty() {
            return;
        }
        if is_prefix && name.is_empty() {
            // No rule for one host allows all topics.
            self.by_host.values().flat_map(RulesByName::all).filter(|it| it.rule().deny).for_each(visit);
            return;
        }
        let (host, name) = amqp.map_or((DEFAULT_HOST, name), |amqp| (amqp.host, amqp.name));
        if let Some(of_host) = self.by_host.get(host) {
            of_host.matching(name, is_prefix).for_each(visit);
        }
    }
}

impl RulesByName {
    /// The rules whose resource includes a name, or all names with a prefix. For a prefix, also those that deny any part
    /// of it.
    fn matching<'rules>(
        &'rules self,
        name: &str,
        is_prefix: bool,
    ) -> impl Iterator<Item = &'rules CompiledRule> {
        let lengths = self.prefix_lengths.iter();
        let including = lengths.filter_map(move |length| self.prefixes.get(name.get(..*length)?));
        let exact = if is_prefix { None } else { self.exact.get(name) };
        let all = is_prefix.then(|| self.exact.iter().chain(&self.prefixes)).into_iter().flatten();
        let parts = all.filter(move |(part, _)| part.starts_with(name)).flat_map(|(_, rules)| rules);
        including.chain(exact).flatten().chain(parts.filter(|compiled| compiled.rule().deny))
    }

    fn all(&self) -> impl Iterator<Item = &CompiledRule> {
        self.exact.values().chain(self.prefixes.values()).flatten()
    }
}

impl CompiledRule {
    fn rule(&self) -> &Rule {
        &self.list[self.position]
    }

    fn allows_from(&self, ip: IpAddr) -> bool {
        !self.rule().deny && self.network.is_none_or(|network| network.contains(&ip))
    }

    fn applies(&self, operation: Operation, ip: IpAddr) -> bool {
        self.rule().covers(operation) && self.network.is_none_or(|network| network.contains(&ip))
    }
}
