//! Parses setting values by the same rules as Java ZooKeeper, and stores them in the configuration being built
//! (`Draft`).

use std::num::{NonZeroU32, NonZeroU64};

use crate::model::error::ConfigError;
use crate::model::notice::{Notice, NoticeKind};
use crate::sources::settings::Setting;
use crate::table::draft::Draft;
use crate::table::value::{Set, decimal};

impl Set {
    /// Parses the value of `setting` and stores it in `draft`, the configuration being built. Returns the effective
    /// value as a string, or `None` if the value is invalid and the default is used instead.
    ///
    /// Invalid values are mostly handled as in Java ZooKeeper. They prevent startup for the few keys that Java's
    /// `QuorumPeerConfig` parses itself. Java reads all other settings as system properties, for which an invalid value
    /// falls back to the default.
    pub(crate) fn apply(&self, draft: &mut Draft, setting: &Setting) -> Result<Option<String>, ConfigError> {
        let allowed = match self.set(draft, setting) {
            Ok(in_force) => return Ok(Some(in_force)),
            Err(allowed) => allowed,
        };
        let is_strict = setting.row.is_read_from_file_only() || matches!(self, Self::Text { .. } | Self::Switch(_));
        // An invalid metrics setting must not prevent startup, because clients do not need metrics.
        if is_strict && !setting.row.name.starts_with("metricsProvider.") {
            return Err(setting.refuse(allowed));
        }
        let mut allowed = setting.with_hint(allowed);
        if let Some(number) = self.size(&setting.value) {
            allowed.push_str(&format!("; {} is {number}", setting.value));
        }
        let kind = NoticeKind::DefaultUsed {
            key: setting.row.name,
            value: setting.value.clone(),
            allowed,
        };
        draft.notices.push(Notice::new(&setting.place, kind));
        Ok(None)
    }

    /// Parses and stores a value. Returns the value that the server uses, as a string. If the value is invalid, the
    /// error describes the allowed values.
    fn set(&self, draft: &mut Draft, setting: &Setting) -> Result<String, String> {
        let value = setting.value.as_str();
        let is_from_file = setting.row.is_read_from_file_only();
        let number = if is_from_file { decimal(value) } else { decoded(value) };
        let refused = || self.allowed();
        Ok(match *self {
            Self::Flag(set) => {
                let on = match flag(value) {
                    Some(on) => on,
                    None if is_from_file => return Err(refused()),
                    None => {
                        draft.read_as(setting, "false", "true");
                        false
                    }
                };
                set(draft, on);
                on.to_string()
            }
            Self::Switch(set) => {
                let on = flag(value).ok_or_else(refused)?;
                set(draft, on);
                on.to_string()
            }
            Self::Word { word, otherwise, set } => {
                if value != word && value != otherwise {
                    draft.read_as(setting, otherwise, word);
                }
                set(draft, value == word);
                if value == word { word } else { otherwise }.to_owned()
            }
            Self::Port(set) => {
                let port = number.and_then(|number| u16::try_from(number).ok());
                let port = port.ok_or_else(refused)?;
                set(draft, port);
                port.to_string()
            }
            Self::Count {
                range: [low, high],
                set,
                ..
            } => {
                let count = number.and_then(|number| u32::try_from(number).ok());
                let count = count.filter(|count| (low..=high).contains(count)).ok_or_else(refused)?;
                set(draft, count);
                count.to_string()
            }
            Self::Raised { low, why, set } => {
                let number = int(number).ok_or_else(refused)?;
                let count = u32::try_from(number).unwrap_or(0).max(low);
                if i64::from(count) != i64::from(number) {
                    draft.correct(setting, &count, why);
                }
                set(draft, count);
                count.to_string()
            }
            Self::OrDefault { default, set } => {
                let number = int(number).ok_or_else(refused)?;
                let count = u32::try_from(number).ok().filter(|count| *count > 0);
                if count.is_none() {
                    draft.correct(setting, &default, "it must be more than 0");
                }
                let count = count.unwrap_or(default);
                set(draft, count);
                count.to_string()
            }
            Self::Limit { high, set, .. } => {
                let count = u32::try_from(int(number).ok_or_else(refused)?).unwrap_or(0);
                if count > high {
                    return Err(refused());
                }
                set(draft, NonZeroU32::new(count));
                limit(u64::from(count))
            }
            Self::LongLimit { high, set, .. } => {
                let count = u64::try_from(number.ok_or_else(refused)?).unwrap_or(0);
                if count > high {
                    return Err(refused());
                }
                set(draft, NonZeroU64::new(count));
                limit(count)
            }
            Self::Long { set, .. } => {
                let count = number.and_then(|number| u64::try_from(number).ok());
                let count = count.ok_or_else(refused)?;
                set(draft, count);
                count.to_string()
            }
            Self::OrNone { set, .. } => {
                let number = int(number).ok_or_else(refused)?;
                if number < -1 {
                    draft.correct(setting, &-1, "it must be 0 or more, or -1 for none");
                }
                let count = u32::try_from(number).ok();
                set(draft, count);
                count.map_or_else(|| "not set".to_owned(), |count| count.to_string())
            }
            Self::Ratio(set) => {
                let ratio = value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                let ratio: f64 = ratio.ok_or_else(refused)?;
                set(draft, ratio);
                ratio.to_string()
            }
            Self::Text { set, .. } | Self::TextOrDefault { set, .. } => {
                set(draft, value).ok_or_else(refused)?;
                value.to_owned()
            }
        })
    }
}

impl Draft {
    /// Adds a notice that an invalid value has been replaced. The `used` argument is the replacement value.
    pub(crate) fn correct(&mut self, setting: &Setting, used: &dyn ToString, why: &'static str) {
        self.notices.push(Notice::new(
            &setting.place,
            NoticeKind::Corrected {
                key: setting.row.name,
                value: setting.value.clone(),
                used: used.to_string(),
                why,
            },
        ));
    }

    /// Adds a notice that an on/off setting has an unrecognized value. `used` is the value that the server assumes.
    /// `word` is what the operator must write to get the opposite behavior. For example, `forceSync=maybe` leaves
    /// syncing on, so `used` is `yes` and `word` is `no`.
    pub(crate) fn read_as(&mut self, setting: &Setting, used: &'static str, word: &'static str) {
        self.notices.push(Notice::new(
            &setting.place,
            NoticeKind::ReadAs {
                key: setting.row.name,
                value: setting.value.clone(),
                used,
                word,
            },
        ));
    }
}

/// Formats a limit for display. 0 means no limit.
fn limit(count: u64) -> String {
    match count {
        0 => "no limit".to_owned(),
        count => count.to_string(),
    }
}

/// Parses `true` or `false`, ignoring case.
///
/// Source: `QuorumPeerConfig.parseBoolean`.
fn flag(text: &str) -> Option<bool> {
    match () {
        () if text.eq_ignore_ascii_case("true") => Some(true),
        () if text.eq_ignore_ascii_case("false") => Some(false),
        () => None,
    }
}

/// Parses a number in the formats that `Integer.getInteger` and `Long.getLong` accept in system properties: decimal,
/// hexadecimal after `0x` or `#`, or octal after `0`, with an optional sign.
///
/// Source: `Long.decode`.
fn decoded(text: &str) -> Option<i64> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let hexadecimal = ["0x", "0X", "#"].iter().find_map(|prefix| digits.strip_prefix(prefix));
    let (digits, radix) = match (hexadecimal, digits.strip_prefix('0')) {
        (Some(digits), _) => (digits, 16),
        (None, Some(digits)) if !digits.is_empty() => (digits, 8),
        (None, _) => (digits, 10),
    };
    // `from_str_radix` would accept a second sign.
    if digits.starts_with(['+', '-']) {
        return None;
    }
    i64::from_str_radix(&format!("{sign}{digits}"), radix).ok()
}

/// Converts a number to a Java `int`. Returns `None` if it does not fit.
fn int(number: Option<i64>) -> Option<i32> {
    i32::try_from(number?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn property_can_be_hexadecimal_or_octal() {
        for (text, expected) in [
            ("10", Some(10)),
            ("+10", Some(10)),
            ("-1", Some(-1)),
            ("0", Some(0)),
            ("0x10", Some(16)),
            ("0X3fffFF", Some(0x3f_ffff)),
            ("#10", Some(16)),
            ("-0x10", Some(-16)),
            ("010", Some(8)),
            ("08", None),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
            ("", None),
            ("-", None),
            ("--1", None),
            ("0x-1", None),
            ("0x", None),
            ("1e3", None),
            (" 1", None),
        ] {
            assert_eq!(decoded(text), expected, "{text}");
        }
    }
}
