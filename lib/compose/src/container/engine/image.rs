//! A service's image, and how it comes to a host: `pull_policy` and `platform`.

use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::keys;

const POLICIES: &str = "`always`, `missing` or `never`";

/// Longest image reference, bytes (a registry's name, path, tag and digest fit).
const IMAGE_MAX_BYTES: usize = 512;

pub(crate) fn read_reference(entry: &Field, report: &mut Report) -> Option<String> {
    let expected = "an image such as `nginx:1.27`";
    let image = entry.line(expected, report)?;
    if image.ends_with([':', '@', '/']) || image.starts_with(['/', ':']) {
        let message = format!(
            "{} is missing a name, tag or digest at the {}: add it, or give its variable a default \
             (`${{TAG:-latest}}`)",
            shown(image),
            if image.ends_with([':', '@', '/']) { "end" } else { "start" }
        );
        report.deploy_problem(entry.place(), message);
        return Some(image.to_owned());
    }
    let is_plain = image.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-/:@+".contains(&b));
    if !is_plain || !image.as_bytes()[0].is_ascii_alphanumeric() || image.len() > IMAGE_MAX_BYTES {
        entry.expected_to_deploy(expected, report);
    }
    Some(image.to_owned())
}

/// `always`, `missing`, `never`, or nothing where the default stands for what is asked.
pub(crate) fn read_pull_policy(field: &Field, report: &mut Report) -> String {
    let Some(policy) = field.line(POLICIES, report) else {
        return String::new();
    };
    match policy {
        "always" | "never" | "missing" => return policy.to_owned(),
        "if_not_present" => return "missing".to_owned(),
        // The build instructions carry it.
        "build" => {}
        "daily" | "weekly" | "refresh" => {
            keys::not_yet(
                field.place(),
                policy,
                "the image is pulled only if the host does not have it, and is never refreshed",
                report,
            );
        }
        _ if policy.starts_with("every_") => {
            keys::not_yet(
                field.place(),
                "every_…",
                "the image is pulled only if the host does not have it, and is never refreshed",
                report,
            );
        }
        _ => field.expected(POLICIES, report),
    }
    String::new()
}

/// `os[/arch[/variant]]`.
pub(crate) fn read_platform(field: &Field, report: &mut Report) -> String {
    let expected = "a platform such as `linux/amd64`";
    let Some(platform) = field.line(expected, report) else {
        return String::new();
    };
    let is_word =
        |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b));
    let parts: Vec<&str> = platform.split('/').collect();
    if parts.len() > 3 || !parts.iter().all(|part| is_word(part)) {
        field.expected(expected, report);
    } else if parts[0].eq_ignore_ascii_case("windows") {
        field.problem(
            "Windows images are not supported: use a Linux image and a platform such as `linux/amd64`",
            report,
        );
    }
    platform.to_ascii_lowercase()
}
