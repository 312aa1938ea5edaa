//! Notices a clock that hides a pause of the virtual machine, so that a lease can outlive the pause.

use std::path::Path;

const FILE: &str = "/sys/devices/system/clocksource/clocksource0/current_clocksource";

/// Logs the remedy if this machine has such a clock. A single node has no other node to lose its clients to.
pub(super) fn check(members: usize) {
    if members > 1 && hides_pauses(Path::new(FILE)) {
        tracing::info!(
            "the clock source is kvm-clock, which hides pauses of this virtual machine: use tsc, or stop the node before the host pauses it"
        );
    }
}

/// A system without the file counts as safe, because nothing is known about it.
fn hides_pauses(file: &Path) -> bool {
    std::fs::read_to_string(file).is_ok_and(|source| source.trim() == "kvm-clock")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_kvm_clock_hides_pauses() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("current_clocksource");
        assert!(!hides_pauses(&file));
        for (source, expected) in [("tsc\n", false), ("kvm-clock\n", true)] {
            std::fs::write(&file, source)?;
            assert_eq!(hides_pauses(&file), expected);
        }
        Ok(())
    }
}
