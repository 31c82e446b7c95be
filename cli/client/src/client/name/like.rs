//! What is said of a name that means nothing, or several things: [`unknown`] and [`ambiguous`].

use crate::common::failure::Failure;

/// Most names listed in an error.
const SHOWN_MAX: usize = 8;

/// Says what exists that is like `typed`, or what exists at all. `list` is the command that shows them.
pub fn unknown(kind: &str, typed: &str, names: Vec<String>, list: &str) -> Failure {
    Failure::new(format!("there is no {kind} `{typed}`")).advice(instead(typed, &names, list))
}

/// What could be typed instead.
pub fn instead(typed: &str, names: &[String], list: &str) -> String {
    let like = similar(typed, names);
    match (like.is_empty(), names.is_empty()) {
        (_, true) => format!("none exist yet; list them with `{list}`"),
        (false, _) => format!("did you mean {}?", shown(&like)),
        (true, _) => format!("available: {} (see `{list}`)", shown(names)),
    }
}

pub fn ambiguous(typed: &str, names: Vec<String>) -> Failure {
    Failure::new(format!("`{typed}` is ambiguous: it could be {}", shown(&names))).advice("type more of the name")
}

fn shown(names: &[String]) -> String {
    let mut text = names.iter().take(SHOWN_MAX).map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    if names.len() > SHOWN_MAX {
        text.push_str(&format!(" and {} more", names.len() - SHOWN_MAX));
    }
    text
}

/// Names that hold what was typed, or are it but for a few slips, nearest first.
fn similar(typed: &str, names: &[String]) -> Vec<String> {
    let typed = typed.to_ascii_lowercase();
    let slips_max = (typed.chars().count() / 3).clamp(1, 3);
    let mut near: Vec<(usize, &String)> = names
        .iter()
        .filter_map(|name| {
            let lower = name.to_ascii_lowercase();
            let last = lower.rsplit('/').next().unwrap_or(&lower);
            let slips = slips(&typed, &lower).min(slips(&typed, last));
            let holds = !typed.is_empty() && lower.contains(&typed);
            (holds || slips <= slips_max).then_some((if holds { 0 } else { slips }, name))
        })
        .collect();
    near.sort();
    near.into_iter().map(|(_, name)| name.clone()).collect()
}

/// Levenshtein distance: how many letters to add, drop or change.
fn slips(one: &str, other: &str) -> usize {
    strsim::levenshtein(one, other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_name_is_answered_with_what_is_like_it() {
        let names: Vec<String> = ["shop/web", "shop/api", "blog/db"].map(String::from).to_vec();
        assert_eq!(similar("wbe", &names), Vec::<String>::new());
        assert_eq!(similar("webb", &names), ["shop/web"]);
        assert_eq!(similar("api", &names), ["shop/api"]);
        assert_eq!(similar("shop/wab", &names), ["shop/web"]);
        let text = format!("{:?}", unknown("service", "zzz", names, "remuda services"));
        assert!(text.contains("available: `shop/web`, `shop/api`, `blog/db`"), "{text}");
    }

    #[test]
    fn slips_are_counted() {
        assert_eq!(
            (slips("web", "web"), slips("web", "wab"), slips("", "abc"), slips("kitten", "sitting")),
            (0, 1, 3, 3)
        );
    }
}
