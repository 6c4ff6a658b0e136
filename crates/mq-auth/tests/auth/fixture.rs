//! An authority with an administrator, whose users and rules a test changes directly.

use base64::prelude::{BASE64_STANDARD, Engine};
use mq_auth::{Authority, Credentials, Options, Password, Permission, Session};
use mq_model::access::{
    Access, AlterUser, Change, CreateUser, Mode, Operation, Resource, ResourceType, Rule, Rules,
};
use mq_types::ErrorReason;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The password of every user.
pub(crate) const PASSWORD: &str = "correct horse";

pub(crate) struct Fixture {
    pub(crate) authority: Authority,
    pub(crate) access: Arc<Access>,
}

impl Fixture {
    /// Enforces rules, and has the users `admin` and `alice`.
    pub(crate) async fn new() -> Fixture {
        Fixture::with(Options::default()).await
    }

    pub(crate) async fn with(options: Options) -> Fixture {
        let mut fixture = Fixture { authority: Authority::new(options).unwrap(), access: Arc::default() };
        fixture.create("admin", &["admin"]).await;
        fixture.create("alice", &[]).await;
        fixture.change(&Change::SetMode(Mode::Enforce.into()));
        fixture
    }

    pub(crate) fn change(&mut self, change: &Change) {
        self.access = Arc::new(self.access.changed(change).unwrap());
        self.authority.set_access(&self.access);
    }

    pub(crate) async fn create(&mut self, name: &str, roles: &[&str]) {
        let password = Some(self.authority.derive_keys(Password::new(PASSWORD.to_owned()).unwrap()).await);
        let roles = roles.iter().map(|&role| role.to_owned()).collect();
        let create = CreateUser {
            name: name.to_owned(),
            password,
            roles,
            decoy_seed: vec![7; 32],
            initial_mode: None,
        };
        self.change(&Change::CreateUser(create.into()));
    }

    pub(crate) async fn set_password(&mut self, name: &str, password: &str) {
        let password = Some(self.authority.derive_keys(Password::new(password.to_owned()).unwrap()).await);
        self.change(&Change::AlterUser(
            AlterUser { name: name.to_owned(), password, ..AlterUser::default() }.into(),
        ));
    }

    pub(crate) fn add(&mut self, rules: &[&str]) {
        self.change(&Change::AddRules(Rules { rules: rules.iter().map(|text| rule(text)).collect() }));
    }

    pub(crate) async fn log_in_from(&self, ip: &str, user: &str, password: &str) -> Session {
        self.authority.log_in(&client(ip), Credentials::from_authorization(&basic(user, password))).await
    }

    pub(crate) async fn log_in(&self, user: &str) -> Session {
        self.log_in_from("10.0.0.1", user, PASSWORD).await
    }

    /// Whether a session may do what `asked` says, e.g. `read topic:orders`.
    pub(crate) fn allows(&self, session: &Session, asked: &str) -> bool {
        let asked = rule(&format!("allow * {asked}"));
        let permission = Permission::on(asked.operation(), &asked.resource);
        let is_allowed = self.authority.authorize(session, permission).is_ok();
        assert_eq!(self.authority.allows(session, permission), is_allowed, "{asked}");
        is_allowed
    }

    /// Why a session may not call at all.
    pub(crate) fn refusal(&self, session: &Session) -> Option<ErrorReason> {
        self.authority.admit(session).err().map(|error| error.reason())
    }
}

/// Whether a second has passed since this guess began. The shortest wait after failed logins is no longer, so a test that
/// was held up cannot expect to see it.
pub(crate) fn is_a_second_ago(guessed_at: Instant) -> bool {
    guessed_at.elapsed() >= Duration::from_secs(1)
}

pub(crate) fn client(ip: &str) -> Session {
    Session::anonymous((ip.parse::<IpAddr>().unwrap(), 9).into(), "test")
}

pub(crate) fn basic(user: &str, password: &str) -> Vec<u8> {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))).into()
}

/// Parses `allow alice read topic:orders.*`, with a host at the end if there is one.
pub(crate) fn rule(text: &str) -> Rule {
    let [effect, subject, operation, resource, ref host @ ..] = Vec::from_iter(text.split(' '))[..] else {
        panic!("{text}")
    };
    let operation = ResourceType::Topic.operations().iter().find(|known| known.to_string() == operation);
    let (kind, name) = match resource.split_once(':') {
        Some(("topic", name)) => (ResourceType::Topic, name),
        Some((_, name)) => (ResourceType::Group, name),
        None => (ResourceType::Cluster, ""),
    };
    Rule {
        subject: subject.to_owned(),
        resource: Resource {
            kind: kind.into(),
            name: name.trim_end_matches('*').to_owned(),
            is_prefix: name.ends_with('*'),
        },
        operation: Operation::into(*operation.unwrap()),
        deny: effect == "deny",
        host: host.concat(),
        ..Rule::default()
    }
}
