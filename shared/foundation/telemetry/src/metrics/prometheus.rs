//! Formats metrics in Prometheus' text format, version 0.0.4 (prometheus.io, "Exposition formats").

use std::{borrow::Cow, fmt::Write};

use super::series::{Reading, Series};

/// The content type of [`exposition`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The quantiles of a summary, as in Consul.
const QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];

/// Formats the series, grouped by name. Dots and dashes in names become underscores.
pub fn exposition(series: &[Series]) -> String {
    let mut text = String::with_capacity(series.len() * 96);
    let mut last = "";
    let mut sorted: Vec<(Cow<'_, str>, &Series)> =
        series.iter().map(|series| (sanitized(&series.name), series)).collect();
    sorted.sort_by(|(one, _), (other, _)| one.cmp(other));

    for (name, series) in &sorted {
        if name != last {
            last = name;
            let kind = match series.reading {
                Reading::Counter(_) => "counter",
                Reading::Gauge(_) => "gauge",
                Reading::Histogram(_) => "histogram",
                Reading::Summary(_) => "summary",
            };
            line(&mut text, format_args!("# HELP {name} {}\n# TYPE {name} {kind}\n", series.help));
        }
        sample(&mut text, name, series);
    }
    text
}

fn sanitized(name: &str) -> Cow<'_, str> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    if name.chars().all(is_allowed) {
        return name.into();
    }
    name.chars().map(|letter| if is_allowed(letter) { letter } else { '_' }).collect()
}

fn sample(text: &mut String, name: &str, series: &Series) {
    let all = match &series.reading {
        Reading::Counter(value) | Reading::Gauge(value) => {
            return line(text, format_args!("{name}{} {value}\n", labels(series, None)));
        }
        Reading::Histogram(all) => {
            for (bound, count) in &all.at_most {
                line(text, format_args!("{name}_bucket{} {count}\n", labels(series, Some(("le", &bound.to_string())))));
            }
            line(text, format_args!("{name}_bucket{} {}\n", labels(series, Some(("le", "+Inf"))), all.count));
            all
        }
        Reading::Summary(all) => {
            for quantile in QUANTILES {
                let Some(value) = all.quantile(quantile) else { continue };
                let quantile = quantile.to_string();
                line(text, format_args!("{name}{} {value}\n", labels(series, Some(("quantile", &quantile)))));
            }
            all
        }
    };
    line(text, format_args!("{name}_sum{} {}\n", labels(series, None), all.sum));
    line(text, format_args!("{name}_count{} {}\n", labels(series, None), all.count));
}

fn line(text: &mut String, line: std::fmt::Arguments<'_>) {
    // Writing to a `String` cannot fail.
    let _ = text.write_fmt(line);
}

fn labels(series: &Series, extra: Option<(&'static str, &str)>) -> String {
    let own = series.labels.iter().map(|(name, value)| (*name, &**value));
    let pairs = own.chain(extra);
    let pairs: Vec<String> = pairs.map(|(name, value)| format!("{name}=\"{}\"", escaped(value))).collect();
    if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) }
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Distribution;

    #[test]
    fn the_format() {
        let distribution =
            Distribution { at_most: vec![(0.5, 1), (10.0, 2)], count: 3, sum: 20.25, ..Distribution::default() };
        let histogram =
            Series { name: "h_seconds".into(), help: "H.", labels: vec![], reading: Reading::Histogram(distribution) };
        let recent = (1..=100).map(f64::from).collect();
        let summary_of_100 = Distribution { count: 300, sum: 1000.0, recent, ..Distribution::default() };
        let summary = |name: &'static str, summary| {
            let series = Series { name: name.into(), help: "S.", labels: vec![], reading: Reading::Summary(summary) };
            series.with("method", "GET")
        };
        let series = [
            summary("s.x-y", summary_of_100),
            summary("s.z", Distribution::default()),
            Series::counter("z_total", "Z.", 2.0).with("kind", "a\"\\\n"),
            Series::gauge("a", "A.", 1.5),
            histogram,
            Series::counter("z_total", "Z.", 0.0).with("kind", "b"),
        ];
        let expected = "# HELP a A.\n# TYPE a gauge\na 1.5\n\
            # HELP h_seconds H.\n# TYPE h_seconds histogram\n\
            h_seconds_bucket{le=\"0.5\"} 1\nh_seconds_bucket{le=\"10\"} 2\nh_seconds_bucket{le=\"+Inf\"} 3\n\
            h_seconds_sum 20.25\nh_seconds_count 3\n\
            # HELP s_x_y S.\n# TYPE s_x_y summary\n\
            s_x_y{method=\"GET\",quantile=\"0.5\"} 50\ns_x_y{method=\"GET\",quantile=\"0.9\"} 90\n\
            s_x_y{method=\"GET\",quantile=\"0.99\"} 99\n\
            s_x_y_sum{method=\"GET\"} 1000\ns_x_y_count{method=\"GET\"} 300\n\
            # HELP s_z S.\n# TYPE s_z summary\ns_z_sum{method=\"GET\"} 0\ns_z_count{method=\"GET\"} 0\n\
            # HELP z_total Z.\n# TYPE z_total counter\nz_total{kind=\"a\\\"\\\\\\n\"} 2\nz_total{kind=\"b\"} 0\n";
        assert_eq!(exposition(&series), expected);
    }
}
