//! Decides how many backups must go when the disk is too small for `retain` of them.

/// The number of backups that stay unless the next one needs their space.
const PREFERRED_MINIMUM: usize = 3;

/// The space on the disk of the backups, in bytes.
pub struct Space {
    pub free: u64,
    /// What no backup may use. 0 unless the disk has the data directory.
    pub reserve: u64,
    /// The expected size of the next backup.
    pub next: u64,
}

impl Space {
    /// How many of the backups with these `sizes` to remove, the oldest first. The aim is twice the necessary space, so that the
    /// registry can grow. The newest backup always stays, and none is removed in vain.
    ///
    /// Backups that together are smaller than the reserve stay too. Otherwise any growing file would displace them one by one.
    pub fn surplus(&self, sizes: &[u64]) -> usize {
        let necessary = self.reserve + self.next;
        let total = |sizes: &[u64]| sizes.iter().sum::<u64>();
        let removable = (0..sizes.len()).take_while(|oldest| total(&sizes[*oldest..]) > self.reserve).count();
        let removals = |aim: u64, kept: usize| {
            let most = removable.min(sizes.len().saturating_sub(kept));
            (0..=most).find(|count| self.free + total(&sizes[..*count]) > aim)
        };
        removals(2 * necessary, PREFERRED_MINIMUM).or_else(|| removals(necessary, 1)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_backups_go_only_if_that_helps() {
        for (case, free, count, size, expected) in [
            ("enough space", 71, 48, 15, 0),
            ("room to grow", 20, 10, 15, 4),
            ("room for the next one only", 25, 3, 15, 1),
            ("the only backup", 25, 1, 15, 0),
            ("other files fill the disk", 5, 10, 1, 0),
            ("another file has just taken the room to grow", 42, 10, 1, 0),
            ("another file has just reached the reserve", 21, 10, 1, 0),
            ("no backup", 0, 0, 0, 0),
        ] {
            assert_eq!(Space { free, reserve: 20, next: size }.surplus(&vec![size; count]), expected, "{case}");
        }
    }
}
