//! Recognizes a container that is being stopped. Docker reports it as running until its process ends, and sends the same
//! event for every signal.

use std::time::Duration;

use crate::container::Config;

/// Linux's numbers of the signals that images stop with. A container without `STOPSIGNAL` gets `TERM`.
const SIGNALS: [(&str, i32); 10] = [
    ("", 15),
    ("HUP", 1),
    ("INT", 2),
    ("QUIT", 3),
    ("USR1", 10),
    ("USR2", 12),
    ("TERM", 15),
    ("WINCH", 28),
    ("PWR", 30),
    ("RTMIN+3", 37),
];
/// The limits of [`StopSignal::duration`], in seconds. `docker stop -t` can exceed the container's own timeout.
const SECONDS_MIN: i64 = 60;
const SECONDS_MAX: i64 = 3600;

/// How the engine stops a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopSignal {
    pub signal: i32,
    /// A container that still runs this long after the signal has ignored it.
    pub duration: Duration,
}

impl StopSignal {
    /// `None` for an unknown signal.
    pub fn of(config: &Config) -> Option<Self> {
        let name = config.stop_signal.to_uppercase();
        let named = SIGNALS.into_iter().find(|(known, _)| *known == name.trim_start_matches("SIG"));
        let signal = named.map(|(_, number)| number).or_else(|| name.parse().ok())?;
        let seconds = config.stop_timeout.unwrap_or_default().clamp(SECONDS_MIN, SECONDS_MAX);
        Some(Self { signal, duration: Duration::from_secs(seconds.unsigned_abs()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_container_chooses_signal_and_duration() {
        for (signal, stop_timeout, expected) in [
            ("", None, Some((15, 60))),
            ("SIGQUIT", Some(300), Some((3, 300))),
            ("winch", Some(-1), Some((28, 60))),
            ("2", Some(i64::MAX), Some((2, 3600))),
            ("SIGOTHER", None, None),
        ] {
            let stop = StopSignal::of(&Config { stop_signal: signal.into(), stop_timeout, ..Config::default() });
            assert_eq!(stop.map(|stop| (stop.signal, stop.duration.as_secs())), expected, "{signal}");
        }
    }
}
