//! Renders line charts with axes, as SVG and HTML without scripts or inline styles.

use std::fmt;
use std::fmt::Write;

use super::format::{grouped, rate};

const WIDTH: f32 = 300.0;
const HEIGHT: f32 = 80.0;

/// More points than this cannot be told apart on a screen.
const POINTS_MAX: usize = 240;

/// What the values of a chart are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Count,
    PerSecond,
}

#[derive(Debug)]
pub struct Chart {
    pub title: &'static str,
    pub now: String,
    /// The labels of the vertical axis above zero, from the top.
    pub levels: [String; 2],
    /// The period that the chart covers, such as `10 min`, and half of it.
    pub span: String,
    pub half_span: String,
    drawing: Drawing,
}

#[derive(Debug)]
struct Drawing {
    points: Vec<(f32, f32)>,
    label: String,
}

impl Chart {
    /// The last of `values` is the current one. `length` values fill the width, which stands for `minutes`; older ones
    /// may be missing.
    pub fn new(title: &'static str, unit: Unit, values: &[f32], length: usize, minutes: usize) -> Chart {
        let text = |value: f32| if unit == Unit::Count { grouped(value.round() as u64) } else { rate(value) };
        let most = values.iter().copied().fold(0.0, f32::max);
        let (now, span, top) = (text(values.last().copied().unwrap_or_default()), period(minutes), top_of_axis(most));
        let label = format!("{title} in the last {span}: now {now}, highest {}", text(most));
        let drawing = Drawing { points: points(values, length, top as f32), label };
        Chart { title, now, levels: [top, top / 2].map(short), span, half_span: period(minutes / 2), drawing }
    }

    pub fn svg(&self) -> &impl askama::filters::HtmlSafe {
        &self.drawing
    }
}

fn period(minutes: usize) -> String {
    if minutes.is_multiple_of(60) { format!("{} h", minutes / 60) } else { format!("{minutes} min") }
}

/// Returns the lowest round number that is not below `most`, and whose half is round and whole too.
fn top_of_axis(most: f32) -> u64 {
    let mut round = (0..18).flat_map(|power| [2, 4, 6, 10].map(|digit| digit * 10_u64.pow(power)));
    round.find(|top| *top as f32 >= most).unwrap_or(u64::MAX)
}

/// Abbreviates a round number, as in `20k`.
fn short(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        1_000..1_000_000 => format!("{}k", number / 1_000),
        _ => format!("{}M", number / 1_000_000),
    }
}

/// Values that share a point are drawn as their maximum, so that no peak is lost.
fn points(values: &[f32], length: usize, top: f32) -> Vec<(f32, f32)> {
    let (together, first) = (length.div_ceil(POINTS_MAX).max(1), length.saturating_sub(values.len()));
    let point = |(at, values): (usize, &[f32])| {
        let x = (first + at * together) as f32 / length.saturating_sub(together).max(1) as f32 * WIDTH;
        (x.min(WIDTH), HEIGHT - values.iter().copied().fold(0.0, f32::max) / top * HEIGHT)
    };
    values.chunks(together).enumerate().map(point).collect()
}

impl fmt::Display for Drawing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Drawing { points, label } = self;
        let mut line = String::new();
        for (x, y) in points {
            write!(line, "{x:.1},{y:.1} ")?;
        }
        let [left, right] = [points.first(), points.last()].map(|point| point.map_or(WIDTH, |(x, _)| *x));
        write!(
            f,
            "<svg class=\"curve\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" preserveAspectRatio=\"none\" role=\"img\" \
             aria-label=\"{label}\"><path d=\"M0 0H{WIDTH}M0 {middle}H{WIDTH}M{center} 0V{HEIGHT}\"/>\
             <path class=\"axis\" d=\"M0 0V{HEIGHT}H{WIDTH}\"/>\
             <polygon points=\"{left:.1},{HEIGHT} {line}{right:.1},{HEIGHT}\"/><polyline points=\"{line}\"/></svg>",
            middle = HEIGHT / 2.0,
            center = WIDTH / 2.0,
        )
    }
}

/// The markup contains only fixed text and numbers.
impl askama::filters::HtmlSafe for Drawing {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_history_is_right_aligned() {
        let chart = Chart::new("Sent per second", Unit::PerSecond, &[0.0, 4.0, 2.0], 5, 60);
        assert_eq!(chart.drawing.points, [(150.0, 80.0), (225.0, 0.0), (300.0, 40.0)]);
        assert!(chart.svg().to_string().contains("Sent per second in the last 1 h: now 2.0, highest 4.0"));
        assert_eq!(chart.half_span, "30 min");
    }

    #[test]
    fn counts_and_axes_are_whole_numbers() {
        let chart = |value| Chart::new("Messages", Unit::Count, &[value], 5, 2);
        assert_eq!([0.0, 3.0, 2.6].map(|value| chart(value).now), ["0", "3", "3"]);
        let levels = [0.0, 5.0, 601.0, 1_314.0, 7e6].map(|value| chart(value).levels.join(" "));
        assert_eq!(levels, ["2 1", "6 3", "1k 500", "2k 1k", "10M 5M"]);
    }
}
