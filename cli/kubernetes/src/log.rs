//! The sync's log on standard error.

use lictor_base::time::{Time, moment};
use lictor_terminal::{text::one_line, warning::warn};

pub fn log(message: &str) {
    warn(&format!("{} {}", moment(Time::now()), one_line(message)));
}

/// The state of a loop, which is logged only when it changes.
#[derive(Default)]
pub struct StatusLog(String);

impl StatusLog {
    pub fn set(&mut self, status: &str) {
        if self.0 != status {
            log(status);
            self.0 = status.into();
        }
    }
}
