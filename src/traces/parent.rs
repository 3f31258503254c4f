//! The trace that a caller belongs to, from the header `traceparent` (<https://www.w3.org/TR/trace-context/>).

use http::HeaderMap;

/// A span of the caller, in which it made the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Parent {
    pub(super) trace: [u8; 16],
    pub(super) span: [u8; 8],
    /// Whether the caller records its part of the trace. Then the others do, too.
    pub(super) is_sampled: bool,
}

impl Parent {
    /// Reads the header. As the specification demands, one that cannot be read counts as none.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        parse(headers.get("traceparent")?.as_bytes())
    }
}

/// Parses `VERSION-TRACE-SPAN-FLAGS`, in hexadecimal. Later versions may have more fields.
fn parse(text: &[u8]) -> Option<Parent> {
    let mut fields = text.trim_ascii().split(|byte| *byte == b'-');
    let version: [u8; 1] = hexadecimal(fields.next()?)?;
    let trace = hexadecimal(fields.next()?)?;
    let span = hexadecimal(fields.next()?)?;
    let [flags] = hexadecimal(fields.next()?)?;
    let is_valid = match version {
        [0xff] => false,
        [0] => fields.next().is_none(),
        _ => true,
    };
    let parent = Parent { trace, span, is_sampled: flags & 1 == 1 };
    (is_valid && trace != [0; 16] && span != [0; 8]).then_some(parent)
}

/// Parses a number of exactly `N` bytes in lower case.
fn hexadecimal<const N: usize>(text: &[u8]) -> Option<[u8; N]> {
    let mut number = [0; N];
    let length = base16ct::lower::decode(text, &mut number).ok()?.len();
    (length == N).then_some(number)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const SPAN: &str = "00f067aa0ba902b7";

    #[test]
    fn a_caller_names_its_trace_and_its_span() {
        let parent = parse(format!("00-{TRACE}-{SPAN}-01").as_bytes()).unwrap();
        assert_eq!(u128::from_be_bytes(parent.trace), u128::from_str_radix(TRACE, 16).unwrap());
        assert_eq!(u64::from_be_bytes(parent.span), u64::from_str_radix(SPAN, 16).unwrap());
        assert!(parent.is_sampled);
        let unsampled = parse(format!(" 00-{TRACE}-{SPAN}-02 ").as_bytes()).unwrap();
        assert!(!unsampled.is_sampled);
        assert!(parse(format!("cc-{TRACE}-{SPAN}-01-what-comes").as_bytes()).is_some(), "a later version");
    }

    #[test]
    fn anything_else_counts_as_no_trace() {
        let zeros = (format!("00-{}-{SPAN}-01", "0".repeat(32)), format!("00-{TRACE}-{}-01", "0".repeat(16)));
        for text in [
            "",
            "-",
            "00",
            &format!("00-{TRACE}-{SPAN}"),
            &format!("00-{TRACE}-{SPAN}-1"),
            &format!("00-{TRACE}-{SPAN}-01-more"),
            &format!("ff-{TRACE}-{SPAN}-01"),
            &format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
            &format!("00-{TRACE}00-{SPAN}-01"),
            &format!("00-{TRACE}-ü{}-01", &SPAN[2..]),
            &zeros.0,
            &zeros.1,
        ] {
            assert_eq!(parse(text.as_bytes()), None, "{text:?}");
        }
    }
}
