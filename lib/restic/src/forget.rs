//! Plans the deletion of snapshots by their IDs.

use crate::listing::Listed;

/// Keeps a command line far below the kernel's limit.
const BATCH_MAX: usize = 500;

/// Those of the full IDs that are listed with all of these tags.
pub fn select(listed: &[Listed], ids: &[String], tags: &[String]) -> Vec<String> {
    let has_tags = |found: &Listed| tags.iter().all(|tag| found.tags.iter().flatten().any(|own| own == tag));
    listed.iter().filter(|found| ids.contains(&found.id) && has_tags(found)).map(|found| found.id.clone()).collect()
}

/// The arguments of each run of restic, in order. The last run deletes unused data even if nothing is selected, so
/// that a repetition completes an interrupted deletion.
pub fn commands(selected: &[String]) -> Vec<Vec<String>> {
    let forget = |batch: &[String]| [&["forget".to_owned()], batch].concat();
    selected.chunks(BATCH_MAX).map(forget).chain([vec!["prune".to_owned()]]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_snapshots_with_all_tags_are_selected() {
        let output = br#"[{"id": "aa", "time": "", "tags": ["x", "y"]}, {"id": "bb", "time": "", "tags": ["x"]},
            {"id": "cc", "time": "", "tags": ["x", "y"]}, {"id": "dd", "time": ""}]"#;
        let (listed, ids) =
            (crate::listing::parse(output).unwrap(), ["aa", "bb", "c", "dd", "ee", ""].map(String::from));
        assert_eq!(select(&listed, &ids, &["x".into(), "y".into()]), ["aa"]);
        assert_eq!(select(&listed, &ids, &[]), ["aa", "bb", "dd"]);
    }

    #[test]
    fn batches_are_followed_by_one_prune() {
        assert_eq!(commands(&[]), [["prune"]]);
        let lengths: Vec<usize> = commands(&vec!["a".to_owned(); BATCH_MAX + 1]).iter().map(Vec::len).collect();
        assert_eq!(lengths, [BATCH_MAX + 1, 2, 1]);
    }
}
