//! JSON to messages, by their descriptors. Follows protojson with unknown fields and unknown enum names
//! ignored.
//!
//! prost-reflect's own JSON reader differs from what etcd accepts. It takes duplicate fields and rounds
//! numbers beyond the integers, and it refuses integers in texts like `"1e3"` and base64 with line ends. So
//! only its value types are used.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use base64::alphabet;
use base64::engine::{DecodePaddingMode, Engine, GeneralPurpose, GeneralPurposeConfig};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Number;
use tonic::Code;

use crate::core::limits;
use crate::core::mvcc::check::TooDeep;
use crate::core::transport::Failure;

/// Characters of a wrong value that an error shows.
const SHOWN: usize = 64;
/// Floating-point numbers below this represent every integer exactly. The next integer is rounded to this one.
const EXACT: f64 = 9_007_199_254_740_992.0;

/// Like [`read_within`], with the default limit.
pub(crate) fn read(kind: &MessageDescriptor, text: &[u8]) -> Result<DynamicMessage, Failure> {
    read_within(kind, text, limits::TXN_OPERATIONS)
}

/// Reads one message from `text`, which holds nothing else. It allows a transaction with `txn_operations`.
///
/// # Errors
/// `InvalidArgument` with the mistake and its position.
pub(super) fn read_within(
    kind: &MessageDescriptor,
    text: &[u8],
    txn_operations: usize,
) -> Result<DynamicMessage, Failure> {
    let mut json = serde_json::Deserializer::from_slice(text);
    // `Allowance` limits the depth of messages, and unknown values are skipped without recursion.
    json.disable_recursion_limit();
    let most =
        limits::GATEWAY_ELEMENTS.max(txn_operations.saturating_mul(limits::GATEWAY_ELEMENTS_PER_OPERATION));
    let allowance = Allowance { most, counted: Cell::new(0), open: Cell::new(0) };
    let message = Message { kind, allowance: &allowance }.deserialize(&mut json);
    message.and_then(|message| json.end().map(|()| message)).map_err(|error| {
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

/// Limits the number and the depth of the messages in one JSON value.
struct Allowance {
    /// Maximum number of messages and list elements.
    most: usize,
    counted: Cell<usize>,
    /// Number of messages that are being read.
    open: Cell<usize>,
}

impl Allowance {
    /// Counts one message or element.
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
    type Value = DynamicMessage;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<DynamicMessage, D::Error> {
        self.allowance.count_one()?;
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
    type Value = DynamicMessage;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a {}", self.kind.name())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> Result<DynamicMessage, A::Error> {
        let mut message = DynamicMessage::new(self.kind.clone());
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
            message.try_set_field(&field, value).map_err(A::Error::custom)?;
        }
        Ok(message)
    }
}

impl<'de> DeserializeSeed<'de> for Field<'_> {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Option<Value>, D::Error> {
        json.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Field<'_> {
    type Value = Option<Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for field {}", self.field.name())
    }

    fn visit_none<E: Error>(self) -> Result<Option<Value>, E> {
        Ok(None)
    }

    fn visit_unit<E: Error>(self) -> Result<Option<Value>, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, json: D) -> Result<Option<Value>, D::Error> {
        if self.field.is_list() {
            json.deserialize_seq(List(self)).map(Some)
        } else {
            Single(self).deserialize(json)
        }
    }
}

impl<'de> Visitor<'de> for List<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list for field {}", self.0.field.name())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = elements.next_element_seed(Single(self.0))? {
            self.0.allowance.count_one()?;
            values.extend(value);
        }
        Ok(Value::List(values))
    }
}

impl<'de> DeserializeSeed<'de> for Single<'_> {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Option<Value>, D::Error> {
        if let Kind::Message(kind) = self.0.field.kind() {
            return Message { kind: &kind, allowance: self.0.allowance }
                .deserialize(json)
                .map(|m| Some(Value::Message(m)));
        }
        json.deserialize_any(self)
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
