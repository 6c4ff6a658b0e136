//! Collects the properties of a RabbitMQ service from its configuration files, its plugin list and its variables.

use crate::config::drop_in::properties::{Environment, Properties, Property};
use crate::config::drop_in::translation::Translation;
use crate::config::message::shown;
use regex::{Captures, Regex};

/// Where the images take mounted files in the format of `rabbitmq.conf`. Later files override earlier ones.
const CONFIG_PATHS: [&str; 6] = [
    "/etc/rabbitmq/rabbitmq.conf",
    "/etc/rabbitmq/conf.d",
    "/opt/bitnami/rabbitmq/etc/rabbitmq/rabbitmq.conf",
    "/opt/bitnami/rabbitmq/etc/rabbitmq/conf.d",
    "/bitnami/rabbitmq/conf/rabbitmq.conf",
    "/bitnami/rabbitmq/conf/custom.conf",
];
/// Files with Erlang terms or shell code, which mq does not interpret.
const UNREADABLE_FILES: [&str; 6] = [
    "/etc/rabbitmq/advanced.config",
    "/etc/rabbitmq/rabbitmq.config",
    "/etc/rabbitmq/rabbitmq-env.conf",
    "/bitnami/rabbitmq/conf/advanced.config",
    "/opt/bitnami/rabbitmq/etc/rabbitmq/advanced.config",
    "/opt/bitnami/rabbitmq/etc/rabbitmq/rabbitmq.config",
];
const PLUGINS_FILE: &str = "/etc/rabbitmq/enabled_plugins";

/// Variables override files, as in the images. A plugin becomes the property `plugin.NAME`.
pub(super) fn read(translation: &mut Translation<'_>, environment: &Environment) -> Properties {
    let mut variables = environment.properties(&["RABBITMQ_"], &[]);
    let mut properties = Properties::default();

    let named = ["config_file", "config_files"].map(|name| variables.take(name));
    let named_paths =
        Vec::from_iter(named.iter().flatten().map(|named| with_extension(translation, named.text())));
    let is_mounted = |path: &&str| translation.locate(path).exists();
    let paths = Vec::from_iter(CONFIG_PATHS.into_iter().filter(is_mounted).map(str::to_owned));
    let unreadable = Vec::from_iter(UNREADABLE_FILES.into_iter().filter(is_mounted).map(str::to_owned));
    let also_named = ["advanced_config_file", "conf_env_file"].map(|name| variables.take(name));
    for origin in unreadable.into_iter().chain(also_named.into_iter().flatten().map(|it| it.origin)) {
        refuse_unreadable(translation, &origin);
    }
    for path in paths.into_iter().chain(named_paths) {
        for file in files_at(translation, path) {
            parse_config(translation, environment, &file, &mut properties);
        }
    }

    let named = variables.take("enabled_plugins_file");
    let path = named.as_ref().map_or(PLUGINS_FILE, Property::text);
    let text = if translation.locate(path).is_file() { translation.read(path) } else { None };
    let file = text.map(|value| Property { origin: shown(path), value });
    for list in [file, variables.take("plugins"), variables.take("enabled_plugins")].iter().flatten() {
        parse_plugins(list, &mut properties);
    }

    for name in ["server_additional_erl_args", "server_erl_args", "server_start_args"] {
        if let Some(arguments) = variables.take(name) {
            parse_arguments(&arguments, &mut properties);
        }
    }
    properties.extend(variables);
    properties
}

fn refuse_unreadable(translation: &mut Translation<'_>, origin: &str) {
    let why = "has Erlang terms or shell code, which mq does not read; move its settings to rabbitmq.conf or to \
               variables, and remove it";
    translation.refuse(origin, why);
}

/// RabbitMQ also takes the name of its file without the extension.
fn with_extension(translation: &Translation<'_>, path: &str) -> String {
    let candidates = ["", ".conf", ".config"].map(|extension| format!("{path}{extension}"));
    candidates.into_iter().find(|it| translation.locate(it).exists()).unwrap_or_else(|| path.to_owned())
}

/// The file at a path, or the `.conf` files in the directory there, in the order in which RabbitMQ reads them.
fn files_at(translation: &Translation<'_>, path: String) -> Vec<String> {
    let Ok(entries) = translation.locate(&path).read_dir() else { return vec![path] };
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut files =
        Vec::from_iter(names.filter(|name| name.ends_with(".conf")).map(|name| format!("{path}/{name}")));
    files.sort();
    files
}

/// Reads lines of `key = value`. A value may be in single quotes, and may refer to a variable as `$(NAME)`.
fn parse_config(
    translation: &mut Translation<'_>,
    environment: &Environment,
    path: &str,
    properties: &mut Properties,
) {
    if path.ends_with(".config") {
        return refuse_unreadable(translation, &shown(path));
    }
    let entry = Regex::new(r"^([^\s=]+)\s*=\s*(?:'([^']*)'|([^#]*))").expect("the pattern is valid");
    let reference = Regex::new(r"\$\((\w+)\)").expect("the pattern is valid");
    let text = translation.read(path).unwrap_or_default();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let Some((_, [name, value])) = entry.captures(line).map(|found| found.extract()) else {
            let origin = format!("line {} of {}", index + 1, shown(path));
            return translation
                .refuse(&origin, "is not in the format of rabbitmq.conf; expected KEY = VALUE");
        };

        let origin = format!("{name} in {path}");
        let value = reference.replace_all(value.trim_end(), |found: &Captures<'_>| {
            let value = environment.get(&found[1]);
            if value.is_none() {
                translation.refuse(
                    &shown(&origin),
                    format_args!("refers to {}, which is not set", shown(&found[1])),
                );
            }
            value.unwrap_or_default()
        });
        properties.insert(name, &origin, &value);
    }
}

/// Reads an Erlang list of names, or a list with commas or spaces.
fn parse_plugins(list: &Property, properties: &mut Properties) {
    let lines = list.value.lines().map(|line| line.split('%').next().unwrap_or_default());
    let names = lines.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_'));
    for name in names.filter(|name| !name.is_empty()) {
        properties.insert(
            &format!("plugin.{name}"),
            &format!("the plugin {name} in {}", list.origin),
            "true",
        );
    }
}

/// Reads the pairs of key and value that follow `-rabbit` or `-rabbitmq_PLUGIN`. Other flags tune Erlang.
fn parse_arguments(arguments: &Property, properties: &mut Properties) {
    let mut depth = 0_i32;
    let is_separator = |c: char| {
        depth += i32::from("[{".contains(c)) - i32::from("]}".contains(c));
        c.is_whitespace() && depth <= 0
    };
    let mut words = arguments.text().split(is_separator).filter(|word| !word.is_empty());

    let mut prefix = None;
    while let Some(word) = words.next() {
        if word.starts_with(['-', '+']) {
            let plugin = word.strip_prefix("-rabbitmq_").map(|plugin| format!("{plugin}."));
            prefix = if word == "-rabbit" { Some(String::new()) } else { plugin };
        } else if let Some(prefix) = &prefix {
            let value = words.next().unwrap_or_default().trim_matches(['"', '\'', '<', '>', '\\']);
            properties.insert(&format!("{prefix}{word}"), &format!("{word} in {}", arguments.origin), value);
        }
    }
}
