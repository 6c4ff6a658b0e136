//! The descriptors of `proto/mq/v1`, as brokers serve them.

use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileDescriptorSet, MessageOptions,
};

use super::baseline::{Baseline, Facts};

/// The files of the API, without their imports from Google.
fn files() -> Vec<FileDescriptorProto> {
    let set = FileDescriptorSet::decode(mq_proto::FILE_DESCRIPTOR_SET).expect("our own descriptors");
    set.file.into_iter().filter(|file| file.package().starts_with("mq.")).collect()
}

#[test]
fn the_protos_keep_their_baseline() {
    let mut facts = Facts::new();
    for file in files() {
        add_file(&mut facts, &file);
    }
    Baseline::named("protos").check(&facts);
}

/// The file of a definition and its options are facts too: they name the generated modules of Python, Go and Java.
fn add_file(facts: &mut Facts, file: &FileDescriptorProto) {
    let (package, name, options) = (file.package(), file.name(), file.options.clone().unwrap_or_default());
    facts.insert(format!(
        "{name}: {}, go_package {:?}, java_package {:?}, java_multiple_files {}",
        file.syntax(),
        options.go_package(),
        options.java_package(),
        options.java_multiple_files()
    ));
    for message in &file.message_type {
        add_message(facts, name, package, message);
    }
    for enumeration in &file.enum_type {
        add_enum(facts, name, package, enumeration);
    }
    let stream = |streams| if streams { "stream " } else { "" };
    for service in &file.service {
        let path = format!("{package}.{}", service.name());
        facts.insert(format!("{path}: service in {name}"));
        facts.extend(service.method.iter().map(|method| {
            format!(
                "{path}.{}({}{}) returns ({}{})",
                method.name(),
                stream(method.client_streaming()),
                method.input_type().trim_start_matches('.'),
                stream(method.server_streaming()),
                method.output_type().trim_start_matches('.')
            )
        }));
    }
}

fn add_message(facts: &mut Facts, file: &str, within: &str, message: &DescriptorProto) {
    let path = format!("{within}.{}", message.name());
    let is_map = message.options.as_ref().is_some_and(MessageOptions::map_entry);
    facts.insert(format!("{path}: {} in {file}", if is_map { "entry of a map" } else { "message" }));
    for field in &message.field {
        let label = match field.oneof_index {
            _ if field.label() == Label::Repeated => "repeated ".to_owned(),
            _ if field.proto3_optional() => "optional ".to_owned(),
            Some(index) => format!("oneof {} ", message.oneof_decl[index as usize].name()),
            None => String::new(),
        };
        let kind = match field.r#type() {
            Type::Message | Type::Enum => field.type_name().trim_start_matches('.').to_owned(),
            scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
        };
        let (name, number, json) = (field.name(), field.number(), field.json_name());
        facts.insert(format!("{path}.{name} = {number}: {label}{kind}, in JSON {json}"));
    }
    for nested in &message.nested_type {
        add_message(facts, file, &path, nested);
    }
    for enumeration in &message.enum_type {
        add_enum(facts, file, &path, enumeration);
    }
}

fn add_enum(facts: &mut Facts, file: &str, within: &str, enumeration: &EnumDescriptorProto) {
    let path = format!("{within}.{}", enumeration.name());
    facts.insert(format!("{path}: enum in {file}"));
    facts.extend(
        enumeration.value.iter().map(|value| format!("{path}.{} = {}", value.name(), value.number())),
    );
}
