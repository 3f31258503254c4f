//! Durations as Go writes them (`300ms`, `1h30m`, `1.5s`), and as people do (`7d`, `5 min`, `30`).

use std::time::Duration;

/// Longest duration that Go has. It can be added to any instant.
const LONGEST: Duration = Duration::from_nanos(i64::MAX as u64);

/// Parses a sequence of numbers with units. A number alone means seconds.
///
/// # Errors
/// The text has no number or an unknown unit, or is negative or too long.
pub fn parse(text: &str) -> Result<Duration, String> {
    let wrong = || format!("not a duration: {text:?}; use a value such as 500ms, 5s, 1h30m or 7d");
    let is_digit = |c: char| c.is_ascii_digit() || c == '.';
    let whole = text.trim().strip_prefix('+').unwrap_or(text.trim());
    let (mut rest, mut sum) = (whole, Duration::ZERO);
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_digit(c)).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(is_digit).unwrap_or(after.len()));
        let unit = if number == whole { "s" } else { unit.trim() };
        let number: f64 = number.parse().map_err(|_| wrong())?;
        let part = Duration::try_from_secs_f64(number * seconds_in(unit).ok_or_else(wrong)?).ok();
        let total = part.and_then(|part| sum.checked_add(part)).filter(|total| *total <= LONGEST);
        sum = total.ok_or_else(|| format!("{text:?} is too long; the maximum is 292 years"))?;
        if after.is_empty() {
            return Ok(sum);
        }
        rest = after;
    }
}

fn seconds_in(unit: &str) -> Option<f64> {
    Some(match unit {
        "ns" => 1e-9,
        "us" | "µs" | "μs" => 1e-6,
        "ms" => 1e-3,
        "s" | "sec" | "secs" | "second" | "seconds" => 1.0,
        "m" | "min" | "mins" | "minute" | "minutes" => 60.0,
        "h" | "hour" | "hours" => 3_600.0,
        "d" | "day" | "days" => 86_400.0,
        "w" | "week" | "weeks" => 604_800.0,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_go_and_people_write_them() {
        for (text, millis) in [
            ("300s", 300_000),
            ("1.5s", 1_500),
            ("1h0m1s", 3_601_000),
            ("20ms", 20),
            ("+5m", 300_000),
            ("0", 0),
            ("5", 5_000),
            ("0.5", 500),
            ("7d", 604_800_000),
            (" 1 hour 30 min\n", 5_400_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(parse("3µs"), Ok(Duration::from_micros(3)));
    }

    #[test]
    fn anything_else_is_refused_with_its_cause() {
        for text in ["", "+", "s", "-5s", "5x", "1h30", "1M", "1..2s", "1e400s", "nan", "inf"] {
            assert!(parse(text).unwrap_err().contains("not a duration"), "{text}");
        }
        for text in ["99999999999999999999h", "200000d"] {
            assert!(parse(text).unwrap_err().contains("too long"), "{text}");
        }
    }
}
