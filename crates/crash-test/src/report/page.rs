//! Renders the report as a self-contained HTML page. This module computes the chart coordinates, and
//! `templates/report.html` has the markup.

use askama::Template;

use super::Report;
use super::timeline::{Interval, PROCESSES, Timeline};

const WIDTH: f64 = 1_000.0;
/// The width of the labels to the left of a chart.
const LEFT: f64 = 80.0;
const ROW_HEIGHT: f64 = 34.0;
const KILLS_HEIGHT: f64 = ROW_HEIGHT * PROCESSES.len() as f64;
const LATENCY_HEIGHT: f64 = 160.0;

#[derive(Template)]
#[template(path = "report.html")]
struct Page<'r> {
    report: &'r Report,
    time_ticks: Vec<Tick>,
    rows: Vec<ProcessRow>,
    latency_ticks: Vec<Tick>,
    /// The position of each commit in the latency chart.
    commits: Vec<(f64, f64)>,
}

/// A labelled grid line.
struct Tick {
    at: f64,
    value: f64,
}

/// One process in the chart of kills.
struct ProcessRow {
    process: &'static str,
    y: f64,
    /// The left edge and the width of each interval in which the process was down.
    downtime: Vec<(f64, f64)>,
    kills: Vec<f64>,
}

pub fn page(report: &Report) -> String {
    let timeline = &report.timeline;
    // The latency axis is logarithmic and starts at 0.1 ms.
    let longest = timeline.commits.iter().map(Interval::milliseconds).fold(1.0, f64::max);
    let decades = longest.log10().ceil().max(1.0) + 1.0;
    let y = |milliseconds: f64| rounded(LATENCY_HEIGHT * (1.0 - (milliseconds.max(0.1).log10() + 1.0) / decades));
    let latencies = (0..=decades as i32).map(|decade| 10f64.powi(decade - 1));
    let page = Page {
        report,
        time_ticks: time_ticks(timeline),
        rows: rows(timeline),
        latency_ticks: latencies.map(|value| Tick { at: y(value), value }).collect(),
        commits: timeline.commits.iter().map(|commit| (x(timeline, commit.to), y(commit.milliseconds()))).collect(),
    };
    page.render().expect("the template formats only strings and numbers")
}

/// Rounds a coordinate to one decimal place, which keeps the page small.
fn rounded(coordinate: f64) -> f64 {
    (coordinate * 10.0).round() / 10.0
}

/// Returns the horizontal position of a time in microseconds.
fn x(timeline: &Timeline, at: u64) -> f64 {
    rounded(LEFT + (WIDTH - LEFT) * at as f64 / timeline.end.max(1) as f64)
}

fn time_ticks(timeline: &Timeline) -> Vec<Tick> {
    let seconds = timeline.end as f64 / 1e6;
    let steps = [0.1, 0.5, 1.0, 5.0, 10.0, 60.0, 600.0, 3_600.0];
    let step = steps.into_iter().find(|step| seconds / step <= 12.0).unwrap_or(86_400.0);
    let values = (0..=(seconds / step) as u64).map(|number| rounded(number as f64 * step));
    values.map(|value| Tick { at: x(timeline, (value * 1e6) as u64), value }).collect()
}

fn rows(timeline: &Timeline) -> Vec<ProcessRow> {
    let bar = |down: &Interval| {
        let (from, to) = (x(timeline, down.from), x(timeline, down.to));
        (from, rounded(to - from).max(1.0))
    };
    let row = |(number, process): (usize, &'static str)| ProcessRow {
        process,
        y: ROW_HEIGHT * (number as f64 + 0.5),
        downtime: timeline.downtime.get(process).into_iter().flatten().map(bar).collect(),
        kills: timeline.kills.get(process).into_iter().flatten().map(|at| x(timeline, *at)).collect(),
    };
    PROCESSES.into_iter().enumerate().map(row).collect()
}
