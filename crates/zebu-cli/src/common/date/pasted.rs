//! Reads the times that other programs print: in logs, on web pages, and in the formats of a locale.
//!
//! The text is taken apart into a time of day, a zone and the fields of a date, in any order. Whatever is left over
//! makes it invalid, and so does a weekday that is not the date's.

use jiff::ZonedDateTime;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use regex_lite::{Captures, Regex};

use super::named_zone;

/// The months in the languages of the console's most common locales. Their first three or more letters are enough.
const MONTHS: [&str; 12] = [
    "january janvier enero gennaio",
    "february février fevereiro",
    "march mars märz mrt",
    "april avril abril",
    "may maio maggio mei maj",
    "june juin giugno",
    "july juillet luglio",
    "august août agosto",
    "september settembre",
    "october oktober ottobre outubro",
    "november",
    "december décembre dezember diciembre",
];
const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];
/// The words with which `date` begins in German, Dutch, French, Spanish, Italian and Portuguese.
const FOREIGN_WEEKDAYS: [&str; 7] = [
    "mo ma lun seg",
    "di mar ter",
    "mi wo mer mié qua",
    "do jeu jue gio qui",
    "fr vr ven vie sex",
    "sa za sam sáb sab",
    "so zo dim dom",
];

/// A time of day, with AM or PM, and an offset that follows a date's time without a space.
const TIME: &str = r"(?i)(?:^|[\s,T@])(\d{1,2}):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?(?: ?([ap])\.?m\b\.?)?(Z\b|[+-]\d\d(?::?\d\d)?\b)?";
/// A date of three numbers, with the same sign twice between them.
const NUMBERS: &str = r"\b(\d{1,4})(-|/|\. ?)(\d{1,2})(-|/|\. ?)(\d{1,4})\b\.?";
/// The beginning of a line of Kubernetes's own programs: severity, month and day.
const KLOG: &str = r"^[IWEF](\d\d)(\d\d) ";
/// The end of the form that JavaScript prints, which has the sign that people expect.
const BROWSER_ZONE: &str = r"\bGMT([+-]\d{4})(?: \([^)]*\))?$";

/// Removes what surrounds a time in a log line or in JSON, and the age that `systemctl status` adds.
pub(super) fn unwrapped(text: &str) -> &str {
    let text = text
        .split_once("; ")
        .filter(|(_, age)| age.trim_end().ends_with(" ago"))
        .map_or(text, |(time, _)| time);
    let text = text.trim().trim_end_matches([',', ';']);
    let text = ["ts=", "time=", "since "]
        .iter()
        .find_map(|key| text.strip_prefix(key))
        .unwrap_or(text);
    let inner = |(open, close)| text.strip_prefix(open)?.strip_suffix(close);
    [('[', ']'), ('"', '"'), ('\'', '\'')]
        .into_iter()
        .find_map(inner)
        .unwrap_or(text)
}

/// Reads a time whose words are separated by single spaces. Returns `None` if the text is no time.
///
/// # Errors
/// Names both meanings if the text has two, or says why its zone or weekday is wrong.
pub(super) fn read(text: &str, now: &ZonedDateTime) -> Result<Option<(DateTime, TimeZone)>, String> {
    // `10 ago` lacks a unit, and is not the tenth of August in Spanish.
    let Some(fields) = Fields::of(text).filter(|_| !text.to_lowercase().ends_with(" ago")) else {
        return Ok(None);
    };
    let time = fields.time.unwrap_or_default();
    // A zone decides which day it is now, but an abbreviation can only be judged once the day is known.
    let zone_now = fields
        .zones
        .first()
        .and_then(|name| named_zone(name, now.datetime(), now));
    let today = zone_now.map_or_else(|| now.date(), |zone| now.with_time_zone(zone).date());
    let mut dates = fields.dates(today);
    let Some(first) = dates.first().copied() else {
        return Ok(None);
    };
    dates.retain(|date| {
        fields
            .weekday
            .is_none_or(|weekday| weekday == date.weekday().to_monday_one_offset())
    });
    dates.dedup();
    let zone = fields.zone(first.to_datetime(time), now)?;
    match dates[..] {
        [] => Err(format!(
            "{first} is a {}, so the weekday does not fit",
            first.strftime("%A")
        )),
        [date] => Ok(Some((date.to_datetime(time), zone))),
        [one, other, ..] => {
            let zone = fields.zones.first().map(|name| format!(" {name}")).unwrap_or_default();
            Err(format!(
                "it can mean '{one} {time}{zone}' or '{other} {time}{zone}'; give one of these"
            ))
        }
    }
}

/// The parts of a pasted time.
#[derive(Default)]
struct Fields {
    time: Option<Time>,
    /// Go prints an offset and then its name.
    zones: Vec<String>,
    /// 1 is Monday.
    weekday: Option<i8>,
    /// The meanings of a date of three numbers, as year, month and day.
    numeric: Vec<[i16; 3]>,
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
}

impl Fields {
    fn of(text: &str) -> Option<Self> {
        let (mut fields, mut rest) = (Self::default(), text.replace(['年', '月'], "-").replace('日', ""));
        let mut take = |pattern, read: &mut dyn FnMut(&Captures<'_>) -> Option<()>| {
            let Some(found) = Regex::new(pattern).ok()?.captures(&rest) else {
                return Some(());
            };
            read(&found)?;
            let range = found.get(0)?.range();
            rest.replace_range(range, " ");
            Some(())
        };
        take(KLOG, &mut |found| {
            (fields.month, fields.day) = (found[1].parse().ok(), found[2].parse().ok());
            Some(())
        })?;
        take(BROWSER_ZONE, &mut |found| {
            fields.zones.push(found[1].to_owned());
            Some(())
        })?;
        let (mut has_meridiem, mut has_offset) = (false, false);
        take(TIME, &mut |found| {
            (has_meridiem, has_offset) = (found.get(5).is_some(), found.get(6).is_some());
            fields
                .zones
                .extend(found.get(6).map(|offset| offset.as_str().to_owned()));
            fields.time = Some(time_of_day(found)?);
            Some(())
        })?;
        // `zebu inspect` and Java's tools print `1/31/26, 2:05:07 PM UTC`, whatever the locale.
        let is_of_inspect = has_meridiem
            && Regex::new(r"^\d\d?/\d\d?/\d\d,? \d\d?:\d\d:\d\d [AP]M \S+$")
                .ok()?
                .is_match(text);
        take(NUMBERS, &mut |found| {
            fields.numeric = numeric_dates(found, is_of_inspect)?;
            Some(())
        })?;
        let words: Vec<&str> = rest
            .split([' ', ',', '(', ')'])
            .filter(|word| !matches!(*word, "" | "@" | "at" | "de"))
            .collect();
        fields.weekday = foreign_weekday(&words);
        let others = &words[usize::from(fields.weekday.is_some())..];
        others.iter().try_for_each(|word| fields.add(word))?;
        let has_date = !fields.numeric.is_empty() || fields.month.is_some();
        // Without a date, `14:05+03:00` may as well be a sum.
        (has_date || (fields.time.is_some() && !has_offset)).then_some(fields)
    }

    /// Adds a word, unless its field is taken or it has no meaning.
    fn add(&mut self, word: &str) -> Option<()> {
        let name = plain(word);
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let ordinal = ["st", "nd", "rd", "th"].iter().find_map(|end| name.strip_suffix(end));
        let day = ordinal.unwrap_or(&name);
        let was_taken = if let Some(month) = number_by_beginning(&MONTHS, word) {
            self.month.replace(month).is_some()
        } else if let Some(weekday) = number_by_beginning(&WEEKDAYS, word) {
            self.weekday.replace(weekday).is_some()
        } else if is_digits(&name) && name.len() == 4 {
            self.year.replace(name.parse().ok()?).is_some()
        } else if is_digits(day) && day.len() <= 2 {
            self.day.replace(day.parse().ok()?).is_some()
        } else {
            let is_abbreviation = word.len() <= 5 && word.bytes().all(|byte| byte.is_ascii_uppercase());
            let is_zone = is_abbreviation || name == "utc" || word.starts_with(['+', '-']) || word.contains('/');
            self.zones.push(word.to_owned());
            !is_zone || self.zones.len() > 2
        };
        (!was_taken).then_some(())
    }

    /// Returns the days that the fields can mean. Without a year, it is the last such day up to tomorrow, on which
    /// other time zones may already be.
    fn dates(&self, today: Date) -> Vec<Date> {
        let date = |[year, month, day]: [i16; 3]| Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok();
        match (self.numeric.is_empty(), self.year, self.month, self.day) {
            (false, None, None, None) => self.numeric.iter().copied().filter_map(date).collect(),
            (true, None, None, None) => vec![today],
            (true, Some(year), Some(month), Some(day)) => Date::new(year, month, day).into_iter().collect(),
            (true, None, Some(month), Some(day)) => {
                let latest = today.tomorrow().unwrap_or(today);
                let days = [0, 1].map(|back| Date::new(latest.year() - back, month, day));
                days.into_iter()
                    .flatten()
                    .find(|date| *date <= latest)
                    .into_iter()
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    fn zone(&self, civil: DateTime, now: &ZonedDateTime) -> Result<TimeZone, String> {
        let name = match &self.zones[..] {
            [] => return Ok(now.time_zone().clone()),
            [name] => name,
            [offset, _] if offset.starts_with(['+', '-']) => offset,
            zones => return Err(format!("it names two time zones, {}", zones.join(" and "))),
        };
        named_zone(name, civil, now).ok_or_else(|| unknown_zone(name))
    }
}

fn plain(word: &str) -> String {
    word.trim_end_matches('.').to_lowercase()
}

/// Returns the number, from 1, of the first entry of `table` with a name that `fits`.
fn number_in(table: &[&str], fits: impl Fn(&str) -> bool) -> Option<i8> {
    let index = table.iter().position(|names| names.split(' ').any(&fits))?;
    i8::try_from(index + 1).ok()
}

fn number_by_beginning(table: &[&str], word: &str) -> Option<i8> {
    let word = plain(word);
    number_in(table, |name| word.chars().count() >= 3 && name.starts_with(&word))
}

/// Returns the weekday that the first word names, if a month follows. Otherwise `mar` is March.
fn foreign_weekday(words: &[&str]) -> Option<i8> {
    let (first, others) = words.split_first()?;
    others.iter().find_map(|word| number_by_beginning(&MONTHS, word))?;
    number_in(&FOREIGN_WEEKDAYS, |name| name == plain(first))
}

/// Explains an abbreviation that is not the local zone's.
fn unknown_zone(name: &str) -> String {
    let meanings = match name {
        "CST" => "-06:00 (America) or +08:00 (China)",
        "CDT" => "-05:00 (America) or -04:00 (Cuba)",
        "IST" => "+05:30 (India), +02:00 (Israel) or +01:00 (Ireland)",
        "PST" => "-08:00 (America) or +08:00 (Philippines)",
        _ => return format!("the time zone {name} is unknown here; give an offset such as +01:00"),
    };
    format!("{name} can mean {meanings}; give that offset instead")
}

fn time_of_day(found: &Captures<'_>) -> Option<Time> {
    let text = |index| found.get(index).map_or("0", |part| part.as_str());
    let hour: i8 = text(1).parse().ok()?;
    let hour = match text(5) {
        "0" => hour,
        _ if !(1..=12).contains(&hour) => return None,
        "a" | "A" => hour % 12,
        _ => hour % 12 + 12,
    };
    let nanoseconds = format!("{:0<9}", text(4)).parse().ok()?;
    Time::new(hour, text(2).parse().ok()?, text(3).parse().ok()?, nanoseconds).ok()
}

/// Returns the orders in which people write these three numbers.
fn numeric_dates(found: &Captures<'_>, is_of_inspect: bool) -> Option<Vec<[i16; 3]>> {
    let [a, b, c]: [i16; 3] = [found[1].parse().ok()?, found[3].parse().ok()?, found[5].parse().ok()?];
    let has_dots = found[2].starts_with('.');
    if found[2] != found[4] {
        return None;
    }
    Some(match (found[1].len(), found[5].len()) {
        (4, 1 | 2) => vec![[a, b, c]],
        // With dots, the month is never first.
        (1 | 2, 4) if has_dots => vec![[c, b, a]],
        (1 | 2, 4) => vec![[c, a, b], [c, b, a]],
        (1 | 2, 2) if is_of_inspect => vec![[2000 + c, a, b]],
        (1, 2) => vec![[2000 + c, a, b], [2000 + c, b, a]],
        (2, 2) => vec![[2000 + c, a, b], [2000 + c, b, a], [2000 + a, b, c]],
        _ => return None,
    })
}
