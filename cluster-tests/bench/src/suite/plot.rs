//! The results as a plot: SVG that follows the reader's choice of a light or dark page.

use std::fmt::Write;

use super::numbers::precise;
use super::report::{Part, Report};

pub(super) const WIDTH: usize = 760;
const LEFT: usize = 170;
/// Space for the number at the end of the longest bar.
const RIGHT: usize = 60;
pub(super) const TOP: usize = 62;
const BAR: usize = 14;
const GAP: usize = 14;

/// Colours of the brokers, distinguishable with red-green colour blindness, on light and on dark pages.
pub(super) const COLOURS: [&str; 5] = ["#999999", "#0072b2", "#e69f00", "#cc79a7", "#009e73"];

/// Plots the processor time of each broker in each scenario of the part `one-node`; `None` if it was not measured.
pub(super) fn processor_time(report: &Report) -> Option<String> {
    let (scenarios, brokers) = (
        report.scenarios(Part::OneNode),
        report.brokers(Part::OneNode),
    );
    let median = |scenario: &str, broker: &str| {
        let figure = report.figure(Part::OneNode, scenario, broker, "cpu_us_per_delivery");
        figure.map(|figure| figure.median)
    };

    let mut bars = String::new();
    let mut y = TOP;
    for scenario in &scenarios {
        let begin = y;
        // One scale for all scenarios would leave only the largest payload visible.
        let values = brokers.iter().filter_map(|broker| median(scenario, broker));
        let longest = values.fold(f64::MIN_POSITIVE, f64::max);
        for (index, broker) in brokers.iter().enumerate() {
            let Some(value) = median(scenario, broker) else {
                continue;
            };
            let length = value / longest * (WIDTH - LEFT - RIGHT) as f64;
            let (colour, middle) = (COLOURS[index % COLOURS.len()], y + BAR / 2 - 1);
            let _ = writeln!(
                bars,
                r#"<rect x="{LEFT}" y="{y}" width="{length:.1}" height="{}" fill="{colour}"/><text x="{:.1}" y="{middle}">{}</text>"#,
                BAR - 2,
                LEFT as f64 + length + 5.0,
                precise(value),
            );
            y += BAR;
        }
        let middle = usize::midpoint(begin, y);
        let _ = writeln!(
            bars,
            r#"<text x="{}" y="{middle}" text-anchor="end">{}</text>"#,
            LEFT - 8,
            escaped(scenario)
        );
        y += GAP;
    }
    (!scenarios.is_empty()).then(|| document(&brokers, &bars, y))
}

/// A plot of processor times, with its title and the legend above `body`.
pub(super) fn document(brokers: &[&str], body: &str, height: usize) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" width=\"{WIDTH}\" height=\"{height}\" role=\"img\">\n\
         <title>CPU time for each delivery, in microseconds</title>\n\
         <style>text {{ font: 12px system-ui, sans-serif; fill: #1f2328; dominant-baseline: central }} .title {{ font-weight: 600 }}\n\
         @media (prefers-color-scheme: dark) {{ text {{ fill: #e6edf3 }} }}</style>\n\
         <text x=\"8\" y=\"16\" class=\"title\">CPU time of the broker for each delivery, µs (less is better)</text>\n\
         {}{body}</svg>\n",
        legend(brokers)
    )
}

fn legend(brokers: &[&str]) -> String {
    let (mut legend, mut x) = (String::new(), LEFT);
    for (broker, colour) in brokers.iter().zip(COLOURS.iter().cycle()) {
        let _ = writeln!(
            legend,
            r#"<rect x="{x}" y="34" width="12" height="12" fill="{colour}"/><text x="{}" y="40">{}</text>"#,
            x + 17,
            escaped(broker)
        );
        // The font is unknown, so assume a generous character width.
        x += 17 + 8 * broker.chars().count() + 12;
    }
    legend
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::example;
    use super::*;

    #[test]
    fn the_longest_bar_of_each_scenario_fills_the_width_and_others_are_in_proportion() {
        let plot = processor_time(&example()).expect("a plot");
        let widths: Vec<f64> = plot
            .split(r#"width=""#)
            .filter_map(|rest| rest.split_once('"')?.0.parse().ok())
            .filter(|width| ![WIDTH as f64, 12.0].contains(width))
            .collect();
        let longest = (WIDTH - LEFT - RIGHT) as f64;
        let expected = [0.1, 0.125, 1.0, 0.125, 1.0].map(|share| share * longest);
        assert_eq!(widths.len(), expected.len(), "{plot}");
        for (width, expected) in widths.iter().zip(expected) {
            assert!((width - expected).abs() < 0.1, "{width}, not {expected}");
        }
    }

    #[test]
    fn names_are_escaped() {
        assert_eq!(escaped("<a> & b"), "&lt;a> &amp; b");
    }
}
