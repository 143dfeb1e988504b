//! Renders line charts as SVG, without scripts or inline styles.

use std::fmt;
use std::fmt::Write;

use super::format::rate;

const WIDTH: f32 = 300.0;
const HEIGHT: f32 = 56.0;

/// More points than this cannot be told apart on a screen.
const POINTS_MAX: usize = 240;

#[derive(Debug)]
pub struct Chart {
    pub title: &'static str,
    pub now: String,
    pub most: String,
    /// The period that the chart covers, such as `hour`.
    pub span: String,
    drawing: Drawing,
}

#[derive(Debug)]
struct Drawing {
    line: String,
    label: String,
}

impl Chart {
    /// The last of `values` is the current one. `length` is the number of values that fill the width; older ones may be
    /// missing.
    pub fn new(title: &'static str, values: &[f32], length: usize, span: String) -> Chart {
        let most = values.iter().copied().fold(0.0, f32::max);
        let now = values.last().copied().unwrap_or_default();
        let label = format!("{title} in the last {span}: now {}, highest {}", rate(now), rate(most));
        let line = line(values, length, most);
        Chart { title, now: rate(now), most: rate(most), span, drawing: Drawing { line, label } }
    }

    pub fn svg(&self) -> &impl askama::filters::HtmlSafe {
        &self.drawing
    }
}

/// Returns the points of the polyline. Values that share a point are drawn as their maximum, so that no peak is lost.
fn line(values: &[f32], length: usize, most: f32) -> String {
    let together = length.div_ceil(POINTS_MAX).max(1);
    let (mut corners, first) = (String::new(), length.saturating_sub(values.len()));
    for (at, values) in values.chunks(together).enumerate() {
        let value = values.iter().copied().fold(0.0, f32::max);
        let x = (first + at * together) as f32 / length.saturating_sub(together).max(1) as f32 * WIDTH;
        let y = HEIGHT - 2.0 - if most > 0.0 { value / most * (HEIGHT - 6.0) } else { 0.0 };
        write!(corners, "{:.1},{y:.1} ", x.min(WIDTH)).expect("writing to a String cannot fail");
    }
    corners
}

impl fmt::Display for Drawing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Drawing { line, label } = self;
        write!(
            f,
            "<svg class=\"curve\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" preserveAspectRatio=\"none\" role=\"img\" aria-label=\"{label}\">\
             <line x1=\"0\" x2=\"{WIDTH}\" y1=\"{base}\" y2=\"{base}\"/><polyline points=\"{line}\"/></svg>",
            base = HEIGHT - 1.0,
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
        let curve = Chart::new("Sent per second", &[0.0, 4.0, 2.0], 5, "hour".to_owned());
        assert_eq!((curve.now.as_str(), curve.most.as_str()), ("2.0", "4.0"));
        assert_eq!(curve.drawing.line, "150.0,54.0 225.0,4.0 300.0,29.0 ");
        assert!(curve.svg().to_string().contains("Sent per second in the last hour: now 2.0, highest 4.0"));
    }
}
