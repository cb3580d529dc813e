//! Shows the reports of `zebu top` as tables, once or live.

use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use crossterm::event::{self, Event, KeyCode, KeyModifiers};
use crossterm::style::{Print, Stylize as _};
use crossterm::terminal::{
    self, Clear, ClearType, DisableLineWrap, EnableLineWrap, EnterAlternateScreen, LeaveAlternateScreen,
};
use crossterm::{cursor, execute, queue};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use signal_hook::consts::{SIGINT, SIGTERM};
use zebu_client::control::Rates;

use super::load::{Meter, Report};
use super::{cell, one_line};
use crate::common::date::date;
use crate::common::text::{table, table_with_users};

/// The first columns of every table.
const RATES: &str = "  TOTAL/s  READS/s WRITES/s";
/// How soon a new report or a signal is noticed.
const POLL: Duration = Duration::from_millis(100);

/// The rate by which rows are sorted.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(super) enum Order {
    Requests,
    Reads,
    Writes,
    /// Sort clients by their number of watches. Paths are still sorted by their number of requests.
    Watches,
}

impl Order {
    /// Returns the report with only the `limit` busiest paths and clients.
    pub(super) fn busiest(self, report: &Report, limit: usize) -> Report {
        let rate = |rates: &Rates| match self {
            Self::Requests | Self::Watches => rates.requests.unwrap_or(0.0),
            Self::Reads => rates.reads.unwrap_or(0.0),
            Self::Writes => rates.writes.unwrap_or(0.0),
        };
        let mut report = report.clone();
        report
            .paths
            .sort_by(|one, other| rate(&other.rates).total_cmp(&rate(&one.rates)));
        report
            .clients
            .sort_by(|one, other| rate(&other.load.rates).total_cmp(&rate(&one.load.rates)));
        if matches!(self, Self::Watches) {
            report
                .clients
                .sort_by_key(|row| std::cmp::Reverse(row.load.watches.watches));
        }
        report.paths.truncate(limit);
        report.clients.truncate(limit);
        report
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Requests => "all requests",
            Self::Reads => "reads",
            Self::Writes => "writes",
            Self::Watches => "watches",
        }
    }
}

/// Formats a report. Paths and notes are fitted into `width` characters.
pub(super) fn text(report: &Report, width: usize) -> String {
    let mut servers = vec![[RATES, "SERVER", "ID", "ROLE"].map(str::to_owned)];
    servers.extend(
        report
            .servers
            .iter()
            .map(|row| [rates(row.rates), one_line(&row.address), cell(row.id), cell(row.role)]),
    );
    let mut paths = vec![[RATES, "PATH"].map(str::to_owned)];
    let room = width.saturating_sub(RATES.len() + 2);
    paths.extend(
        report
            .paths
            .iter()
            .map(|row| [rates(row.rates), shortened(&one_line(&row.path), room)]),
    );
    let mut clients = vec![[RATES, "CLIENT", "SESSION", "SERVER", "WATCHES", "USER"].map(str::to_owned)];
    clients.extend(report.clients.iter().map(|row| {
        let id = report
            .servers
            .iter()
            .find(|server| server.address == row.server)
            .and_then(|server| server.id);
        let server = id.map_or_else(|| one_line(&row.server), |id| id.to_string());
        [
            rates(row.load.rates),
            one_line(&row.load.address),
            cell(row.load.session.as_ref()),
            server,
            cell(row.load.watches.watches),
            cell(row.load.user.as_ref()),
        ]
    }));
    let mut text = table(&servers);
    for note in &report.notes {
        text += &wrapped(&format!("note: {}", one_line(note)), width);
    }
    format!("{text}\n{}\n{}", table(&paths), table_with_users(&mut clients))
}

fn rates(rates: Rates) -> String {
    let shown = [rates.requests, rates.reads, rates.writes].map(|rate| match rate {
        None => format!("{:>9}", "-"),
        Some(rate) if rate > 0.0 && rate < 10.0 => format!("{rate:9.1}"),
        Some(rate) => format!("{rate:9.0}"),
    });
    shown.concat()
}

/// Breaks a text into lines between its words.
fn wrapped(text: &str, width: usize) -> String {
    let (mut lines, mut column) = (String::new(), 0);
    for word in text.split_inclusive(' ') {
        let length = word.chars().count();
        if column > 0 && column + length > width {
            lines.push('\n');
            column = 0;
        }
        lines += word;
        column += length;
    }
    lines + "\n"
}

/// Leaves out the middle of a long path, because sequential names differ at the end.
fn shortened(path: &str, room: usize) -> String {
    let length = path.chars().count();
    if length <= room {
        return path.to_owned();
    }
    let (head, tail) = (room / 2, room.saturating_sub(1) / 2);
    path.chars()
        .take(head)
        .chain(['…'])
        .chain(path.chars().skip(length - tail))
        .collect()
}

/// Fills the terminal with ever new reports until the user ends the command.
pub(super) fn show(
    mut meter: Meter,
    mut report: Report,
    interval: Duration,
    mut order: Order,
    limit: usize,
) -> io::Result<()> {
    let is_ended = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, is_ended.clone())?;
    }
    // Keys must work while a server is silent. The thread ends with the process.
    let (sender, reports) = mpsc::sync_channel(1);
    thread::spawn(move || {
        thread::sleep(interval);
        while sender.send(meter.measure()).is_ok() {
            thread::sleep(interval);
        }
    });
    let _screen = Screen::enter()?;
    draw(&report, order, limit)?;
    while !is_ended.load(Ordering::Relaxed) {
        if let Ok(next) = reports.try_recv() {
            report = next;
        } else if !event::poll(POLL)? {
            continue;
        } else if let Event::Key(key) = event::read()? {
            match key.code {
                KeyCode::Char('q') | KeyCode::Esc => break,
                KeyCode::Char('c' | 'd') if key.modifiers.contains(KeyModifiers::CONTROL) => break,
                KeyCode::Char('a') => order = Order::Requests,
                KeyCode::Char('r') => order = Order::Reads,
                KeyCode::Char('w') => order = Order::Writes,
                KeyCode::Char('t') => order = Order::Watches,
                _ => {}
            }
        }
        draw(&report, order, limit)?;
    }
    Ok(())
}

fn draw(report: &Report, order: Order, limit: usize) -> io::Result<()> {
    // A terminal that a program has opened may have no size.
    let (width, height) = terminal::size()
        .ok()
        .filter(|size| size.0 > 0 && size.1 > 0)
        .unwrap_or((80, 24));
    let (time, width) = (
        date(Timestamp::now().as_millisecond(), &TimeZone::system(), "%T"),
        usize::from(width),
    );
    let title = format!(
        "zebu top  {time}  by {:14}a all  r reads  w writes  t watches  q quit",
        order.name()
    );
    let mut shown = order.busiest(report, limit);
    let page = |shown: &Report| format!("{title}\n\n{}", text(shown, width));
    for _ in usize::from(height)..page(&shown).lines().count() {
        match shown.paths.len() > shown.clients.len() {
            true => drop(shown.paths.pop()),
            false => drop(shown.clients.pop()),
        }
    }
    let mut out = Vec::new();
    for (row, line) in (0..height).zip(page(&shown).lines().chain(std::iter::repeat(""))) {
        queue!(out, cursor::MoveTo(0, row), Clear(ClearType::CurrentLine))?;
        match line.starts_with(RATES) {
            true => queue!(out, Print(format!("{line:width$.width$}").reverse()))?,
            false => queue!(out, Print(format!("{line:.width$}")))?,
        }
    }
    io::stdout().write_all(&out)?;
    io::stdout().flush()
}

/// Restores the terminal when it is dropped.
struct Screen;

impl Screen {
    fn enter() -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        let screen = Self;
        execute!(io::stdout(), EnterAlternateScreen, DisableLineWrap, cursor::Hide)?;
        Ok(screen)
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // These fail only if the terminal is gone.
        let _ = execute!(io::stdout(), cursor::Show, EnableLineWrap, LeaveAlternateScreen);
        let _ = terminal::disable_raw_mode();
    }
}

#[cfg(test)]
mod tests {
    use zebu_client::control::PathLoad;

    use super::*;

    #[test]
    fn paths_stay_text_and_keep_their_end() {
        let path = format!("/\x1b[2J\n\r{}-0000000042", "é".repeat(100));
        let report = Report {
            paths: vec![PathLoad {
                path,
                rates: Rates::default(),
            }],
            ..Report::default()
        };
        let shown = text(&report, 80);
        let row = shown.lines().nth(3).unwrap();
        assert!(
            row.ends_with("é-0000000042") && !row.contains(char::is_control),
            "{row}"
        );
        assert_eq!(row.chars().count(), 80);
        assert!(text(&report, 0).contains('…'));
    }
}
