//! The programs that moves and backups of volumes need. A host works without them.

use super::{Finding, Section};

const SECTION: Section = Section("engine");
/// Each program, and what needs it.
const TOOLS: [(&str, &str); 2] =
    [("rsync", "moves, backups, exports and standby copies of volumes"), ("restic", "backups and restores of volumes")];

/// The programs that are not installed.
pub(crate) fn missing() -> Vec<&'static str> {
    TOOLS.into_iter().map(|(name, _)| name).filter(|name| remuda_sys::programs::find(name).is_none()).collect()
}

pub(crate) fn judge(missing: &[&str]) -> [Finding; 2] {
    TOOLS.map(|(name, purpose)| match missing.contains(&name) {
        true => {
            SECTION.warn(name, format!("{name} is not installed: {purpose} need it"), format!("apt install {name}"))
        }
        false => SECTION.ok(name, format!("{name} is installed, for {purpose}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::tests::troubles;

    #[test]
    fn a_missing_program_is_only_a_warning() {
        assert_eq!(troubles(&judge(&["restic"])), [(Verdict::Warn, "restic")]);
    }
}
