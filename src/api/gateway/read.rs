//! JSON to messages, by their descriptors. Follows protojson with unknown fields and unknown enum names
//! ignored.
//!
//! prost-reflect's own JSON reader differs from what etcd accepts. It takes duplicate fields and rounds
//! numbers beyond the integers, and it refuses integers in texts like `"1e3"` and base64 with line ends. So
//! only its value types are used.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;

use base64::alphabet;
use base64::engine::{DecodePaddingMode, Engine, GeneralPurpose, GeneralPurposeConfig};
use bytes::{Buf, BufMut};
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Number;
use tonic::Code;

use crate::api::wire::request::too_many_elements;
use crate::limits;
use crate::mvcc::check::TooDeep;
use crate::transport::Failure;

/// Characters of a wrong value that an error shows.
const SHOWN: usize = 64;
/// Floating-point numbers below this represent every integer exactly. The next integer is rounded to this one.
const EXACT: f64 = 9_007_199_254_740_992.0;

/// A message that was read, and can only be encoded. The messages in it are encoded already, because a
/// [`DynamicMessage`] takes hundreds of bytes for a field.
#[derive(Debug)]
pub(crate) struct Converted {
    values: DynamicMessage,
    /// The encoded fields that hold messages, by their numbers.
    messages: BTreeMap<u32, Vec<u8>>,
}

impl Converted {
    /// Returns an empty message.
    pub(super) fn new(kind: MessageDescriptor) -> Self {
        Self { values: DynamicMessage::new(kind), messages: BTreeMap::new() }
    }
}

impl prost::Message for Converted {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.values.encode_raw(buffer);
        self.messages.values().for_each(|field| buffer.put_slice(field));
    }

    fn encoded_len(&self) -> usize {
        self.values.encoded_len() + self.messages.values().map(Vec::len).sum::<usize>()
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.values.merge_field(tag, wire, buffer, context)
    }

    fn clear(&mut self) {
        self.values.clear();
        self.messages.clear();
    }
}

/// The content of a field.
enum Content {
    Value(Value),
    /// One message or several, each encoded with the field's key.
    Messages(Vec<u8>),
}

/// Reads one message from `text`, which holds nothing else. Its lists may have `most` elements together.
///
/// # Errors
/// `InvalidArgument` with the mistake and its position.
pub(crate) fn read(kind: &MessageDescriptor, text: &[u8], most: usize) -> Result<Converted, Failure> {
    let mut json = serde_json::Deserializer::from_slice(text);
    // `Allowance` limits the depth of messages, and unknown values are skipped without recursion.
    json.disable_recursion_limit();
    let allowance = Allowance { most, counted: Cell::new(0), open: Cell::new(0) };
    let message = Message { kind, allowance: &allowance }.deserialize(&mut json);
    message.and_then(|message| json.end().map(|()| message)).map_err(|error| {
        if allowance.counted.get() > most {
            return too_many_elements(kind.full_name());
        }
        if error.is_eof() {
            // Go's text for it.
            return Failure::new(Code::InvalidArgument, "unexpected EOF");
        }
        Failure::new(Code::InvalidArgument, format!("proto: {error}"))
    })
}

/// Reads a message of this kind.
#[derive(Clone, Copy)]
struct Message<'a> {
    kind: &'a MessageDescriptor,
    allowance: &'a Allowance,
}

/// Reads the value of a field. Yields `None` for null and for unknown enum names.
#[derive(Clone, Copy)]
struct Field<'a> {
    field: &'a FieldDescriptor,
    allowance: &'a Allowance,
}

/// Reads the values of a repeated field.
struct List<'a>(Field<'a>);

/// Reads one value of a field.
#[derive(Clone, Copy)]
struct Single<'a>(Field<'a>);

/// Limits the elements of the lists in one JSON value, and the depth of its messages.
struct Allowance {
    /// Maximum number of elements.
    most: usize,
    counted: Cell<usize>,
    /// Number of messages that are being read.
    open: Cell<usize>,
}

impl Allowance {
    /// Counts one element.
    fn count_one<E: Error>(&self) -> Result<(), E> {
        if self.counted.replace(self.counted.get() + 1) == self.most {
            return Err(E::custom(format_args!("more than {} values", self.most)));
        }
        Ok(())
    }
}

fn shorten(text: &str) -> String {
    let mut shown: String = text.chars().take(SHOWN).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    shown
}

impl<'de> DeserializeSeed<'de> for Message<'_> {
    type Value = Converted;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Converted, D::Error> {
        let open = self.allowance.open.replace(self.allowance.open.get() + 1);
        if open > limits::MESSAGE_DEPTH {
            return Err(D::Error::custom(TooDeep));
        }
        let message = json.deserialize_map(self);
        self.allowance.open.set(open);
        message
    }
}

impl<'de> Visitor<'de> for Message<'_> {
    type Value = Converted;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a {}", self.kind.name())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<Converted, A::Error> {
        let mut message = Converted::new(self.kind.clone());
        // A message has few fields, so lists are faster than sets.
        let (mut seen, mut chosen) = (Vec::new(), Vec::new());
        while let Some(name) = pairs.next_key::<Cow<'de, str>>()? {
            let known =
                self.kind.get_field_by_json_name(&name).or_else(|| self.kind.get_field_by_name(&name));
            let Some(field) = known else {
                pairs.next_value::<IgnoredAny>()?;
                continue;
            };
            if seen.contains(&field.number()) {
                return Err(A::Error::custom(format_args!("duplicate field {:?}", shorten(&name))));
            }
            seen.push(field.number());
            let Some(value) = pairs.next_value_seed(Field { field: &field, allowance: self.allowance })?
            else {
                continue;
            };
            if let Some(oneof) = field.containing_oneof() {
                if chosen.contains(&oneof) {
                    return Err(A::Error::custom(format_args!(
                        "error parsing {:?}, oneof {} is already set",
                        shorten(&name),
                        oneof.full_name()
                    )));
                }
                chosen.push(oneof);
            }
            match value {
                Content::Value(value) => {
                    message.values.try_set_field(&field, value).map_err(A::Error::custom)?;
                }
                Content::Messages(encoded) => drop(message.messages.insert(field.number(), encoded)),
            }
        }
        Ok(message)
    }
}

impl<'de> DeserializeSeed<'de> for Field<'_> {
    type Value = Option<Content>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Option<Content>, D::Error> {
        json.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Field<'_> {
    type Value = Option<Content>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for field {}", self.field.name())
    }

    fn visit_none<E: Error>(self) -> Result<Option<Content>, E> {
        Ok(None)
    }

    fn visit_unit<E: Error>(self) -> Result<Option<Content>, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, json: D) -> Result<Option<Content>, D::Error> {
        if self.field.is_list() {
            json.deserialize_seq(List(self)).map(Some)
        } else {
            Single(self).deserialize(json)
        }
    }
}

impl<'de> Visitor<'de> for List<'_> {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list for field {}", self.0.field.name())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Content, A::Error> {
        let mut values = Vec::new();
        let mut messages = Vec::new();
        while let Some(element) = elements.next_element_seed(Single(self.0))? {
            self.0.allowance.count_one()?;
            match element {
                Some(Content::Value(value)) => values.push(value),
                Some(Content::Messages(first)) if messages.is_empty() => messages = first,
                Some(Content::Messages(next)) => messages.extend(next),
                None => {}
            }
        }
        Ok(if messages.is_empty() {
            Content::Value(Value::List(values))
        } else {
            Content::Messages(messages)
        })
    }
}

impl<'de> DeserializeSeed<'de> for Single<'_> {
    type Value = Option<Content>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Option<Content>, D::Error> {
        if let Kind::Message(kind) = self.0.field.kind() {
            let message = Message { kind: &kind, allowance: self.0.allowance }.deserialize(json)?;
            let number = self.0.field.number();
            let mut encoded = Vec::with_capacity(prost::encoding::message::encoded_len(number, &message));
            prost::encoding::message::encode(number, &message, &mut encoded);
            return Ok(Some(Content::Messages(encoded)));
        }
        Ok(json.deserialize_any(self)?.map(Content::Value))
    }
}

impl Visitor<'_> for Single<'_> {
    type Value = Option<Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for {:?} field {}", self.0.field.kind(), self.0.field.name())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Option<Value>, E> {
        match self.0.field.kind() {
            Kind::Bool => Ok(Some(Value::Bool(value))),
            _ => Err(self.wrong(&value.to_string())),
        }
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Option<Value>, E> {
        self.number(&value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Option<Value>, E> {
        self.number(&value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Option<Value>, E> {
        match Number::from_f64(value) {
            Some(number) => self.number(&number),
            None => Err(self.wrong(&value.to_string())),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Option<Value>, E> {
        match self.0.field.kind() {
            Kind::String => Ok(Some(Value::String(text.to_owned()))),
            Kind::Bytes => match bytes_of(text) {
                Some(bytes) => Ok(Some(Value::Bytes(bytes.into()))),
                None => Err(self.wrong(&format!("{:?}", shorten(text)))),
            },
            // An unknown name is ignored, like an unknown field.
            Kind::Enum(names) => {
                Ok(names.get_value_by_name(text).map(|value| Value::EnumNumber(value.number())))
            }
            Kind::Bool | Kind::Message(_) => Err(self.wrong(&format!("{:?}", shorten(text)))),
            // A number in JSON's notation, without space around it.
            _ => match text.trim().parse::<Number>() {
                Ok(number) if text.len() == text.trim().len() => self.number(&number),
                _ => Err(self.wrong(&format!("{:?}", shorten(text)))),
            },
        }
    }
}

impl Single<'_> {
    fn wrong<E: Error>(self, what: &str) -> E {
        let field = self.0.field;
        E::custom(format_args!(
            "invalid value for {:?} field {}: {}",
            field.kind(),
            field.name(),
            shorten(what)
        ))
    }

    fn number<E: Error>(self, number: &Number) -> Result<Option<Value>, E> {
        let float = || number.as_f64();
        let value = match self.0.field.kind() {
            Kind::Double => float().map(Value::F64),
            Kind::Float => float().map(|value| Value::F32(value as f32)),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => integer(number).map(Value::I32),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => integer(number).map(Value::I64),
            Kind::Uint32 | Kind::Fixed32 => integer(number).map(Value::U32),
            Kind::Uint64 | Kind::Fixed64 => integer(number).map(Value::U64),
            Kind::Enum(_) => integer(number).map(Value::EnumNumber),
            Kind::Bool | Kind::String | Kind::Bytes | Kind::Message(_) => None,
        };
        value.map(Some).ok_or_else(|| self.wrong(&number.to_string()))
    }
}

/// Returns the number if it is exactly an integer of type `I`.
fn integer<I: TryFrom<i128>>(number: &Number) -> Option<I> {
    let whole = if let Some(value) = number.as_i64() {
        i128::from(value)
    } else if let Some(value) = number.as_u64() {
        i128::from(value)
    } else {
        let value = number.as_f64()?;
        (value.fract() == 0.0 && value.abs() < EXACT).then_some(value as i128)?
    };
    I::try_from(whole).ok()
}

/// Decodes base64 as Go does: in either alphabet, padded if the length is a multiple of four and unpadded
/// otherwise. Line ends are ignored.
fn bytes_of(text: &str) -> Option<Vec<u8>> {
    const fn engine(alphabet: &alphabet::Alphabet, padding: DecodePaddingMode) -> GeneralPurpose {
        let config = GeneralPurposeConfig::new()
            .with_decode_allow_trailing_bits(true)
            .with_decode_padding_mode(padding);
        GeneralPurpose::new(alphabet, config)
    }
    const STANDARD: GeneralPurpose = engine(&alphabet::STANDARD, DecodePaddingMode::RequireCanonical);
    const STANDARD_BARE: GeneralPurpose = engine(&alphabet::STANDARD, DecodePaddingMode::RequireNone);
    const URL: GeneralPurpose = engine(&alphabet::URL_SAFE, DecodePaddingMode::RequireCanonical);
    const URL_BARE: GeneralPurpose = engine(&alphabet::URL_SAFE, DecodePaddingMode::RequireNone);
    let engine = match (text.contains(['-', '_']), text.len().is_multiple_of(4)) {
        (false, true) => STANDARD,
        (false, false) => STANDARD_BARE,
        (true, true) => URL,
        (true, false) => URL_BARE,
    };
    if text.contains(['\r', '\n']) {
        engine.decode(text.replace(['\r', '\n'], "")).ok()
    } else {
        engine.decode(text).ok()
    }
}

#[cfg(test)]
#[path = "read_tests.rs"]
mod tests;
