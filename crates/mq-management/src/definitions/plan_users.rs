//! Checks the users and the permissions of a file. What would give a user more than it had is left out.

use super::namesakes::{Identity, identify, subjects_by_common_name};
use super::plan::{Plan, Problem};
use super::steps::{Action, Step};
use crate::fields::Fields;
use crate::topic_permissions::read_topic_permission;
use crate::users::{NewPassword, read_hash, read_password, read_permission};
use mq_broker::BrokerSession;
use mq_broker::access::{
    ADMIN_ROLE, ADMINISTRATOR_TAG, Access, Change, PasswordKeys, PutUser, SetPermission, SetTopicPermission,
};
use mq_broker::api::Error;
use mq_broker::auth::InvalidHash;
use mq_state_files::Place;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The user that every RabbitMQ begins with, and its password. RabbitMQ lets it in only from its own machine, but its
/// image from anywhere, so the clients of a service that loads definitions at startup rely on it.
const GUEST: &str = "guest";
const KNOWN_TAGS: [&str; 5] = [ADMINISTRATOR_TAG, "impersonator", "management", "monitoring", "policymaker"];
const NEEDS_ADMINISTRATOR: &str = "only an administrator can create users; log in as one, or import with `mqctl --local DATA_DIR` on a broker's machine";

/// The users of a file, beside those of the cluster.
pub(super) struct UsersPlan<'a> {
    session: &'a BrokerSession,
    /// `None`: the client may not manage users. That happens only while rules are not enforced.
    access: Option<Arc<Access>>,
    subjects_by_common_name: BTreeMap<String, String>,
    /// The virtual hosts of the permissions so far.
    hosts: BTreeSet<String>,
    left_out: BTreeSet<String>,
    /// The users with [`Identity::Unconfirmed`], and the importing user unless it is the file's.
    unconfirmed: BTreeSet<String>,
    /// The users and virtual hosts with a topic permission that cannot be imported.
    restricted: BTreeSet<(String, String)>,
    new_users_count: usize,
    new_permissions_count: usize,
}

impl<'a> UsersPlan<'a> {
    pub(super) fn new(session: &'a BrokerSession) -> UsersPlan<'a> {
        let is_administrator =
            session.authority().roles(session.session()).iter().any(|role| role == ADMIN_ROLE);
        let access = is_administrator.then(|| session.access().all().ok()).flatten();
        UsersPlan {
            session,
            subjects_by_common_name: access.as_deref().map(subjects_by_common_name).unwrap_or_default(),
            access,
            hosts: BTreeSet::new(),
            left_out: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            restricted: BTreeSet::new(),
            new_users_count: 0,
            new_permissions_count: 0,
        }
    }

    pub(super) fn user(&mut self, plan: &mut Plan, place: &Place, fields: &Fields) -> Result<(), Problem> {
        let name = fields.required_text("name")?;
        plan.check_once(place, "", name)?;
        let tags = fields.tags()?;
        let is_unusable = matches!(read_hash(fields)?, Some(Err(InvalidHash::UnknownAlgorithm)));
        let password = if is_unusable { None } else { read_password(fields)? };
        let is_guest = name == GUEST && has_password(fields, password.as_ref(), GUEST);
        if is_guest && plan.is_startup {
            plan.report.note(place, &"its password is well known, and is accepted from any host");
        } else if is_guest {
            let why = "left out with its permissions: its password is well known, and mq would accept it from any host";
            plan.report.note(place, &why);
            self.left_out.insert(name.to_owned());
            return Ok(());
        }
        let Some(access) = &self.access else {
            plan.report.loss(place, &NEEDS_ADMINISTRATOR);
            self.left_out.insert(name.to_owned());
            return Ok(());
        };
        let identity = identify(self.session, access, name, &tags, password.as_ref());
        if self.session.session().logged_in_user() == Some(name) {
            if identity != Identity::Same {
                self.unconfirmed.insert(name.to_owned());
            }
            plan.report.note(place, &"keeps its password and its tags, because it makes this import");
            return Ok(());
        }

        match identity {
            Identity::Same => {}
            Identity::Unconfirmed => _ = self.unconfirmed.insert(name.to_owned()),
            Identity::Different => plan.collision(
                place,
                "a user with this name exists; merging the two applies the file's password and tags, and keeps the \
                 existing ACLs and permissions",
            ),
        }

        let password = password.filter(|password| !matches!(password, NewPassword::Placeholder(_)));
        let keys = password.as_ref().map(|_| PasswordKeys::default());
        let put = PutUser { name: name.to_owned(), password: keys, tags: tags.clone(), ..PutUser::default() };
        Access::default()
            .validate(&Change::PutUser(put.into()), &self.session.settings().controller.access)?;
        let is_new = !access.users.contains_key(name);
        self.new_users_count += usize::from(is_new);
        if let Some(subject) = self.subjects_by_common_name.get(name).filter(|_| is_new) {
            let what = format!(
                "Kafka ACLs name the certificate {subject:?}, which by default logs in as this user instead"
            );
            plan.collision(place, &what);
        }
        if is_unusable {
            plan.report.loss(
                place,
                &format_args!("its password cannot be imported: {}", InvalidHash::UnknownAlgorithm),
            );
        } else if is_new && password.is_none() {
            plan.report.note(place, &"has no password; give it one with `mqctl user alter`");
        }
        if fields.has_content("limits") {
            plan.report.loss(place, &"mq has no limits of this kind; see `mqctl quota`");
        }
        remark_on_tags(plan, place, &tags);
        plan.add(place, "", Action::User(name.to_owned(), tags, password.unwrap_or(NewPassword::Kept)));
        Ok(())
    }

    /// A cluster's first user must be an administrator, and its last administrator must stay one.
    pub(super) fn put_administrators_first(&self, plan: &mut Plan) {
        let Some(access) = &self.access else { return };
        let first = plan.steps.partition_point(|step| matches!(step.action, Action::Host(_)));
        let steps = &mut plan.steps[first..];
        steps.sort_by_key(|step| !step.action.makes_administrator());
        let Some(first) = steps.first() else { return };

        let is_changed = |name: &str| {
            steps.iter().any(|step| matches!(&step.action, Action::User(changed, ..) if changed == name))
        };
        let one_stays =
            access.users.iter().any(|(name, user)| user.has_role(ADMIN_ROLE) && !is_changed(name));
        if !first.action.makes_administrator() && !one_stays {
            let problem = "the cluster would have users but no administrator; first create one with `mqctl user create \
                           NAME --role admin`";
            plan.report.problem(&"users", &problem);
        }
        plan.report.note_mode(self.session);
    }

    pub(super) fn topic_permission(
        &mut self,
        plan: &mut Plan,
        place: &Place,
        host: &str,
        fields: &Fields,
    ) -> Result<(), Problem> {
        let user = fields.required_text("user")?;
        let permission = read_topic_permission(host, fields)?;
        plan.check_once(place, host, &topic_permission_name(user, &permission.exchange))?;
        let Some(access) = self.access_for(plan, place, user)? else { return Ok(()) };

        let allows_all = |pattern: &str| matches!(pattern, ".*" | "^.*" | "^.*$");
        match permission.validate(user) {
            Ok(()) => {
                let stored =
                    access.users.get(user).and_then(|it| it.topic_permission(host, &permission.exchange));
                self.new_permissions_count += usize::from(stored.is_none());
                if self.unconfirmed.contains(user) && stored != Some(&permission) {
                    plan.collision(
                        place,
                        "a user with this name exists; merging the two gives it this topic permission",
                    );
                }
                plan.add(place, host, Action::TopicPermission(user.to_owned(), permission));
            }
            Err(_) if allows_all(&permission.write) && allows_all(&permission.read) => {
                plan.report.note(place, &"left out: it restricts nothing");
            }
            Err(error) => {
                plan.report.loss(place, &error);
                self.restricted.insert((user.to_owned(), host.to_owned()));
            }
        }
        Ok(())
    }

    /// The cluster's users. `None`: the permissions of this user are left out.
    fn access_for(&self, plan: &mut Plan, place: &Place, user: &str) -> Result<Option<Arc<Access>>, Problem> {
        if self.left_out.contains(user) {
            return Ok(None);
        }
        match &self.access {
            None => plan.report.loss(place, &NEEDS_ADMINISTRATOR),
            Some(access) if access.users.contains_key(user) || plan.has("users", "", user) => {}
            Some(_) => return Err(Problem("neither the file nor the cluster has this user".to_owned())),
        }
        Ok(self.access.clone())
    }

    pub(super) fn permission(
        &mut self,
        plan: &mut Plan,
        place: &Place,
        host: &str,
        fields: &Fields,
    ) -> Result<(), Problem> {
        let user = fields.required_text("user")?;
        plan.check_once(place, host, user)?;
        let permission = read_permission(fields)?;
        let Some(access) = self.access_for(plan, place, user)? else { return Ok(()) };

        if self.restricted.contains(&(user.to_owned(), host.to_owned())) {
            plan.report
                .loss(place, &format_args!("without its topic permission it would allow more in {host:?}"));
        } else if let Err(error) = permission.validate() {
            plan.report.loss(place, &error);
        } else {
            let exists = access.users.get(user).is_some_and(|user| user.permissions.contains_key(host));
            self.new_permissions_count += usize::from(!exists);
            if self.unconfirmed.contains(user)
                && access.users[user].permissions.get(host) != Some(&permission)
            {
                plan.collision(
                    place,
                    "a user with this name exists; merging the two gives it this permission",
                );
            }
            if self.hosts.insert(host.to_owned()) {
                self.remark_on_shared_queues(plan, place, host);
            }
            plan.add(place, host, Action::Permission(user.to_owned(), permission));
        }
        Ok(())
    }

    /// Removes the permissions that the file lacks, for the users that it declares. Topic permissions only restrict, so they
    /// are removed last.
    pub(super) fn revoke_other_permissions(&self, plan: &mut Plan) {
        let Some(access) = &self.access else { return };
        let declared = Vec::from_iter(access.users.iter().filter(|(name, _)| plan.has("users", "", name)));
        let revoke = |plan: &mut Plan, section, change: Change| {
            let place = Place::of_file(section);
            plan.report.note(&section, &change);
            plan.steps.push(Step { place, host: String::new(), action: Action::Access(change) });
        };

        for &(name, user) in &declared {
            for host in user.permissions.keys() {
                if !plan.has("permissions", host, name) {
                    let set = SetPermission { user: name.clone(), host: host.clone(), permission: None };
                    revoke(plan, "permissions", Change::SetPermission(set.into()));
                }
            }
        }
        for &(name, user) in &declared {
            for permission in &user.topic_permissions {
                let item_name = topic_permission_name(name, &permission.exchange);
                if !plan.has("topic_permissions", &permission.host, &item_name) {
                    let set = SetTopicPermission {
                        user: name.clone(),
                        permission: permission.clone(),
                        remove: true,
                    };
                    revoke(plan, "topic_permissions", Change::SetTopicPermission(set.into()));
                }
            }
        }
    }

    /// A host's first permission changes who can reach the queues that are already there.
    fn remark_on_shared_queues(&self, plan: &mut Plan, place: &Place, host: &str) {
        let image = self.session.image();
        let mut queues = image.topology.hosts.get(host).into_iter().flat_map(|it| it.queues.values());
        if !self.session.authority().host_has_permissions(host)
            && queues.any(|queue| !queue.is_isolated && !queue.has_adopted_topic)
        {
            let remark = "is the first permission in its virtual host: the existing queues stay shared with mq's ACLs, \
                          but Kafka ACLs for their names no longer allow access; use `topic:HOST/NAME`";
            plan.report.note(place, &remark);
        }
    }

    pub(super) fn check_room(&self) -> Result<(), Error> {
        let limits = &self.session.settings().controller.access;
        self.access.as_ref().map_or(Ok(()), |access| {
            access.check_room(self.new_users_count, self.new_permissions_count, limits)
        })
    }
}

/// The name of a topic permission among those of its virtual host.
fn topic_permission_name(user: &str, exchange: &str) -> String {
    format!("{user}\0{exchange}")
}

fn has_password(fields: &Fields, password: Option<&NewPassword>, text: &str) -> bool {
    match password {
        Some(NewPassword::Hashed(hash)) => hash.is_of(text),
        _ => fields.get("password").is_some_and(|plain| plain == text),
    }
}

fn remark_on_tags(plan: &mut Plan, place: &Place, tags: &[String]) {
    for tag in tags {
        match tag.as_str() {
            ADMINISTRATOR_TAG => {
                plan.report.note(place, &"gets the role admin, which may manage access and use all topics");
            }
            known if KNOWN_TAGS.contains(&known) => {}
            other => {
                plan.report
                    .note(place, &format_args!("the tag {other:?} is kept, and grants no permissions"));
            }
        }
    }
}
