//! Finds what `serde_json` would write but not read back: it writes NaN and the infinities as `null`, and reads no more
//! than 127 levels.

use serde::Serialize;
use serde::ser::{self, Error as _, Serializer};
use serde_json::Error;

/// Deepest nesting of arrays and objects that `serde_json` reads.
const LEVELS: u8 = 127;

/// Refuses a value that would not be read back.
pub(crate) fn check<T: Serialize>(value: &T) -> Result<(), Error> {
    value.serialize(Walk { level: 0 })
}

/// A serializer that writes nothing.
#[derive(Clone, Copy)]
struct Walk {
    level: u8,
}

impl Walk {
    fn deeper(self, levels: u8) -> Result<Self, Error> {
        let level = self.level + levels;
        if level > LEVELS {
            return Err(Error::custom(format_args!("the value has more than {LEVELS} levels")));
        }
        Ok(Self { level })
    }
}

/// Implements the methods for values that JSON holds exactly.
macro_rules! exact {
    ($($method:ident($($kind:ty),*))*) => {
        $(fn $method(self, $(_: $kind),*) -> Result<(), Error> {
            Ok(())
        })*
    };
}

/// Implements the methods that begin a collection, which takes this many levels.
macro_rules! nested {
    ($($method:ident($($kind:ty),*) $levels:literal)*) => {
        $(fn $method(self, $(_: $kind),*) -> Result<Self, Error> {
            self.deeper($levels)
        })*
    };
}

type Name = &'static str;

impl Serializer for Walk {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    exact! {
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_none() serialize_unit() serialize_unit_struct(Name) serialize_unit_variant(Name, u32, Name)
    }

    nested! {
        serialize_seq(Option<usize>) 1 serialize_tuple(usize) 1 serialize_tuple_struct(Name, usize) 1
        serialize_map(Option<usize>) 1 serialize_struct(Name, usize) 1
        serialize_tuple_variant(Name, u32, Name, usize) 2 serialize_struct_variant(Name, u32, Name, usize) 2
    }

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        if number.is_finite() {
            Ok(())
        } else {
            Err(Error::custom(format_args!("JSON has no number {number}")))
        }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        _: Name,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.deeper(1)?)
    }
}

/// Implements the traits of collections, whose methods each take one item.
macro_rules! collections {
    ($($collection:ident { $($method:ident($($name:ty)?))* })*) => {
        $(impl ser::$collection for Walk {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? item: &T) -> Result<(), Error> {
                item.serialize(*self)
            })*

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        })*
    };
}

collections! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(Name) }
    SerializeStructVariant { serialize_field(Name) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{Value, json};

    use super::*;

    #[derive(Serialize)]
    enum Shape {
        Circle { radius: Option<f32> },
        Line(f64, f64),
    }

    #[test]
    fn numbers_that_json_lacks_are_found_at_any_place() {
        for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1.5] {
            let found = [
                check(&number),
                check(&Some(number)),
                check(&BTreeMap::from([("a", vec![(1, number)])])),
                check(&Shape::Circle { radius: Some(number as f32) }),
                check(&Shape::Line(0.0, number)),
            ];
            assert!(found.iter().all(|found| found.is_ok() == number.is_finite()), "{number}: {found:?}");
        }
    }

    #[test]
    fn a_value_is_as_deep_as_can_be_read() {
        let mut value = json!(1);
        for level in 1..=130 {
            value = json!([value]);
            let is_readable = serde_json::from_str::<Value>(&value.to_string()).is_ok();
            assert_eq!(check(&value).is_ok(), is_readable, "{level}");
        }
    }
}
