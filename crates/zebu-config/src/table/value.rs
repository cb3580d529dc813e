//! Value types, with their ranges and units.

use std::num::{NonZeroU32, NonZeroU64};

use crate::table::draft::Draft;

/// A setting's type, together with a function that stores the parsed value in the configuration being built.
///
/// Numbers are signed 32-bit integers, as in Java, unless the variant says otherwise.
pub(crate) enum Set {
    /// `true` or `false`, case-insensitive.
    Flag(fn(&mut Draft, bool)),
    /// `true` or `false`, case-insensitive, for a security setting. Any other value is an error, even in a system
    /// property. This is stricter than Java ZooKeeper, where a typo counts as `false` and silently disables the
    /// feature.
    Switch(fn(&mut Draft, bool)),
    /// A boolean setting that is parsed by comparing it with the exact string `word`. Any other string is treated as
    /// the opposite value, which is given by the `otherwise` field. For example, only `skipACL=yes` skips ACL checks;
    /// even `skipACL=true` means `no`.
    Word {
        word: &'static str,
        otherwise: &'static str,
        set: fn(&mut Draft, bool),
    },
    /// A port number, 0 to 65535.
    Port(fn(&mut Draft, u16)),
    /// A number that must lie within a range.
    Count {
        range: [u32; 2],
        unit: &'static str,
        set: fn(&mut Draft, u32),
    },
    /// A number with a minimum. Smaller numbers are raised to the minimum, with a notice.
    Raised {
        low: u32,
        why: &'static str,
        set: fn(&mut Draft, u32),
    },
    /// A positive number. Zero or a negative number falls back to the default, with a notice.
    OrDefault { default: u32, set: fn(&mut Draft, u32) },
    /// A limit. 0 and negative numbers mean no limit.
    Limit {
        high: u32,
        unit: &'static str,
        set: fn(&mut Draft, Option<NonZeroU32>),
    },
    /// Like `Limit`, but the value is a 64-bit number. 0 and negative numbers mean no limit.
    LongLimit {
        high: u64,
        unit: &'static str,
        set: fn(&mut Draft, Option<NonZeroU64>),
    },
    /// A non-negative 64-bit number.
    Long {
        unit: &'static str,
        set: fn(&mut Draft, u64),
    },
    /// An optional number. Any negative value, usually −1, means "not set".
    OrNone {
        unit: &'static str,
        set: fn(&mut Draft, Option<u32>),
    },
    /// A fraction from 0 to 1.
    Ratio(fn(&mut Draft, f64)),
    /// A string that the `set` function validates and stores. An invalid string prevents startup, even if it comes from
    /// a system property.
    Text {
        allowed: &'static str,
        set: fn(&mut Draft, &str) -> Option<()>,
    },
    /// A string that the `set` function validates and stores. If the string is invalid, the server reports a notice and
    /// uses the default.
    TextOrDefault {
        allowed: &'static str,
        set: fn(&mut Draft, &str) -> Option<()>,
    },
}

/// Largest Java `int`.
pub(crate) const INT_MAX: u32 = 0x7fff_ffff;

/// Largest Java `long`.
pub(crate) const LONG_MAX: u64 = 0x7fff_ffff_ffff_ffff;

impl Set {
    /// Returns the unit of the values, or an empty string if they have no unit.
    pub(crate) const fn unit(&self) -> &'static str {
        match self {
            Self::Count { unit, .. }
            | Self::Limit { unit, .. }
            | Self::LongLimit { unit, .. }
            | Self::Long { unit, .. }
            | Self::OrNone { unit, .. } => unit,
            Self::Flag(_)
            | Self::Switch(_)
            | Self::Word { .. }
            | Self::Port(_)
            | Self::Raised { .. }
            | Self::OrDefault { .. }
            | Self::Ratio(_)
            | Self::Text { .. }
            | Self::TextOrDefault { .. } => "",
        }
    }

    /// Describes the allowed values.
    pub(crate) fn allowed(&self) -> String {
        match *self {
            Self::Flag(_) | Self::Switch(_) => "true or false".to_owned(),
            Self::Word { word, otherwise, .. } => format!("{word} or {otherwise}"),
            Self::Port(_) => "a port, 0 to 65535".to_owned(),
            Self::Count {
                range: [low, high],
                unit,
                ..
            } => range(&low, &high, unit),
            Self::Raised { low, .. } => range(&low, &INT_MAX, ""),
            Self::OrDefault { .. } => range(&1, &INT_MAX, ""),
            Self::Limit { high, unit, .. } => range(&1, &high, unit) + "; 0 or less: no limit",
            Self::LongLimit { high, unit, .. } => range(&1, &high, unit) + "; 0 or less: no limit",
            Self::Long { unit, .. } => range(&0, &LONG_MAX, unit),
            Self::OrNone { unit, .. } => range(&0, &INT_MAX, unit) + ", or -1 for none",
            Self::Ratio(_) => "a number from 0 to 1".to_owned(),
            Self::Text { allowed, .. } | Self::TextOrDefault { allowed, .. } => allowed.to_owned(),
        }
    }

    /// Returns the number of bytes that the user probably meant by a value such as `64M` or `4 MB`.
    pub(crate) fn size(&self, value: &str) -> Option<u64> {
        let unit = match self {
            Self::Count { unit, .. } | Self::Limit { unit, .. } | Self::LongLimit { unit, .. } => *unit,
            _ => return None,
        };
        let unit_bytes = match unit {
            "KiB" => 1024,
            "bytes" => 1,
            _ => return None,
        };
        let digits = value.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let factor = match value[digits.len()..].to_ascii_lowercase().as_str() {
            "k" | "kb" | "kib" => 1 << 10,
            "m" | "mb" | "mib" => 1 << 20,
            "g" | "gb" | "gib" => 1 << 30,
            _ => return None,
        };
        let number: u64 = digits.trim_end().parse().ok()?;
        number.checked_mul(factor).map(|bytes| bytes / unit_bytes)
    }
}

/// Parses digits with an optional sign, as `Integer.parseInt` and `Long.parseLong` do.
pub(crate) fn decimal(text: &str) -> Option<i64> {
    text.parse().ok()
}

/// Parses the purge interval and returns it in milliseconds. The unit may be `ms`, `s`, `m`, `h` or `d`
/// (case-insensitive), and defaults to hours.
///
/// Rejects intervals that do not fit in 64 bits. Java uses 32 bits, so a very long interval overflows and turns purging
/// off.
///
/// Source: `QuorumPeerConfig.parseProperties`, and `Time.parseTimeInterval` in Java ZooKeeper 3.10.
pub(crate) fn interval_in_hours(text: &str) -> Option<i64> {
    const UNITS: [(&str, i64); 5] = [
        ("ms", 1),
        ("s", 1000),
        ("m", 60_000),
        ("h", 3_600_000),
        ("d", 86_400_000),
    ];
    let text = text.to_ascii_lowercase();
    let (digits, unit_ms) = UNITS
        .iter()
        .find_map(|(suffix, unit_ms)| Some((text.strip_suffix(suffix)?, *unit_ms)))
        .unwrap_or((&text, 3_600_000));
    decimal(digits)?.checked_mul(unit_ms)
}

fn range(low: &dyn std::fmt::Display, high: &dyn std::fmt::Display, unit: &str) -> String {
    let (low, high) = (low.to_string(), high.to_string());
    if low == high {
        return low;
    }
    let of = if unit.is_empty() { "" } else { " of " };
    format!("a whole number{of}{unit} from {low} to {high}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_without_a_unit_is_in_hours() {
        for (text, expected) in [
            ("1", Some(3_600_000)),
            ("0", Some(0)),
            ("-1", Some(-3_600_000)),
            ("500ms", Some(500)),
            ("500MS", Some(500)),
            ("30s", Some(30_000)),
            ("2M", Some(120_000)),
            ("2h", Some(7_200_000)),
            ("1d", Some(86_400_000)),
            ("1000", Some(3_600_000_000)),
            ("9223372036854775807", None),
            ("1 h", None),
            ("h", None),
            ("", None),
            ("1w", None),
        ] {
            assert_eq!(interval_in_hours(text), expected, "{text}");
        }
    }
}
