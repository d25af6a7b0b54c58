//! Aligns periodic work. Waking an idle process costs more than most of its periodic checks, so they share their wake-ups.

use std::{sync::LazyLock, time::Duration};

use tokio::time::{Instant, sleep_until};

/// The periods of idle work are multiples of this.
const TICK: Duration = Duration::from_millis(500);

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The last multiple of `tick` that is not after `time`. Each process counts from its own start.
pub fn aligned(time: Instant, tick: Duration) -> Instant {
    let excess = time.duration_since(*START).as_nanos() % tick.as_nanos().max(1);
    time - Duration::from_nanos(excess as u64)
}

/// Waits for the next multiple of `period`.
pub async fn next_tick(period: Duration) {
    sleep_until(aligned(Instant::now() + period, period)).await;
}

/// Waits until the tick that is nearest to the end of `pause`. A pause below one tick is exact.
pub async fn sleep_about(pause: Duration) {
    let end = Instant::now() + pause;
    sleep_until(if pause < TICK { end } else { aligned(end + TICK / 2, TICK) }).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_fall_on_the_tick_before_them() {
        let at = |milliseconds| *START + Duration::from_millis(milliseconds);
        for (time, tick, expected) in [(2499, 500, 2000), (2500, 500, 2500), (3999, 2000, 2000), (7, 0, 7)] {
            assert_eq!(aligned(at(time), Duration::from_millis(tick)), at(expected));
        }
    }
}
