//! Draws the throughput of each load as a multiple of the baseline's.

use super::loads::PLAIN;
use super::report::{Record, short};
use super::speed::{CEILING, THROUGHPUT};

/// The settings that get a bar for each load, with their colours.
const SERIES: [(&str, &str); 2] = [("one server", "#b4541e"), ("three servers", "#2b6a8f")];

const WIDTH: usize = 760;
const LABELS_WIDTH: usize = 210;
const BARS_WIDTH: f64 = 490.0;
const HEAD_HEIGHT: usize = 64;
const ROW_HEIGHT: usize = 36;
const BAR_HEIGHT: usize = 13;

/// Returns the chart as SVG, or `None` if the run measured none of its loads.
pub(super) fn svg(record: &Record) -> Option<String> {
    let ratio = |setting, load: &str, metric| record.results.ratio(&format!("{setting}, {load}"), metric);
    let rows: Vec<(String, [Option<f64>; 2])> = PLAIN
        .iter()
        .map(ToString::to_string)
        .map(|load| {
            (
                load.clone(),
                SERIES.map(|(setting, _)| ratio(setting, &load, THROUGHPUT)),
            )
        })
        .filter(|(_, ratios)| ratios.iter().any(Option::is_some))
        .collect();
    let highest = rows.iter().flat_map(|(_, ratios)| ratios.iter().flatten().copied());
    let highest = highest.reduce(f64::max)?.max(1.0);
    let length = |ratio: f64| ratio / highest * BARS_WIDTH;
    let place = |ratio: f64| LABELS_WIDTH as f64 + length(ratio);
    let height = HEAD_HEIGHT + rows.len() * ROW_HEIGHT + 8;
    let title = format!(
        "Throughput of {} as a multiple of {}",
        record.contender, record.baseline
    );
    let mut parts = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13">"#
        ),
        format!(r#"<title>{title}</title><rect width="{WIDTH}" height="{height}" fill="white"/>"#),
        format!(r#"<text x="12" y="22" font-size="15" font-weight="bold">{title}</text>"#),
        r#"<text x="12" y="46" fill="dimgray">connections x requests in flight</text>"#.to_owned(),
    ];
    for (index, (setting, colour)) in SERIES.into_iter().enumerate() {
        let x = LABELS_WIDTH + 30 + index * 120;
        parts.push(format!(
            r#"<rect x="{x}" y="35" width="13" height="13" fill="{colour}"/>"#
        ));
        parts.push(format!(r#"<text x="{}" y="46">{setting}</text>"#, x + 18));
    }
    for (row, (load, ratios)) in rows.iter().enumerate() {
        let top = HEAD_HEIGHT + row * ROW_HEIGHT;
        let (x, y) = (LABELS_WIDTH - 8, top + BAR_HEIGHT + 5);
        parts.push(format!(r#"<text x="{x}" y="{y}" text-anchor="end">{load}</text>"#));
        for (index, ((setting, colour), value)) in SERIES.into_iter().zip(ratios).enumerate() {
            let Some(value) = *value else { continue };
            let (y, width) = (top + index * (BAR_HEIGHT + 1), length(value));
            parts.push(format!(
                r#"<rect x="{LABELS_WIDTH}" y="{y}" width="{width:.1}" height="{BAR_HEIGHT}" fill="{colour}"/>"#
            ));
            // The ceiling is named only where it is near enough to explain the bar.
            let ceiling =
                ratio(setting, load, CEILING).filter(|ceiling| *ceiling < 3.0 * value && value < highest / 2.0);
            let ceiling = ceiling.map_or_else(String::new, |ceiling| format!(" (ceiling {})", short(ceiling)));
            let (x, y, value) = (place(value) + 5.0, y + BAR_HEIGHT - 2, short(value));
            parts.push(format!(
                r#"<text x="{x:.1}" y="{y}" font-size="12">{value}{ceiling}</text>"#
            ));
        }
    }
    let (x, top, bottom) = (place(1.0), HEAD_HEIGHT - 6, height - 8);
    parts.push(format!(
        r#"<path d="M{x:.1} {top}V{bottom}" stroke="black" stroke-dasharray="3"/>"#
    ));
    Some(parts.join("\n") + "\n</svg>\n")
}
