//! Translates who may connect to a Kafka service: its SASL listeners, its users and its authorizer.

use super::listeners::{Listener, Purpose};
use crate::config::drop_in::properties::{Properties, Property, normalized};
use crate::config::drop_in::translation::{DeclaredUser, Need, Translation};
use crate::config::message::shown;
use mq_broker::auth::sasl::MECHANISMS;
use regex::Regex;

/// Where Bitnami's image takes a mounted JAAS file.
const JAAS_FILES: [&str; 2] =
    ["/bitnami/kafka/config/kafka_jaas.conf", "/opt/bitnami/kafka/config/kafka_jaas.conf"];
/// The Java option that names a JAAS file.
const JAAS_OPTION: &str = "-Djava.security.auth.login.config=";
/// The parts of a JAAS text that matter: the name of a section, and a user of the PLAIN login module. Comments and other
/// strings are matched too, so that nothing is found inside them.
const JAAS_TOKEN: &str = r#"(?xs)
    //[^\n]* | /\*.*?\*/
    | (?<section>[\w.]+)\s*\{
    | \buser_(?<user>[^\s=]+)\s*=\s*(?:"(?<quoted>[^"]*)" | '(?<single>[^']*)' | (?<bare>[^\s;]+))
    | "[^"]*""#;
/// The user that Bitnami's image assumes if only a password is given.
const BITNAMI_USER: &str = "user";
/// The password that Bitnami's image assumes if only a user is given.
const BITNAMI_PASSWORD: &str = "bitnami";

/// A user's name and password.
struct Login {
    name: String,
    password: Property,
}

/// What Kafka's authorizer allows without ACLs.
struct Authorizer {
    origin: String,
    allows_everyone: bool,
    super_users: Vec<String>,
}

/// `served` has the listeners of `kafka.listen`.
pub(super) fn translate(
    translation: &mut Translation<'_>,
    properties: &mut Properties,
    served: &[&Listener],
) {
    let authorizer = take_authorizer(properties);
    let jaas = take_jaas(translation, properties, served);
    let mut logins = take_bitnami_logins(translation, properties);
    logins.extend(jaas);
    declare_users(translation, logins, authorizer.as_ref());
    translate_mechanisms(translation, properties, served);
    if let Some(rules) = properties.take("ssl.principal.mapping.rules")
        && !translation.own.tls.dir.is_empty()
    {
        translation.set("tls.user_rules", rules.text(), &rules.origin);
    }

    let allows_plaintext = properties.take("allow.plaintext.listener").filter(Property::is_on);
    let refuses_anonymous =
        authorizer.filter(|it| !it.allows_everyone && !it.super_users.iter().any(|name| name == "ANONYMOUS"));
    let mut anonymous = served.iter().filter(|listener| !listener.has_sasl && !listener.has_tls);
    if let Some(sasl) = served.iter().find(|listener| listener.has_sasl) {
        translation.declared.logins_origin = Some(sasl.origin.clone());
        // A plaintext listener for the brokers themselves loses nothing, because mq's brokers use the peer port.
        for listener in anonymous.filter(|listener| listener.purpose == Purpose::Clients) {
            let why = format_args!(
                "admits anonymous clients, but in mq the logins of {} apply to all listeners; make it SASL_PLAINTEXT \
                 and give its clients a login, or remove it",
                shown(&sasl.name)
            );
            translation.refuse(&listener.origin, why);
        }
    } else if let Some(authorizer) = refuses_anonymous {
        translation.declared.logins_origin = Some(authorizer.origin);
    } else if let Some(origin) =
        anonymous.next().map(|it| &it.origin).or(allows_plaintext.as_ref().map(|it| &it.origin))
    {
        translation.set("security.allow_anonymous", true, origin);
    }
}

fn take_authorizer(properties: &mut Properties) -> Option<Authorizer> {
    let allows_everyone = properties.take("allow.everyone.if.no.acl.found").is_some_and(|it| it.is_on());
    let super_users = properties.take("super.users");
    let names = super_users.iter().flat_map(|list| list.text().split(';'));
    let super_users = names.filter_map(|name| name.trim().strip_prefix("User:")).map(str::to_owned).collect();

    // Any other class is left to the rules, which refuse it.
    let is_built_in = |class: &Property| {
        [".StandardAuthorizer", ".AclAuthorizer", ".SimpleAclAuthorizer"]
            .iter()
            .any(|it| class.text().ends_with(it))
    };
    let class = properties.take("authorizer.class.name")?;
    if !is_built_in(&class) {
        properties.insert("authorizer.class.name", &class.origin, &class.value);
    }
    Some(Authorizer { origin: class.origin, allows_everyone, super_users })
}

/// The users of the JAAS properties and files. Kafka reads those only for SASL listeners.
fn take_jaas(
    translation: &mut Translation<'_>,
    properties: &mut Properties,
    served: &[&Listener],
) -> Vec<Login> {
    let options = ["opts", "extra.args"].map(|name| properties.take(name));
    let mut texts = Vec::from_iter(properties.take_all(is_jaas_of_broker).into_values());
    if !served.iter().any(|listener| listener.has_sasl) {
        return Vec::new();
    }

    let words = options.iter().flatten().flat_map(|options| options.text().split_whitespace());
    let mut paths = Vec::from_iter(words.filter_map(|word| word.strip_prefix(JAAS_OPTION)));
    // Bitnami's image generates its file unless one is mounted.
    paths.retain(|path| !JAAS_FILES.contains(path));
    paths.extend(JAAS_FILES.iter().filter(|path| translation.locate(path).is_file()));
    for path in paths {
        texts.extend(translation.read(path).map(|value| Property { origin: shown(path), value }));
    }

    let pattern = Regex::new(JAAS_TOKEN).expect("the pattern is valid");
    let mut logins = Vec::new();
    for text in texts {
        let mut is_for_kafka = true;
        for token in pattern.captures_iter(&text.value) {
            if let Some(section) = token.name("section") {
                is_for_kafka = section.as_str().ends_with("KafkaServer");
            }
            let password = ["quoted", "single", "bare"].iter().find_map(|group| token.name(group));
            if let (true, Some(name), Some(password)) = (is_for_kafka, token.name("user"), password) {
                logins.push(Login { name: name.as_str().to_owned(), password: text.with(password.as_str()) });
            }
        }
    }
    logins
}

fn is_jaas_of_broker(name: &str) -> bool {
    name == "sasl.jaas.config" || (name.starts_with("listener.name.") && name.ends_with(".sasl.jaas.config"))
}

fn take_bitnami_logins(translation: &mut Translation<'_>, properties: &mut Properties) -> Vec<Login> {
    let names = properties.take_first(&["client.users", "client.user"]);
    let passwords = properties.take_first(&["client.passwords", "client.password"]);
    let Some(given) = names.as_ref().or(passwords.as_ref()) else { return Vec::new() };

    let split = |list: &Option<Property>, default: &str| {
        let list = list.clone().unwrap_or_else(|| given.with(default));
        Vec::from_iter(list.value.split([',', ';']).map(|item| list.with(item)))
    };
    let names = split(&names, BITNAMI_USER);
    let passwords = split(&passwords, BITNAMI_PASSWORD);
    if names.len() != passwords.len() {
        translation
            .refuse(&given.origin, "needs as many items in KAFKA_CLIENT_USERS as in KAFKA_CLIENT_PASSWORDS");
    }
    let login = |(name, password): (Property, Property)| Login { name: name.text().to_owned(), password };
    names.into_iter().zip(passwords).map(login).collect()
}

/// Without an authorizer, each user may do everything. With one, only the super users may, and the others need ACLs.
fn declare_users(translation: &mut Translation<'_>, mut logins: Vec<Login>, authorizer: Option<&Authorizer>) {
    logins.sort_by(|one, other| one.name.cmp(&other.name));
    logins.dedup_by(|one, other| one.name == other.name && one.password.value == other.password.value);
    if let Some([_, twin]) = logins.windows(2).find(|pair| pair[0].name == pair[1].name) {
        let why = format_args!(
            "gives {} a second password, but a user of mq has one; choose one",
            shown(&twin.name)
        );
        translation.refuse(&twin.password.origin, why);
    }

    // A cluster needs an administrator, so a sole user always becomes one.
    let restricting = if logins.len() > 1 { authorizer } else { None };
    let is_administrator = |login: &Login| restricting.is_none_or(|it| it.super_users.contains(&login.name));
    logins.sort_by_key(|login| !is_administrator(login));
    if let Some(authorizer) = restricting {
        if authorizer.allows_everyone && !logins.iter().all(is_administrator) {
            let why = "allows users whatever no ACL covers, but mq denies that; set \
                       KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=false and declare ACLs in MQ__CLUSTER__STATE_FILE, or remove it";
            translation.refuse(&authorizer.origin, why);
        } else if !is_administrator(&logins[0]) && !translation.has_initial_password() {
            translation
                .refuse(&authorizer.origin, "leaves mq no administrator; name a user in KAFKA_SUPER_USERS");
        }
    }

    if let Some(Login { name, password }) = logins.first()
        && !translation.has_initial_password()
    {
        translation.set("security.initial_user", name, &password.origin);
        translation.set("security.initial_password", &password.value, &password.origin);
    }
    for login in &logins {
        let user = DeclaredUser {
            name: login.name.clone(),
            password: login.password.value.clone(),
            is_administrator: is_administrator(login),
        };
        translation.declared.users.push(user);
    }
}

/// Restricts each SASL listener to its mechanisms. The other listeners keep all, since they too require a login.
fn translate_mechanisms(
    translation: &mut Translation<'_>,
    properties: &mut Properties,
    served: &[&Listener],
) {
    let lists = properties.take_all(|name| name.ends_with("sasl.enabled.mechanisms"));
    let mut joined = vec![MECHANISMS.join("+"); served.len()];
    let mut origin = None;
    for (listener, joined) in served.iter().zip(&mut joined).filter(|(listener, _)| listener.has_sasl) {
        // Confluent's variables double an underscore that is part of a name.
        let own_name = normalized(&format!("listener.name.{}.sasl.enabled.mechanisms", listener.name));
        let own = lists.iter().find(|(name, _)| name.replace("..", ".") == own_name).map(|(_, list)| list);
        let Some(list) = own.or(lists.get("sasl.enabled.mechanisms")) else { continue };

        let mechanisms = Vec::from_iter(list.items().map(str::to_uppercase));
        if mechanisms.iter().any(|mechanism| mechanism == "OAUTHBEARER") {
            translation.require(&list.origin, Need::Oidc);
        }
        *joined = mechanisms.join("+");
        origin = Some(&list.origin);
    }
    if let Some(origin) = origin
        && !translation.has_own_kafka_listeners
    {
        translation.set_list("kafka.mechanisms", joined.into_iter(), origin);
    }
}
