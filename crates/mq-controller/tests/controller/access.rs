//! Changes of users, roles and rules: what is refused, and their bytes in commands, requests and snapshots.

use crate::acting_users::at_level;
use mq_controller::{ClusterCommand, Command};
use mq_model::access::{
    Access, AccessLimits, AlterUser, Change, CreateUser, HostPermission, Mode, Operation, Origin,
    PasswordKeys, PutUser, Quota, Resource, ResourceType, Rule, Rules, ScramKeys, SetPermission, SetQuota,
    SetTopicPermission, TopicPermission, check_mode_is_chosen,
};
use mq_model::controller::{QueueAction, QueueChange, Request};
use mq_model::image::{Exchange, Image};
use mq_types::ErrorReason::{self, InvalidRequest, RoleExists, UnknownRole, UnknownUser, UserExists};
use mq_types::Level;

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}

fn new_user(name: &str, roles: &[&str]) -> CreateUser {
    let keys = ScramKeys { salt: vec![1], iterations: 4_096, stored_key: vec![2], server_key: vec![3] };
    let password = Some(PasswordKeys { sha256: keys.clone(), sha512: keys, ..PasswordKeys::default() });
    CreateUser {
        name: name.to_owned(),
        password,
        roles: names(roles),
        decoy_seed: vec![9],
        initial_mode: None,
    }
}

fn create(name: &str, roles: &[&str]) -> Change {
    Change::CreateUser(new_user(name, roles).into())
}

fn revoke(name: &str, role: &str) -> Change {
    Change::AlterUser(
        AlterUser { name: name.to_owned(), revoke: names(&[role]), ..AlterUser::default() }.into(),
    )
}

fn rule(subject: &str) -> Rule {
    let resource = Resource { kind: ResourceType::Group.into(), name: "g".to_owned(), is_prefix: true };
    Rule {
        subject: subject.to_owned(),
        resource,
        operation: Operation::Read.into(),
        deny: true,
        host: "::1".to_owned(),
        ..Rule::default()
    }
}

fn add(rule: Rule) -> Change {
    Change::AddRules(Rules { rules: vec![rule] })
}

/// One change of each kind.
fn changes() -> Vec<Change> {
    let quota = Quota {
        bytes_in_per_second: 1,
        bytes_out_per_second: 2,
        requests_per_second: 3,
        connections_per_second: 4,
    };
    vec![
        create("a", &["admin"]),
        Change::CreateRole("r".to_owned()),
        create("b", &["r", "reader"]),
        revoke("b", "reader"),
        Change::AddRules(Rules { rules: vec![rule("role:r"), Rule { deny: false, ..rule("b") }, rule("*")] }),
        Change::RemoveRules(Rules { rules: vec![rule("*")] }),
        Change::SetQuota(SetQuota { user: "a".to_owned(), quota: Some(quota) }),
        Change::SetMode(Mode::Enforce.into()),
        Change::DeleteUser("b".to_owned()),
        Change::DeleteRole("r".to_owned()),
        Change::SetMode(Mode::Open.into()),
    ]
}

fn after(changes: &[Change]) -> Access {
    changes.iter().fold(Access::default(), |access, change| access.changed(change).unwrap())
}

fn refusal(access: &Access, change: &Change) -> Option<ErrorReason> {
    access
        .validate(change, &AccessLimits::default())
        .and_then(|()| access.changed(change))
        .err()
        .map(|error| error.reason())
}

#[test]
fn the_first_user_is_an_administrator_and_an_old_entry_for_it_still_selects_observe_mode() {
    for too_early in [create("a", &["reader"]), Change::SetMode(Mode::Enforce.into()), add(rule("*"))] {
        assert_eq!(refusal(&Access::default(), &too_early), Some(InvalidRequest), "{too_early}");
    }
    assert_eq!(after(&changes()[..1]).mode(), Mode::Observe);
    assert_eq!(
        after(&[changes(), vec![create("c", &[])]].concat()).mode(),
        Mode::Open,
        "only the first does"
    );
}

#[test]
fn the_administrator_of_a_configuration_is_created_only_as_the_first_user() {
    let initial = CreateUser { initial_mode: Some(Mode::Enforce.into()), ..new_user("admin", &["admin"]) };
    let initial = Change::CreateUser(initial.into());
    assert_eq!(after(std::slice::from_ref(&initial)).mode(), Mode::Enforce);
    assert_eq!(after(&[create("a", &["admin"]), initial]), after(&[create("a", &["admin"])]));
}

#[test]
fn a_first_user_of_any_kind_is_requested_with_enforcement_unless_a_mode_is_chosen() {
    let put = PutUser { name: "a".to_owned(), tags: names(&["administrator"]), ..PutUser::default() };
    let chosen = CreateUser { initial_mode: Some(Mode::Observe.into()), ..new_user("a", &["admin"]) };
    for (change, mode) in [
        (create("a", &["admin"]), Mode::Enforce),
        (Change::PutUser(put.into()), Mode::Enforce),
        (Change::CreateUser(chosen.into()), Mode::Observe),
    ] {
        let first = change.first_user_in(&Access::default()).unwrap();
        let access = after(&[Change::CreateUser(first.into())]);
        assert_eq!(access.mode(), mode, "{change}");
        assert_eq!(change.first_user_in(&access), None);
    }
}

#[test]
fn level_16_needs_a_confirmed_mode_where_the_operator_may_never_have_chosen_one() {
    let in_mode = |mode: Mode| after(&[create("a", &["admin"]), Change::SetMode(mode.into())]);
    let confirmations = [None, Some(Mode::Open), Some(Mode::Observe), Some(Mode::Enforce)];
    for (access, has_issuer, expected) in [
        (Access::default(), false, [true, true, false, false]),
        (Access::default(), true, [false, false, false, true]),
        (in_mode(Mode::Open), true, [true, true, false, false]),
        (in_mode(Mode::Observe), false, [false, false, true, false]),
        (in_mode(Mode::Enforce), false, [true, false, false, true]),
    ] {
        let accepted = confirmations.map(|mode| check_mode_is_chosen(&access, has_issuer, mode).is_ok());
        assert_eq!(accepted, expected, "{}, issuer: {has_issuer}", access.mode());
    }
}

#[test]
fn of_two_changes_that_each_remove_an_administrator_the_second_is_refused_when_it_is_applied() {
    let both = after(&[create("a", &["admin"]), create("b", &["admin"])]);
    for second in [revoke("b", "admin"), Change::DeleteUser("b".to_owned())] {
        assert_eq!(refusal(&both, &second), None);
        let refused =
            both.changed(&Change::DeleteUser("a".to_owned())).unwrap().changed(&second).unwrap_err();
        assert!(refused.to_string().contains("this is the last administrator"), "{refused}");
    }
}

#[test]
fn rules_go_with_their_user_and_with_their_role() {
    assert_eq!(
        after(&changes()[..8]).rules,
        [Rule { deny: false, ..rule("b") }, rule("role:r")].into_iter().collect()
    );
    assert_eq!(after(&changes()[..9]).rules, [rule("role:r")].into_iter().collect());
    assert_eq!(after(&changes()).rules, [].into_iter().collect());
}

#[test]
fn mistakes_are_refused() {
    let access = after(&changes()[..8]);
    let on = |kind: ResourceType, name: &str| Resource {
        kind: kind.into(),
        name: name.to_owned(),
        is_prefix: false,
    };
    let invalid = [
        create("", &[]),
        create("anonymous", &[]),
        create("role:r", &[]),
        create("*", &[]),
        create("line\nbreak", &[]),
        create("oidc:with-password", &[]),
        Change::CreateRole("two words".to_owned()),
        Change::DeleteRole("reader".to_owned()),
        Change::DeleteRole("r".to_owned()),
        Change::SetMode(7),
        Change::AddRules(Rules::default()),
        Change::RemoveRules(Rules { rules: vec![rule("b"), rule("a")] }),
        add(Rule { host: "10.0.0.0/33".to_owned(), ..rule("b") }),
        add(Rule { operation: 99, ..rule("b") }),
        add(Rule { operation: Operation::Write.into(), ..rule("b") }),
        add(Rule { resource: on(ResourceType::Topic, "a*b"), ..rule("b") }),
        add(Rule { resource: on(ResourceType::Topic, ""), ..rule("b") }),
    ];
    let others = [
        (create("b", &[]), UserExists),
        (create("c", &["raeder"]), UnknownRole),
        (revoke("b", "raeder"), UnknownRole),
        (revoke("c", "reader"), UnknownUser),
        (add(rule("c")), UnknownUser),
        (add(rule("role:s")), UnknownRole),
        (Change::CreateRole("admin".to_owned()), RoleExists),
    ];
    for (change, reason) in invalid.map(|change| (change, InvalidRequest)).into_iter().chain(others) {
        assert_eq!(refusal(&access, &change), Some(reason), "{change}");
    }
}

#[test]
fn commands_requests_and_snapshots_keep_their_bytes_and_never_print_a_key() {
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))) + "\n";
    let (mut image, mut lines) = (Image::default(), String::new());
    for (number, change) in changes().into_iter().enumerate() {
        let request = Request::ChangeAccess { change: change.clone(), validate_only: number == 0 };
        assert_eq!(Request::decode(&request.encode()).unwrap(), request);
        let command = Command::Cluster(ClusterCommand::ChangeAccess(change));
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        let index = image.revision.next();
        mq_controller::apply(&mut image, &command, index, 0).unwrap();
        assert_eq!(Image::decode(&image.encode()).unwrap(), image);
        assert!(!format!("{request:?} {image:?}").contains("_key"));
        lines += &hex(&command.encode());
        lines += &if number == 7 { hex(&image.encode()) } else { String::new() };
    }
    assert_eq!(lines, include_str!("../golden/access.hex"), "\n{lines}");
}

#[test]
fn deleting_a_user_never_lifts_a_rule_that_denies() {
    for subject in ["oidc:b", "role:r"] {
        let holder = Change::CreateUser(CreateUser { password: None, ..new_user("oidc:b", &["r"]) }.into());
        let access = after(&[&changes()[..2], &[holder, add(rule(subject))]].concat());
        assert_eq!(refusal(&access, &Change::DeleteUser("oidc:b".to_owned())), Some(InvalidRequest));
    }
}

fn kafka_acl(subject: &str) -> Change {
    add(Rule { origin: Origin::Kafka.into(), ..rule(subject) })
}

fn principal_quota(user: &str, quota: Option<Quota>) -> Change {
    Change::SetPrincipalQuota(SetQuota { user: user.to_owned(), quota })
}

#[test]
fn origins_and_placeholders_survive_a_snapshot() {
    let mut new = at_level(Level::FOURTEENTH);
    let native = add(Rule { origin: Origin::Native.into(), ..rule("ada") });
    for change in
        [native, kafka_acl("ada"), kafka_acl("CN=etl"), principal_quota("late", Some(Quota::default()))]
    {
        let request = Request::ChangeAccess { change, validate_only: false };
        new.ask(request).unwrap();
    }

    let restored = Image::decode(&new.image().encode()).unwrap().access;
    assert_eq!(restored, new.image().access);
    assert!(restored.users["CN=etl"].is_placeholder() && restored.users["late"].is_placeholder());
}

#[test]
fn a_placeholder_lasts_until_it_is_unused_or_its_user_is_created() {
    let quota = Some(Quota { bytes_in_per_second: 1, ..Quota::default() });
    let named = [create("a", &["admin"]), kafka_acl("late"), principal_quota("late", quota)];
    let then = |more: &[Change]| after(&[&named[..], more].concat());
    let removals = [Change::RemoveRules(Rules { rules: vec![rule("late")] }), principal_quota("late", None)];
    assert!(removals.chunks(1).all(|one| then(one).users.contains_key("late")));
    assert_eq!(then(&removals), after(&named[..1]));

    let created = then(&[create("late", &[])]);
    assert_eq!((created.users["late"].quota, &created.rules), (quota, &then(&[]).rules));
    assert_eq!(refusal(&created, &create("late", &[])), Some(UserExists));
    assert_eq!(then(&[]).with_saved(&created), created, "a restore brings the password back");

    for invalid in [kafka_acl("local"), kafka_acl(""), principal_quota("*", quota)] {
        assert_eq!(refusal(&created, &invalid), Some(InvalidRequest), "{invalid}");
    }
}

#[test]
fn topic_permissions_and_isolation_survive_a_snapshot() {
    let request = |change| Request::ChangeAccess { change, validate_only: false };
    let in_shop = |action| {
        let (host, name) = ("shop".to_owned(), "events".to_owned());
        Request::ChangeQueues(QueueChange { host, name, action: Some(action), ..QueueChange::default() })
    };
    let permission =
        TopicPermission { host: "shop".to_owned(), write: "^{username}".to_owned(), ..Default::default() };
    let set = SetTopicPermission { user: "app".to_owned(), permission: permission.clone(), remove: false };
    let set = request(Change::SetTopicPermission(set.into()));
    let declare =
        in_shop(QueueAction::DeclareExchange(Exchange { is_isolated: true, ..Exchange::default() }));

    let mut operator = at_level(mq_types::Level::FOURTEENTH);
    let user = PutUser { name: "app".to_owned(), is_from_rabbitmq: true, ..PutUser::default() };
    for request in [request(Change::PutUser(user.into())), set, declare] {
        operator.ask(request).unwrap();
    }
    let restored = Image::decode(&operator.image().encode()).unwrap();
    assert!(restored.access.users["app"].is_rabbitmq_user());
    assert_eq!(restored.access.users["app"].topic_permissions, [permission]);
    assert!(restored.topology.hosts.get("shop").unwrap().exchanges.get("events").unwrap().is_isolated);

    operator.ask(in_shop(QueueAction::DeleteHost(()))).unwrap();
    assert_eq!(operator.image().access.users["app"].topic_permissions, []);
}

#[test]
fn from_level_14_the_restrictions_of_a_permission_outlast_it_and_survive_a_snapshot() {
    let request = |change| Request::ChangeAccess { change, validate_only: false };
    let permit = |permission| {
        let set = SetPermission { user: "app".to_owned(), host: "shop".to_owned(), permission };
        request(Change::SetPermission(set.into()))
    };
    let in_shop = |action| {
        let (host, name) = ("shop".to_owned(), "events".to_owned());
        Request::ChangeQueues(QueueChange { host, name, action: Some(action), ..QueueChange::default() })
    };
    for (revocation, marks) in [
        (permit(None), (true, true)),
        (request(Change::DeleteUser("app".to_owned())), (false, true)),
        (in_shop(QueueAction::DeleteHost(())), (true, false)),
    ] {
        for (level, expected) in [(Level::THIRTEENTH, (false, false)), (Level::FOURTEENTH, marks)] {
            let mut operator = at_level(level);
            operator.ask(in_shop(QueueAction::DeclareExchange(Exchange::default()))).unwrap();
            operator.ask(request(create("app", &[]))).unwrap();
            operator.ask(permit(Some(HostPermission::default()))).unwrap();
            operator.ask(revocation.clone()).unwrap();

            let access = Image::decode(&operator.image().encode()).unwrap().access;
            let is_user_marked = access.users.get("app").is_some_and(|user| user.is_from_rabbitmq);
            assert_eq!((is_user_marked, access.revoked_hosts.contains("shop")), expected, "{revocation:?}");
        }
    }
}

/// A change runs on the thread of a shard. If it copied all users, creating many would take quadratic time there.
#[test]
fn a_change_among_many_users_copies_only_a_few_and_keeps_their_restrictions() {
    let permit = |user: &str, permission| {
        let set = SetPermission { user: user.to_owned(), host: format!("of-{user}"), permission };
        Change::SetPermission(set.into())
    };
    let users = Vec::from_iter((0..500).map(|number| format!("user-{number}")));
    let setup =
        users.iter().flat_map(|user| [create(user, &[]), permit(user, Some(HostPermission::default()))]);
    let before = after(&Vec::from_iter([create("a", &["admin"])].into_iter().chain(setup)));

    for user in &users {
        for change in [permit(user, None), Change::DeleteUser(user.clone())] {
            let mut next = before.changed(&change).unwrap();
            next.keep_restrictions_of(&before);
            let copied = next.users.iter().filter(|(name, user)| !std::ptr::eq(*user, &before.users[*name]));
            assert!(copied.count() < 100, "{change}");
            assert_eq!(Vec::from_iter(next.revoked_hosts), [format!("of-{user}")]);
            let marked = next.users.iter().filter(|(_, user)| user.is_from_rabbitmq).map(|(name, _)| name);
            assert!(marked.eq(next.users.contains_key(user).then_some(user)), "{change}");
        }
    }
}

/// A snapshot stores users and rules in parts of 1,000.
#[test]
fn many_users_and_rules_survive_a_snapshot() {
    let operator = at_level(Level::FIFTEENTH);
    for (users_count, rules_count) in [(1, 2_500), (999, 1_000), (1_000, 0), (2_500, 1_001)] {
        let mut access = after(&[create("a", &["admin"])]);
        let user = access.users["a"].clone();
        access.users.extend((0..users_count).map(|number| (format!("user-{number}"), user.clone())));
        for number in 0..rules_count {
            let resource = Resource { name: format!("group-{number}"), ..rule("a").resource };
            access.rules.insert(Rule { resource, ..rule("a") });
        }
        access.mode = Mode::Enforce.into();

        let mut image = Image::clone(&operator.image());
        image.access = access.into();
        assert_eq!(
            Image::decode(&image.encode()).unwrap(),
            image,
            "{users_count} users, {rules_count} rules"
        );
    }
}

#[test]
fn a_snapshot_keeps_the_applied_files_of_a_cluster_without_users() {
    let mut operator = at_level(Level::FIFTEENTH);
    operator.ask(Request::ChangeAccess { change: Change::NoteAppliedFile(7), validate_only: false }).unwrap();
    assert_eq!(Image::decode(&operator.image().encode()).unwrap().access.applied_files, [7]);
}

#[test]
fn above_a_lowered_limit_only_changes_that_add_nothing_pass() {
    let put = |name: &str| Change::PutUser(PutUser { name: name.to_owned(), ..PutUser::default() }.into());
    let role = |name: &str| Change::CreateRole(name.to_owned());
    let access = after(&[create("a", &["admin"]), create("b", &[]), role("r"), add(rule("a"))]);
    let limits = AccessLimits { users_max: 1, roles_max: 0, rules_max: 0, permissions_max: 0 };

    for addition in [create("c", &[]), put("c"), role("s"), add(rule("b"))] {
        access.validate(&addition, &AccessLimits::default()).unwrap();
        let refusal = access.validate(&addition, &limits).unwrap_err().to_string();
        assert!(refusal.contains("limits.memory_bytes_max"), "{refusal}");
    }
    for repetition in [put("b"), add(rule("a"))] {
        access.validate(&repetition, &limits).unwrap();
    }
}
