//! Orders version labels and evaluates `upgrade_from`. Labels such as `3.2-rancher2` are rarely semantic versions.

use std::cmp::Ordering;

/// Compares runs of digits as numbers and runs of letters as text. A missing run counts as 0, and letters sort before
/// numbers, so `1.0-rc1` < `1.0` = `v1.0.0` < `1.10`.
pub(crate) fn compare(one: &str, other: &str) -> Ordering {
    let (mut one, mut other) = (runs(one), runs(other));
    let len = one.len().max(other.len());
    one.resize(len, (Some(0), &[]));
    other.resize(len, (Some(0), &[]));
    one.cmp(&other)
}

fn runs(label: &str) -> Vec<(Option<u64>, &[u8])> {
    let class = |byte: &u8| (byte.is_ascii_digit(), byte.is_ascii_alphabetic());
    let runs = label.trim().trim_start_matches('v').as_bytes().chunk_by(|one, other| class(one) == class(other));
    let number = |run: &[u8]| std::str::from_utf8(run).ok()?.parse().ok();
    let runs = runs.filter(|run| run[0].is_ascii_alphanumeric());
    runs.map(|run| number(run).map_or((None, run), |number| (Some(number), &[][..]))).collect()
}

/// Whether `version` is in a range such as `>=1.0 <2.0 || 3.1`. The empty range contains every version.
pub(crate) fn satisfies(version: &str, range: &str) -> bool {
    range.split("||").any(|conditions| {
        let mut words = conditions.split([' ', ',']).filter(|word| !word.is_empty());
        while let Some(word) = words.next() {
            let bound = word.trim_start_matches(['<', '>', '=', '!']);
            let operator = &word[..word.len() - bound.len()];
            let order = compare(version, if bound.is_empty() { words.next().unwrap_or_default() } else { bound });
            let holds = match operator {
                "<" => order.is_lt(),
                "<=" => order.is_le(),
                ">" => order.is_gt(),
                ">=" => order.is_ge(),
                "!" | "!=" => order.is_ne(),
                _ => order.is_eq(),
            };
            if !holds {
                return false;
            }
        }
        true
    })
}

#[cfg(test)]
mod catalog_tests {
    use super::*;

    #[test]
    fn labels_are_ordered_by_their_numbers() {
        let ascending = ["0", "1.0-rancher2", "1.0-rancher10", "v1.0", "1.2", "1.10", "2", "10"];
        assert!(ascending.windows(2).all(|pair| compare(pair[0], pair[1]).is_lt()));
        assert!(compare("v1.0.0", "1.0").is_eq());
    }

    #[test]
    fn a_range_is_alternatives_of_conditions() {
        for (range, holds) in
            [("", true), ("1.5", true), (">= 1.0 <2", true), (">1.5", false), ("<1 || =1.5.0", true), ("!1.5", false)]
        {
            assert_eq!(satisfies("1.5", range), holds, "{range}");
        }
    }
}
