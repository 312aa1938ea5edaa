//! Draws the curves, one panel for each.

use std::fmt::Write;

use super::curves::{CPU, CURVES, Curve, NODES, PAYLOAD, RAFTMQ};
use crate::suite::broker::WIRE_LIMIT;
use crate::suite::numbers::{precise, rounded};
use crate::suite::plot::{COLOURS, TOP, WIDTH, document};
use crate::suite::report::Report;

const BROKERS: [&str; 2] = [WIRE_LIMIT, RAFTMQ];
const COLUMNS: usize = 2;
const PANEL_WIDTH: usize = WIDTH / COLUMNS;
const PANEL_HEIGHT: usize = 230;
/// The positions of the smallest and the largest value in a panel.
const X: (f64, f64) = (36.0, 330.0);
const Y: (f64, f64) = (160.0, 46.0);
/// The height of the horizontal axis. A logarithmic curve leaves space above it for the label of its lowest point.
const AXIS: f64 = 184.0;
/// The distance between a point and its label.
const LABEL: f64 = 12.0;
/// The position of 0 on a logarithmic axis: this factor below the next size.
const ZERO_GAP: f64 = 10.0;

/// Plots the processor time of each curve; `None` if the part `growth` was not measured.
pub(in crate::suite) fn curves(report: &Report) -> Option<String> {
    let panels: Vec<_> = CURVES
        .iter()
        .filter_map(|curve| panel(report, curve))
        .collect();
    let mut body = String::new();
    for (index, panel) in panels.iter().enumerate() {
        let (x, y) = (
            index % COLUMNS * PANEL_WIDTH,
            TOP + index / COLUMNS * PANEL_HEIGHT,
        );
        let _ = writeln!(body, "<g transform=\"translate({x} {y})\">\n{panel}</g>");
    }
    let height = TOP + panels.len().div_ceil(COLUMNS) * PANEL_HEIGHT;
    (!panels.is_empty()).then(|| document(&BROKERS, &body, height))
}

/// Maps values to positions.
struct Scale {
    values: (f64, f64),
    positions: (f64, f64),
    is_logarithmic: bool,
}

impl Scale {
    fn linear(values: (f64, f64), positions: (f64, f64)) -> Self {
        Self {
            values,
            positions,
            is_logarithmic: false,
        }
    }

    fn logarithmic(values: &[f64], positions: (f64, f64)) -> Self {
        let positive = values.iter().copied().filter(|&value| value > 0.0);
        let least = positive.reduce(f64::min).unwrap_or(1.0);
        let gap = if values.contains(&0.0) { ZERO_GAP } else { 1.0 };
        Self {
            values: (least / gap, largest(values).max(least)),
            positions,
            is_logarithmic: true,
        }
    }

    fn position(&self, value: f64) -> f64 {
        let (low, high) = self.values;
        let distance = |value: f64| match self.is_logarithmic {
            true => (value.max(low) / low).ln(),
            false => value - low,
        };
        let share = distance(value) / distance(high).max(f64::MIN_POSITIVE);
        self.positions.0 + share * (self.positions.1 - self.positions.0)
    }
}

fn largest(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

fn panel(report: &Report, curve: &Curve) -> Option<String> {
    let lines = BROKERS.map(|broker| curve.points(report, broker, CPU));
    let sizes: Vec<_> = lines[1].iter().map(|&(size, _)| size as f64).collect();
    let values: Vec<_> = lines.iter().flatten().map(|&(_, value)| value).collect();
    let ends = (*sizes.first()?, *sizes.last()?);
    let x = match curve == &NODES {
        true => Scale::linear(ends, X),
        false => Scale::logarithmic(&sizes, X),
    };
    let y = match curve == &PAYLOAD {
        true => Scale::logarithmic(&values, Y),
        false => Scale::linear((0.0, largest(&values)), (AXIS, Y.1)),
    };
    let note = match (x.is_logarithmic, y.is_logarithmic) {
        (true, true) => " (both axes logarithmic)",
        (true, false) => " (logarithmic)",
        _ => "",
    };
    let mut panel = format!(
        "<text x=\"8\" y=\"10\" class=\"title\">{}</text>\n<path d=\"M{} {AXIS}H{}\" stroke=\"#999999\"/>\n",
        curve.title, X.0, X.1
    );
    panel += &label(
        f64::midpoint(X.0, X.1),
        AXIS + 2.5 * LABEL,
        &format!("{}{note}", curve.unit),
    );
    for size in sizes {
        panel += &label(x.position(size), AXIS + LABEL, &rounded(size));
    }
    panel += &line(&lines[0], &lines[1], (&x, &y), COLOURS[0]);
    panel += &line(&lines[1], &lines[0], (&x, &y), COLOURS[1]);
    Some(panel)
}

/// A line with its points. Each label is on the side that faces away from the other line.
fn line(
    points: &[(usize, f64)],
    other: &[(usize, f64)],
    (x, y): (&Scale, &Scale),
    colour: &str,
) -> String {
    let (mut corners, mut marks) = (Vec::new(), String::new());
    for (&(size, value), &(_, other)) in points.iter().zip(other) {
        let (x, y) = (x.position(size as f64), y.position(value));
        corners.push(format!("{x:.1},{y:.1}"));
        let _ = write!(
            marks,
            r#"<circle cx="{x:.1}" cy="{y:.1}" r="3" fill="{colour}"/>"#
        );
        let offset = if value < other { LABEL } else { -LABEL };
        marks += &label(x, y + offset, &precise(value));
    }
    format!(
        "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>\n{marks}",
        corners.join(" ")
    )
}

fn label(x: f64, y: f64, text: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"middle\">{text}</text>\n")
}

#[cfg(test)]
mod tests {
    use super::super::tests::grown;
    use super::*;
    use crate::suite::report::tests::example;

    #[test]
    fn equal_factors_have_equal_distances_and_zero_has_a_place() {
        let scale = Scale::logarithmic(&[0.0, 10.0, 1_000.0], (0.0, 300.0));
        let positions = [0.0, 10.0, 100.0, 1_000.0].map(|value| scale.position(value).round());
        assert_eq!(positions, [0.0, 100.0, 200.0, 300.0]);
    }

    #[test]
    fn a_linear_curve_rises_from_the_axis_in_proportion() {
        let panel = panel(&grown(), &NODES).expect("a panel");
        // 1, 3 and 5 µs are a fifth, three fifths and all of the 138 units above the axis.
        assert!(
            panel.contains(r#"points="36.0,156.4 183.0,101.2 330.0,46.0""#),
            "{panel}"
        );
    }

    #[test]
    fn only_measured_curves_have_a_panel() {
        assert_eq!(curves(&grown()).expect("a plot").matches("<g ").count(), 4);
        assert_eq!(curves(&example()), None);
    }
}
