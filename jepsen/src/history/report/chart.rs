//! The report's charts, as SVG. All have the same time axis, with the faults and anomalies on it.

use super::{CONFLICTS, escape};
use crate::history::check::Analysis;
use crate::history::{History, Sample, seconds};

/// The edges of the plot in a picture that is 1000 wide.
const LEFT: f64 = 60.0;
const RIGHT: f64 = 980.0;
const TOP: f64 = 24.0;
const CHARACTER_WIDTH: f64 = 7.0;

pub fn latency(history: &History, analysis: &Analysis) -> String {
    let decades = |micros: u64| (micros.max(1) as f64).log10();
    let all = history
        .samples
        .iter()
        .filter_map(|sample| sample.latency_us)
        .flatten();
    let low = decades(all.clone().min().unwrap_or(1000)).floor();
    let high = decades(all.max().unwrap_or(1000)).ceil().max(low + 1.0);
    let labels = (low as u32..=high as u32).map(|power| match power {
        0..3 => format!("{} µs", 10_u64.pow(power)),
        3..6 => format!("{} ms", 10_u64.pow(power - 3)),
        _ => format!("{} s", 10_u64.pow(power - 6)),
    });
    let mut chart = Chart::new(history, 200.0, labels.collect());
    for (at, class, name) in [
        (2, "maximum", "maximum"),
        (1, "p99", "99th percentile"),
        (0, "median", "median"),
    ] {
        chart.line(class, name, |sample| {
            Some((decades(sample.latency_us?[at]) - low) / (high - low))
        });
    }
    chart.finish(analysis)
}

pub fn throughput(history: &History, analysis: &Analysis) -> String {
    counts(history, &[("successes", |sample| sample.ok.into())]).finish(analysis)
}

pub fn errors(history: &History, analysis: &Analysis) -> String {
    fn sum(sample: &Sample, conflicts: bool) -> f64 {
        let errors = sample
            .errors
            .iter()
            .filter(|(error, _)| CONFLICTS.contains(&error.as_str()) == conflicts);
        errors.map(|(_, count)| f64::from(*count)).sum()
    }
    counts(
        history,
        &[
            ("conflicts", |sample| sum(sample, true)),
            ("errors", |sample| sum(sample, false)),
        ],
    )
    .finish(analysis)
}

type Series = (&'static str, fn(&Sample) -> f64);

fn counts<'a>(history: &'a History, series: &[Series]) -> Chart<'a> {
    let all = series
        .iter()
        .flat_map(|(_, count)| history.samples.iter().map(count));
    let most = all.fold(1.0, f64::max);
    let step = round_step(most / 4.0);
    let steps = (most / step).ceil();
    let labels = (0..=steps as u32).map(|tick| (f64::from(tick) * step).to_string());
    let mut chart = Chart::new(history, 130.0, labels.collect());
    for (name, count) in series {
        chart.line(name, name, |sample| Some(count(sample) / (steps * step)));
    }
    chart
}

/// Rounds up to 1, 2, 5, 10, 20 and so on.
fn round_step(least: f64) -> f64 {
    let unit = 10_f64.powf(least.max(1.0).log10().floor());
    unit * [1.0, 2.0, 5.0]
        .into_iter()
        .find(|factor| factor * unit >= least)
        .unwrap_or(10.0)
}

struct Chart<'a> {
    history: &'a History,
    seconds: f64,
    bottom: f64,
    svg: String,
    legend: String,
}

impl<'a> Chart<'a> {
    /// `labels` are those of the vertical axis, evenly spaced from the bottom to the top.
    fn new(history: &'a History, bottom: f64, labels: Vec<String>) -> Chart<'a> {
        let samples = history
            .samples
            .iter()
            .map(|sample| f64::from(sample.second) + 1.0);
        let faults = history.faults.iter().map(|fault| seconds(fault.end));
        let transactions = history.transactions.iter().map(|txn| seconds(txn.start));
        let seconds = samples
            .chain(faults)
            .chain(transactions)
            .fold(1.0, f64::max);
        let mut chart = Chart {
            history,
            seconds,
            bottom,
            svg: String::new(),
            legend: String::new(),
        };
        chart.faults();
        for (tick, label) in labels.iter().enumerate() {
            let y = chart.y(tick as f64 / (labels.len() - 1) as f64);
            chart.svg += &format!("<path class='grid' d='M{LEFT} {y:.1}H{RIGHT}'/>");
            chart.text(LEFT - 8.0, y + 4.0, "end", label);
        }
        for second in (0..=seconds as u64).step_by(round_step(seconds / 12.0) as usize) {
            chart.text(
                chart.x(second as f64),
                bottom + 18.0,
                "middle",
                &format!("{second} s"),
            );
        }
        chart
    }

    fn x(&self, second: f64) -> f64 {
        LEFT + (RIGHT - LEFT) * second / self.seconds
    }

    fn y(&self, height: f64) -> f64 {
        self.bottom - (self.bottom - TOP) * height
    }

    fn text(&mut self, x: f64, y: f64, anchor: &str, text: &str) {
        self.svg += &format!(
            "<text x='{x:.1}' y='{y:.1}' text-anchor='{anchor}'>{}</text>",
            escape(text)
        );
    }

    fn add_to_legend(&mut self, class: &str, name: &str) {
        self.legend += &format!("<span class='{class}'>{name}</span> ");
    }

    /// Each has its name above it, or its number if the name does not fit.
    fn faults(&mut self) {
        let faults = &self.history.faults;
        for (fault, number) in faults.iter().zip(1..) {
            let x = self.x(seconds(fault.start));
            let (width, height) = ((self.x(seconds(fault.end)) - x).max(1.0), self.bottom - TOP);
            let name = escape(&fault.name);
            self.svg += &format!(
                "<rect class='fault' x='{x:.1}' y='{TOP}' width='{width:.1}' height='{height}'><title>{number}: {name}</title></rect>"
            );
            let room = faults
                .get::<usize>(number)
                .map_or(RIGHT, |next| self.x(seconds(next.start)))
                - x;
            let fits = |label: &String| label.chars().count() as f64 * CHARACTER_WIDTH < room;
            if let Some(label) = [fault.name.clone(), number.to_string()]
                .into_iter()
                .find(fits)
            {
                self.text(x, TOP - 6.0, "start", &label);
            }
        }
    }

    /// `height` is from 0 to 1; the line has a gap where there is none.
    fn line(&mut self, class: &str, name: &str, height: impl Fn(&Sample) -> Option<f64>) {
        let (mut points, mut next) = (Vec::new(), 0.0);
        for sample in &self.history.samples {
            let second = f64::from(sample.second);
            // Seconds in which no request ended have no sample.
            if second > next {
                points.extend([next, second - 1.0].map(|idle| (idle, height(&Sample::default()))));
            }
            points.push((second, height(sample)));
            next = second + 1.0;
        }
        let (mut path, mut command) = (String::new(), 'M');
        for (second, height) in points {
            if let Some(height) = height {
                // `h0` makes a point between two gaps visible.
                path += &format!(
                    "{command}{:.1} {:.1}h0",
                    self.x(second + 0.5),
                    self.y(height)
                );
            }
            command = if height.is_some() { 'L' } else { 'M' };
        }
        self.svg += &format!("<path class='{class}' d='{path}'/>");
        self.add_to_legend(class, name);
    }

    fn finish(mut self, analysis: &Analysis) -> String {
        if !self.history.faults.is_empty() {
            self.add_to_legend("fault", "fault");
        }
        let mark = |number: &usize| {
            format!(
                "M{:.1} {TOP}V{}",
                self.x(seconds(self.history.transactions[*number].start)),
                self.bottom
            )
        };
        let latest = analysis
            .anomalies
            .iter()
            .filter_map(|anomaly| anomaly.transactions.iter().max());
        let marks: String = latest.map(mark).collect();
        if !marks.is_empty() {
            self.svg += &format!("<path class='anomaly' d='{marks}'/>");
            self.add_to_legend("anomaly", "anomaly");
        }
        format!(
            "<p class='legend'>{}</p><svg viewBox='0 0 1000 {}'>{}</svg>\n",
            self.legend,
            self.bottom + 24.0,
            self.svg
        )
    }
}
