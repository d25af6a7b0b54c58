//! The JSON of `/v1/agent/metrics`: gauges, counters and samples, as in Consul's documentation of the endpoint.
//!
//! Consul reports the values of the last interval. Here they cover the time since the start of the process,
//! and `Rate` is the average over that time. For rates over shorter intervals, use the Prometheus format.

use std::time::Duration;

use lictor_consul_json::number::Number;
use lictor_telemetry::metrics::{Distribution, Reading, Series, as_f64};
use serde_json::{Map, Value, json};

/// Creates the response. `timestamp` is in Consul's format, `uptime` is the age of the process.
pub fn summary(series: &[Series], timestamp: &str, uptime: Duration) -> Value {
    let mut gauges = Vec::new();
    let mut counters = Vec::new();
    let mut samples = Vec::new();
    for series in series {
        match &series.reading {
            Reading::Gauge(value) => {
                gauges.push(json!({"Name": series.name, "Value": Number(*value), "Labels": labels(series)}));
            }
            // Consul omits counters without any increment.
            Reading::Counter(0.0) => {}
            Reading::Counter(value) => {
                // The single increments are not stored. The total is treated
                // as increments of one, with any fraction as another one.
                let steps = value.ceil();
                let ones = Distribution { sum: *value, min: 1.0, max: 1.0, squares: steps, ..Distribution::default() };
                counters.push(aggregate(series, steps, &ones, uptime));
            }
            Reading::Histogram(all) | Reading::Summary(all) if all.count == 0 => {}
            Reading::Histogram(all) | Reading::Summary(all) => {
                samples.push(aggregate(series, as_f64(all.count), all, uptime));
            }
        }
    }
    json!({"Timestamp": timestamp, "Gauges": gauges, "Points": [], "Counters": counters, "Samples": samples})
}

fn aggregate(series: &Series, count: f64, all: &Distribution, uptime: Duration) -> Value {
    let mean = all.sum / count;
    let spread = if count > 1.0 { (all.squares - count * mean * mean) / (count - 1.0) } else { 0.0 };
    json!({
        "Name": series.name,
        "Count": Number(count),
        "Rate": Number(all.sum / uptime.as_secs_f64().max(1.0)),
        "Sum": Number(all.sum),
        "Min": Number(all.min),
        "Max": Number(all.max),
        "Mean": Number(mean),
        // Rounding errors may make the variance negative.
        "Stddev": Number(spread.max(0.0).sqrt()),
        "Labels": labels(series),
    })
}

fn labels(series: &Series) -> Value {
    series.labels.iter().map(|(name, value)| ((*name).to_string(), Value::from(&**value))).collect::<Map<_, _>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_form() {
        let all = Distribution { count: 2, sum: 4.0, min: 1.0, max: 3.0, squares: 10.0, ..Distribution::default() };
        let series = [
            Series::gauge("g", "G.", 3.0),
            Series::counter("none_total", "N.", 0.0),
            Series::counter("c_total", "C.", 4.0).with("kind", "a"),
            Series::counter("seconds_total", "S.", 0.29),
            Series { name: "h_seconds".into(), help: "H.", labels: vec![], reading: Reading::Histogram(all) },
        ];
        let summary = summary(&series, "2026-01-02 03:04:05 +0000 UTC", Duration::from_secs(2));
        assert_eq!(summary["Timestamp"], "2026-01-02 03:04:05 +0000 UTC");
        assert_eq!(summary["Gauges"], json!([{"Name": "g", "Value": 3, "Labels": {}}]));
        assert_eq!(summary["Counters"].as_array().unwrap().len(), 2);
        assert_eq!((&summary["Counters"][1]["Count"], &summary["Counters"][1]["Sum"]), (&json!(1), &json!(0.29)));
        let counter = &summary["Counters"][0];
        assert_eq!((&counter["Sum"], &counter["Rate"], &counter["Mean"]), (&json!(4), &json!(2), &json!(1)));
        assert_eq!(counter["Labels"], json!({"kind": "a"}));
        let sample = &summary["Samples"][0];
        assert_eq!((&sample["Mean"], &sample["Stddev"]), (&json!(2), &json!(2.0_f64.sqrt())));
    }
}
