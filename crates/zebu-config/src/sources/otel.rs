//! OpenTelemetry's standard environment variables.
//!
//! An empty variable counts as unset, and an invalid one is reported and ignored.
//!
//! Source: the OpenTelemetry specification, "Environment Variable Specification" and "Protocol Exporter".

use percent_encoding::percent_decode_str;
use zebu_proto::Secret;

use crate::model::notice::{Notice, NoticeKind, Place};
use crate::model::observing::{Spans, collector_url};

/// The variable with the whole URL, which takes precedence over the one with the collector's base URL.
pub(crate) const TRACES_ENDPOINT: &str = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT";

/// The settings while variables are read.
#[derive(Default)]
struct Draft {
    spans: Spans,
    samples_by_ratio: bool,
}

/// One setting. A later name takes precedence over an earlier one.
struct Variable {
    names: &'static [&'static str],
    allowed: &'static str,
    set: fn(&mut Draft, &str) -> Option<()>,
}

/// In the order in which they are applied.
const VARIABLES: &[Variable] = &[
    Variable {
        names: &["OTEL_SDK_DISABLED"],
        allowed: "true or false",
        set: |d, value| {
            value
                .to_ascii_lowercase()
                .parse()
                .ok()
                .map(|is_off| d.spans.is_disabled = is_off)
        },
    },
    Variable {
        names: &["OTEL_TRACES_EXPORTER"],
        allowed: "otlp or none",
        set: |d, value| {
            if value.split(',').any(|name| name.trim().eq_ignore_ascii_case("otlp")) {
                d.spans.endpoint = Some("http://localhost:4318/v1/traces".to_owned());
                return Some(());
            }
            value.eq_ignore_ascii_case("none").then(|| d.spans.is_disabled = true)
        },
    },
    Variable {
        names: &[TRACES_ENDPOINT],
        allowed: "http://HOST:PORT/PATH of an OpenTelemetry collector",
        set: |d, value| collector_url(value).map(|url| d.spans.endpoint = Some(url)),
    },
    Variable {
        names: &["OTEL_EXPORTER_OTLP_PROTOCOL", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"],
        allowed: "http/json, which collectors accept on their port for HTTP, usually 4318",
        set: |_, value| value.eq_ignore_ascii_case("http/json").then_some(()),
    },
    Variable {
        names: &["OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"],
        allowed: "NAME=VALUE,NAME=VALUE that are valid in HTTP",
        set: |d, value| headers(value).map(|headers| d.spans.headers = headers),
    },
    Variable {
        names: &[
            "OTEL_EXPORTER_OTLP_COMPRESSION",
            "OTEL_EXPORTER_OTLP_TRACES_COMPRESSION",
        ],
        allowed: "gzip or none",
        set: |d, value| {
            let is_gzip = value.eq_ignore_ascii_case("gzip");
            (is_gzip || value.eq_ignore_ascii_case("none")).then(|| d.spans.uses_gzip = is_gzip)
        },
    },
    Variable {
        names: &[
            "OTEL_BSP_EXPORT_TIMEOUT",
            "OTEL_EXPORTER_OTLP_TIMEOUT",
            "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT",
        ],
        allowed: "milliseconds, or 0 for no limit",
        set: |d, value| {
            value
                .parse()
                .ok()
                .map(|ms| d.spans.timeout_ms = if ms == 0 { u32::MAX } else { ms })
        },
    },
    Variable {
        names: &["OTEL_BSP_SCHEDULE_DELAY"],
        allowed: "milliseconds",
        set: |d, value| value.parse().ok().map(|ms| d.spans.delay_ms = ms),
    },
    Variable {
        names: &["OTEL_BSP_MAX_QUEUE_SIZE"],
        allowed: "1 to 65536",
        set: |d, value| size(value).map(|size| d.spans.queue_max = size),
    },
    Variable {
        names: &["OTEL_BSP_MAX_EXPORT_BATCH_SIZE"],
        allowed: "1 to 65536",
        set: |d, value| size(value).map(|size| d.spans.batch_max = size),
    },
    Variable {
        names: &["OTEL_RESOURCE_ATTRIBUTES"],
        allowed: "KEY=VALUE,KEY=VALUE",
        set: |d, value| pairs(value).map(|pairs| d.spans.resource.extend(pairs)),
    },
    Variable {
        names: &["OTEL_SERVICE_NAME"],
        allowed: "any text",
        set: |d, value| {
            d.spans.resource.insert("service.name".to_owned(), value.to_owned());
            Some(())
        },
    },
    Variable {
        names: &["OTEL_TRACES_SAMPLER"],
        allowed: "always_on, always_off or traceidratio, also after parentbased_",
        set: |d, value| {
            // ZooKeeper's protocol carries no trace context, so no span has a parent in another program.
            match value.to_ascii_lowercase().trim_start_matches("parentbased_") {
                "always_on" => {}
                "always_off" => d.spans.is_disabled = true,
                "traceidratio" => d.samples_by_ratio = true,
                _ => return None,
            }
            d.spans.sample_rate = 1;
            Some(())
        },
    },
    Variable {
        names: &["OTEL_TRACES_SAMPLER_ARG"],
        allowed: "a ratio from 0 to 1",
        set: set_ratio,
    },
];

/// Returns the names of all variables that [`read`] looks up.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    VARIABLES.iter().flat_map(|variable| variable.names).copied()
}

/// Returns the settings of the environment. `given` looks up a variable.
pub(crate) fn read(given: impl Fn(&'static str) -> Option<(Place, String)>, notices: &mut Vec<Notice>) -> Spans {
    let mut draft = Draft::default();
    for Variable { names, allowed, set } in VARIABLES {
        for key in *names {
            let Some((place, value)) = given(key) else { continue };
            if !value.trim().is_empty() && set(&mut draft, value.trim()).is_none() {
                let value = if key.ends_with("HEADERS") {
                    "***".to_owned()
                } else {
                    value
                };
                let allowed = (*allowed).to_owned();
                notices.push(Notice::new(&place, NoticeKind::DefaultUsed { key, value, allowed }));
            }
        }
    }
    draft.spans
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "at least 1, and the cast saturates"
)]
fn set_ratio(draft: &mut Draft, value: &str) -> Option<()> {
    if draft.samples_by_ratio {
        let ratio: f64 = value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio))?;
        draft.spans.is_disabled |= ratio == 0.0;
        draft.spans.sample_rate = ratio.recip().round() as u32;
    }
    Some(())
}

fn size(value: &str) -> Option<usize> {
    value.parse().ok().filter(|size| (1..=65_536).contains(size))
}

/// Parses `key=value,key=value` with percent escapes.
fn pairs(list: &str) -> Option<Vec<(String, String)>> {
    let decoded = |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
    let pair = |item: &str| {
        let (key, value) = item.split_once('=')?;
        decoded(key).filter(|key| !key.is_empty()).zip(decoded(value))
    };
    list.split(',')
        .filter(|item| !item.trim().is_empty())
        .map(pair)
        .collect()
}

fn headers(list: &str) -> Option<Vec<(String, Secret)>> {
    let checked = |(name, value): (String, String)| {
        let is_valid = name.parse::<http::HeaderName>().is_ok() && value.parse::<http::HeaderValue>().is_ok();
        is_valid.then(|| (name, value.into()))
    };
    pairs(list)?.into_iter().map(checked).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the settings and the notices. Names are given without `OTEL_`.
    fn with(variables: &[(&str, &str)]) -> (Spans, String) {
        let given = |name: &'static str| {
            let (_, value) = variables.iter().find(|(short, _)| name == format!("OTEL_{short}"))?;
            Some((Place::Variable(name), (*value).to_owned()))
        };
        let mut notices = Vec::new();
        let spans = read(given, &mut notices);
        (spans, notices.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn specific_variables_take_precedence() {
        let (spans, notices) = with(&[
            ("EXPORTER_OTLP_TRACES_ENDPOINT", "http://c:1/own/"),
            ("EXPORTER_OTLP_HEADERS", "a=1"),
            ("EXPORTER_OTLP_TRACES_HEADERS", " key = Basic%20eA== ,"),
            ("RESOURCE_ATTRIBUTES", "service.name=a,zone=x%2Cy"),
            ("SERVICE_NAME", "b"),
            ("TRACES_SAMPLER", "parentbased_traceidratio"),
            ("TRACES_SAMPLER_ARG", "0.05"),
            ("SDK_DISABLED", ""),
        ]);
        assert_eq!(notices, "");
        assert_eq!(spans.endpoint.as_deref(), Some("http://c:1/own/"));
        assert_eq!(spans.headers, [("key".to_owned(), "Basic eA==".into())]);
        assert_eq!([&spans.resource["service.name"], &spans.resource["zone"]], ["b", "x,y"]);
        assert_eq!((spans.sample_rate, spans.is_disabled), (20, false));
    }

    #[test]
    fn export_can_be_turned_off() {
        for off in [
            ("SDK_DISABLED", "TRUE"),
            ("TRACES_EXPORTER", "none"),
            ("TRACES_SAMPLER", "always_off"),
        ] {
            assert!(with(&[off]).0.is_disabled, "{off:?}");
        }
    }

    #[test]
    fn invalid_values_are_reported_without_secrets() {
        for invalid in [
            ("EXPORTER_OTLP_HEADERS", "key=hunter2%0D%0Aother: 1"),
            ("EXPORTER_OTLP_TRACES_ENDPOINT", "ftp://ann:hunter2@c"),
            ("EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("RESOURCE_ATTRIBUTES", "a=1,b"),
            ("BSP_MAX_QUEUE_SIZE", "99999999999"),
        ] {
            let (spans, notices) = with(&[invalid]);
            assert_eq!(spans, Spans::default());
            assert!(notices.contains(invalid.0) && !notices.contains("hunter2"), "{notices}");
        }
    }
}
