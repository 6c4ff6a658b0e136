//! Translates a service of RabbitMQ's official image, or of Bitnami's.

mod rules;
mod sources;

use super::properties::{Environment, Properties, Property};
use super::translation::{Need, Translation};
use super::{rules::judge, volumes};
use crate::config::message::shown;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Where the images store their data by default.
const DATA_PATHS: [&str; 4] =
    ["/bitnami/rabbitmq", "/bitnami/rabbitmq/mnesia", "/var/lib/rabbitmq", "/var/lib/rabbitmq/mnesia"];
/// Where the images take mounted definitions that no property names.
const DEFINITIONS_FILES: [&str; 2] = ["/etc/rabbitmq/definitions.json", "/app/load_definition.json"];

/// The longest `amqp.consumer_timeout`.
const CONSUMER_TIMEOUT_MS_MAX: u64 = 24 * 3_600_000;

/// The variables or keys of the first user in one family of images, with the defaults for a missing half.
struct LoginStyle {
    user: &'static str,
    password: &'static str,
    default_user: &'static str,
    default_password: &'static str,
}

const OFFICIAL: LoginStyle = LoginStyle {
    user: "default_user",
    password: "default_pass",
    default_user: "guest",
    default_password: "guest",
};
const BITNAMI: LoginStyle =
    LoginStyle { user: "username", password: "password", default_user: "user", default_password: "bitnami" };
const LOGIN_STYLES: [LoginStyle; 2] = [OFFICIAL, BITNAMI];
/// The variables that only Bitnami's image has, and that ask for nothing but its login.
const BITNAMI_VARIABLES: [&str; 2] = ["secure_password", "management_allow_web_access"];

pub(super) fn translate(translation: &mut Translation<'_>, environment: &Environment) {
    let mut properties = sources::read(translation, environment);

    let directories = ["mnesia_base", "mnesia_dir"].map(|name| properties.take(name));
    volumes::refuse_unused(translation, directories.iter().flatten().map(Property::text).chain(DATA_PATHS));

    translate_definitions(translation, &mut properties);
    translate_login(translation, &mut properties);
    translate_listeners(translation, &mut properties);
    if let Some(host) = properties.take_first(&["default_vhost", "vhost"]) {
        let others = translation.own.amqp.vhosts.iter().filter(|other| **other != host.value);
        translation.set_list("amqp.vhosts", others.chain([&host.value]).cloned(), &host.origin);
    }
    if let Some(timeout) = properties.take("consumer_timeout") {
        match timeout.text().parse::<u64>() {
            Ok(timeout_ms @ ..=CONSUMER_TIMEOUT_MS_MAX) => {
                translation.set("amqp.consumer_timeout", format_args!("{timeout_ms}ms"), &timeout.origin);
            }
            _ => translation.refuse(
                &timeout.origin,
                format_args!("must be at most one day, after which mq redelivers a message; set it to {CONSUMER_TIMEOUT_MS_MAX}"),
            ),
        }
    }
    if let Some(size) = properties.take("max_message_size")
        && let Some(size_bytes) = translation.number(&size)
    {
        translation.fit_limits_to_message(size_bytes.unsigned_abs(), &size.origin);
        translation.set("limits.request_bytes_max", size_bytes, &size.origin);
    }
    judge(translation, properties, rules::RULES);
}

fn translate_login(translation: &mut Translation<'_>, properties: &mut Properties) {
    // Like the keys that they set, the files are not read if mq's own configuration names the first administrator.
    let is_overridden = translation.has_initial_password();
    let of_bitnami = properties.take_first(&BITNAMI_VARIABLES);
    let mut take = |name: &str| match (properties.take(name), properties.take(&format!("{name}_file"))) {
        (None, Some(file)) if !is_overridden => translation.read_secret(&file),
        (value, _) => value,
    };
    let users = LOGIN_STYLES.each_ref().map(|style| Some((take(style.user)?, style.default_password)));
    let passwords = LOGIN_STYLES.each_ref().map(|style| Some((take(style.password)?, style.default_user)));

    let (user, password) = match (users.into_iter().flatten().next(), passwords.into_iter().flatten().next())
    {
        (Some((user, _)), Some((password, _))) => (user, password),
        (Some((user, default_password)), None) => (user.clone(), user.with(default_password)),
        (None, Some((password, default_user))) => (password.with(default_user), password),
        // Bitnami's image has its default user without any variable for it, unless definitions bring the users.
        (None, None) if translation.declared.has_definitions => return,
        (None, None) => {
            let Some(variable) = of_bitnami else { return };
            (variable.with(BITNAMI.default_user), variable.with(BITNAMI.default_password))
        }
    };
    if !is_overridden {
        translation.set("security.initial_user", &user.value, &user.origin);
        translation.set("security.initial_password", &password.value, &password.origin);
    }
}

fn translate_definitions(translation: &mut Translation<'_>, properties: &mut Properties) {
    // `load_definitions` is a path in a configuration file, and a switch among Bitnami's variables.
    let names =
        ["definitions.local.path", "definitions_file", "load_definitions", "management.load_definitions"];
    let given = Vec::from_iter(names.iter().filter_map(|name| properties.take(name)));
    let named = given.iter().find(|it| it.text().contains(['/', '.'])).cloned();
    let mounted = DEFINITIONS_FILES.into_iter().find(|path| translation.locate(path).is_file());
    let file = named.or(mounted.map(|path| Property { origin: path.to_owned(), value: path.to_owned() }));

    let own_file = &translation.own.cluster.state_file;
    match (file, given.iter().find(|it| it.is_on())) {
        (Some(file), _) => {
            let path = translation.locate(file.text()).to_string_lossy().into_owned();
            if !own_file.is_empty() && *own_file != path {
                let why = format_args!(
                    "has definitions, but cluster.state_file is {}; remove one",
                    shown(own_file)
                );
                translation.refuse(&file.origin, why);
            }
            translation.set("cluster.state_file", path, &file.origin);
            translation.declared.has_definitions = true;
        }
        (None, Some(switch)) if own_file.is_empty() => translation.refuse(
            &switch.origin,
            format_args!("asks for definitions, but there are none; mount them at {}", DEFINITIONS_FILES[1]),
        ),
        (None, _) => {}
    }
}

/// Sets `amqp.listen` and `http.listen` if the service names other addresses than the usual ones.
fn translate_listeners(translation: &mut Translation<'_>, properties: &mut Properties) {
    let is_amqp =
        |name: &str| name.starts_with("listeners.") || ["node.port", "node.port.number"].contains(&name);
    let is_http = |name: &str| {
        ["management.tcp.port", "management.ssl.port", "management.listener.port", "management.port.number"]
            .contains(&name)
    };
    let amqp_ports = properties.take_all(is_amqp);
    let amqp_ip = properties.take("node_ip_address");
    let http_ports = properties.take_all(is_http);
    let http_ip =
        properties.take_first(&["management.tcp.ip", "management.listener.ip", "management_bind_ip"]);

    for (key, usual_port, ports, ip) in
        [("amqp.listen", "5672", amqp_ports, amqp_ip), ("http.listen", "15672", http_ports, http_ip)]
    {
        for (_, port) in ports.iter().filter(|(name, port)| name.contains(".ssl") && port.text() != "none") {
            translation.require(&port.origin, Need::Tls);
        }
        let mut ports = Vec::from_iter(ports.into_values());
        if ports.is_empty() {
            ports.extend(ip.as_ref().map(|ip| ip.with(usual_port)));
        }
        let Some(first) = ports.first() else { continue };

        let ports = ports.iter().map(Property::text).filter(|port| *port != "none");
        let addresses = std::collections::BTreeSet::from_iter(ports.map(|port| address(ip.as_ref(), port)));
        translation.set_list(key, addresses.into_iter(), &first.origin);
    }
}

/// Writes `PORT` or `IP:PORT` as an address of mq. An invalid text is returned as it is, and is refused by its key.
fn address(default_ip: Option<&Property>, text: &str) -> String {
    let (ip, port) = text.rsplit_once(':').unwrap_or((default_ip.map_or("", Property::text), text));
    let ip = if ip.is_empty() { Ok(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) } else { ip.parse() };
    match (ip, port.parse()) {
        (Ok(ip), Ok(port)) => SocketAddr::new(ip, port).to_string(),
        _ => text.to_owned(),
    }
}
