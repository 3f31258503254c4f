//! Writes the table with which `src/core/proto/lists.rs` finds the repeated fields of each request.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

/// Requests that travel in a field of bytes.
const EMBEDDED: [&str; 1] = ["setstone.log.v1.Request"];

/// Returns the code of `SHAPES`, and of `Listed` for the messages of all calls.
pub(crate) fn code(pool: &DescriptorPool) -> Result<String, Box<dyn Error>> {
    let with_lists: Vec<_> =
        pool.all_messages().filter(|message| has_lists(message, &mut Vec::new())).collect();
    // Shape 0 has no fields.
    let shape =
        |message: &MessageDescriptor| with_lists.iter().position(|it| it == message).map_or(0, |at| at + 1);
    let mut code = String::from("static SHAPES: &[&[Field]] = &[\n    &[],\n");
    for message in &with_lists {
        code.push_str("    &[");
        for field in message.fields() {
            let inner = field.kind().as_message().map_or(0, shape);
            if is_repeated(&field) || inner != 0 {
                write!(
                    code,
                    "Field {{ tag: {}, holds: Holds::{}, inner: {inner} }}, ",
                    field.number(),
                    holds(&field)
                )?;
            }
        }
        writeln!(code, "], // {}", message.full_name())?;
    }
    code.push_str("];\n");

    let methods: Vec<_> = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect();
    // A response is as long as its request has asked for, so it is not counted.
    let responses = methods.iter().map(|method| (method.output(), 0));
    let embedded = EMBEDDED.iter().filter_map(|name| pool.get_message_by_name(name));
    let requests = methods.iter().map(protox::prost_reflect::MethodDescriptor::input).chain(embedded);
    let requests = requests.map(|request| (request.clone(), shape(&request)));
    let types: BTreeMap<_, _> = responses
        .chain(requests)
        .map(|(message, shape)| (rust_path(&message), (message.full_name().to_owned(), shape)))
        .collect();
    for (path, (name, shape)) in types {
        writeln!(
            code,
            "impl Listed for {path} {{ const NAME: &str = {name:?}; const SHAPE: usize = {shape}; }}"
        )?;
    }
    Ok(code)
}

fn is_repeated(field: &FieldDescriptor) -> bool {
    field.is_list() || field.is_map()
}

/// Returns whether a message has a repeated field at any depth. `seen` ends the search in recursive messages.
fn has_lists(message: &MessageDescriptor, seen: &mut Vec<MessageDescriptor>) -> bool {
    if seen.contains(message) {
        return false;
    }
    seen.push(message.clone());
    message.fields().any(|field| {
        is_repeated(&field) || field.kind().as_message().is_some_and(|inner| has_lists(inner, seen))
    })
}

/// Returns the variant of `Holds` for a field.
fn holds(field: &FieldDescriptor) -> &'static str {
    match field.kind() {
        _ if !is_repeated(field) => "OneMessage",
        Kind::Message(_) => "Messages",
        Kind::String | Kind::Bytes => "Texts",
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => "Fixed(8)",
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => "Fixed(4)",
        _ => "Varints",
    }
}

/// Returns the path of the type that prost generates, which spells `HashKVRequest` as `HashKvRequest`.
fn rust_path(message: &MessageDescriptor) -> String {
    let module = match message.package_name() {
        "opentelemetry.proto.collector.trace.v1" => "traces".into(),
        package => package.replace('.', "::"),
    };
    let name = message.name();
    let has = |at: Option<usize>, test: fn(&u8) -> bool| {
        at.and_then(|at| name.as_bytes().get(at)).is_some_and(test)
    };
    let letters = name.char_indices().map(|(at, letter)| {
        let begins_word =
            !has(at.checked_sub(1), u8::is_ascii_uppercase) || has(Some(at + 1), u8::is_ascii_lowercase);
        if begins_word { letter } else { letter.to_ascii_lowercase() }
    });
    format!("super::{module}::{}", letters.collect::<String>())
}
