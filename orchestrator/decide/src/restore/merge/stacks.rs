//! Merges two versions of a stack's record.

use crate::state::Stack;

/// Networks and volumes of both versions are kept, because stopped services may refer to them.
pub(super) fn merge(winner: &Stack, loser: &Stack) -> Stack {
    let mut merged = Stack { generation: winner.generation, ..loser.clone() };
    if let Some(installed) = winner.origins.last() {
        merged.origins.clone_from(&winner.origins);
        if !loser.origins.contains(installed) {
            // The loser's files are from before that catalog version was installed.
            merged.encrypted_source = None;
        }
    }
    merged.encrypted_source = winner.encrypted_source.clone().or(merged.encrypted_source);
    merged.deployments.clone_from(&winner.deployments);
    merged.is_isolated |= winner.is_isolated;
    merged.networks.extend(winner.networks.clone());
    merged.volumes.extend(winner.volumes.clone());
    merged
}

#[cfg(test)]
mod tests {
    use remuda_api::blob::Content;

    use super::*;
    use crate::state::CatalogOrigin;

    fn stack(versions: &[&str], source: Option<&str>) -> Stack {
        let origin = |version: &&str| CatalogOrigin { version: (*version).to_owned(), ..CatalogOrigin::default() };
        let encrypted_source = source.map(|text| Content(text.into()));
        Stack { origins: versions.iter().map(origin).collect(), encrypted_source, ..Stack::default() }
    }

    #[test]
    fn stored_files_are_kept_unless_a_catalog_upgrade_or_newer_files_replaced_them() {
        let edited = stack(&["1"], Some("old"));
        for winner in [stack(&["1", "2"], None), stack(&["1", "2"], Some("new")), stack(&["1"], Some("new"))] {
            assert_eq!(merge(&winner, &edited), winner);
        }
        let deleted = stack(&["1"], Some(""));
        assert_eq!(merge(&deleted, &edited), deleted);
        for winner in [stack(&["1"], None), stack(&[], None)] {
            assert_eq!(merge(&winner, &edited), edited);
        }
        let from_late_host = stack(&["1", "2"], Some("new"));
        assert_eq!(merge(&stack(&["1"], None), &from_late_host).encrypted_source, from_late_host.encrypted_source);
    }
}
