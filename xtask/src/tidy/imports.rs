//! Checks manifests, `use` declarations and paths against the import [`super::table`].

use super::Finding;
use super::paths::{line_of, use_paths};
use super::source::{Source, word_positions};
use super::table::{CRATES, Crate, HOST_ONLY, MODULES, Module, Rule, UTILITIES};
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;

/// Findings in the manifests.
pub fn manifests(root: &Path) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for Crate { directory, rule } in CRATES {
        let file = format!("{directory}/Cargo.toml");
        let text = fs::read_to_string(root.join(&file)).with_context(|| format!("reading {file}"))?;
        for (line, name) in dependencies(&text) {
            let declaration = text.lines().nth(line - 1).unwrap_or_default();
            if let Some(what_to_do) = refuse(rule, name).or_else(|| must_be_optional(directory, name, declaration)) {
                findings.push(Finding {
                    file: file.clone(),
                    line,
                    rule: "import table (see xtask/src/tidy/table.rs)",
                    what_to_do,
                });
            }
        }
    }
    Ok(findings)
}

/// The client-only build of the CLI must not link the agent or the server.
fn must_be_optional(directory: &str, name: &str, declaration: &str) -> Option<String> {
    (directory.starts_with("cli") && HOST_ONLY.contains(&name) && !declaration.contains("optional = true"))
        .then(|| format!("`{name}` must be optional, so that the client-only build leaves it out"))
}

fn refuse(rule: &Rule, name: &str) -> Option<String> {
    if UTILITIES.contains(&name) {
        return None;
    }
    match rule {
        Rule::Only(allowed) if !allowed.contains(&name) => {
            let allowed = if allowed.is_empty() { "nothing".to_owned() } else { allowed.join(", ") };
            Some(format!("may depend on {allowed}; `{name}` must go"))
        }
        Rule::Own(allowed, _) if name.starts_with("remuda-") && !allowed.contains(&name) => Some(format!(
            "of our own crates it may import {}; `{name}` must go",
            if allowed.is_empty() { "none".to_owned() } else { allowed.join(", ") }
        )),
        Rule::Own(_, never) => {
            let is_refused = never.iter().any(|refused| name == *refused || name.starts_with(&format!("{refused}-")));
            is_refused.then(|| format!("never imports `{name}`"))
        }
        Rule::Only(_) => None,
    }
}

/// Line and name of what stands under `[dependencies]` and `[target.….dependencies]`; what only tests or builds use is free.
fn dependencies(manifest: &str) -> Vec<(usize, &str)> {
    let mut names = Vec::new();
    let mut is_inside = false;
    for (index, line) in manifest.lines().map(str::trim).enumerate() {
        if line.starts_with('[') {
            let section = line.trim_matches(['[', ']']);
            is_inside =
                section == "dependencies" || (section.starts_with("target.") && section.ends_with(".dependencies"));
            // `[dependencies.name]`
            if let Some(name) = section.strip_prefix("dependencies.") {
                names.push((index + 1, name));
            }
        } else if is_inside && !line.starts_with('#') {
            let name = line.split(['=', '.', ' ']).next().unwrap_or_default();
            if !name.is_empty() {
                names.push((index + 1, name));
            }
        }
    }
    names
}

/// Findings in one source file; its test module may do as it likes.
pub fn uses(source: &Source) -> Vec<Finding> {
    let modules = MODULES.iter().filter(|module| module.paths.iter().any(|path| covers(path, &source.path)));
    modules.flat_map(|module| refused(module, source)).collect()
}

fn covers(module: &str, path: &str) -> bool {
    let rest = path.strip_prefix(module);
    rest.is_some_and(|rest| module.ends_with('/') || rest == ".rs" || rest.starts_with('/'))
}

fn refused(module: &Module, source: &Source) -> Vec<Finding> {
    let imports = use_paths(&source.code);
    let mut findings = Vec::new();
    for name in module.never {
        let written = word_positions(&source.code, name).into_iter().filter(|&at| is_path(&source.code, at, name));
        let grouped = imports.iter().filter(|(_, path)| begins_with(path, name)).map(|(at, _)| *at);
        let mut lines: Vec<usize> = written.chain(grouped).map(|at| line_of(&source.code, at)).collect();
        lines.sort_unstable();
        lines.dedup();
        findings.extend(lines.into_iter().filter(|line| *line < source.tests_from).map(|line| Finding {
            file: source.path.clone(),
            line,
            rule: "import table (see xtask/src/tidy/table.rs)",
            what_to_do: format!("`{name}` may not be used here: {}", module.instead),
        }));
    }
    findings
}

fn begins_with(path: &str, name: &str) -> bool {
    path.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// A crate's name counts where a path begins (`tokio::…`, `use tokio;`), not as a field or local of the same name.
fn is_path(code: &str, at: usize, name: &str) -> bool {
    if name.contains("::") || name.starts_with(char::is_uppercase) {
        return true;
    }
    let is_root = !code[..at].ends_with("::") && !code[..at].ends_with('.');
    let after = &code[at + name.len()..];
    is_root && (after.starts_with("::") || (code[..at].ends_with("use ") && after.starts_with(';')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_in_the_plan_is_found_with_its_line() {
        let source =
            Source::new("agent/model/src/plan.rs".into(), "use std::time::Instant;\nfn now() { Instant::now(); }\n");
        assert_eq!(uses(&source).iter().map(|finding| finding.line).collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn the_same_words_elsewhere_or_in_a_comment_are_fine() {
        assert!(uses(&Source::new("agent/model/src/plan.rs".into(), "// tokio::spawn\nfn f() {}\n")).is_empty());
        assert!(uses(&Source::new("dns/src/viewer.rs".into(), "use tokio::spawn;\n")).is_empty());
        assert!(uses(&Source::new("agent/src/source.rs".into(), "use tokio::spawn;\n")).is_empty());
    }

    #[test]
    fn a_module_inside_a_group_is_found_on_its_own_line() {
        let text = "use remuda_agent_model::{\n    action::Action,\n    plan::{self, Plan},\n};\n";
        let source = Source::new("agent/dataplane/src/lb/rings.rs".into(), text);
        assert_eq!(uses(&source).iter().map(|finding| finding.line).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn tests_below_the_test_module_may_use_what_they_like() {
        let text = "fn f() {}\n#[cfg(test)]\nmod tests {\n  use rand::random;\n}\n";
        assert!(uses(&Source::new("agent/model/src/plan/mod.rs".into(), text)).is_empty());
    }

    #[test]
    fn abi_may_depend_on_nothing_and_orchestrator_not_on_the_agent() {
        assert!(refuse(&Rule::Only(&[]), "serde").is_some());
        assert!(refuse(&Rule::Own(&["remuda-api"], &[]), "remuda-agent").is_some());
        assert!(refuse(&Rule::Own(&["remuda-api"], &["tonic"]), "tonic-prost").is_some());
        assert!(refuse(&Rule::Own(&["remuda-api"], &["tonic"]), "serde").is_none());
    }

    #[test]
    fn the_cli_links_the_agent_only_as_an_option() {
        assert!(must_be_optional("cli", "remuda-agent", "remuda-agent.workspace = true").is_some());
        assert!(must_be_optional("cli", "remuda-agent", "remuda-agent = { optional = true }").is_none());
        assert!(must_be_optional("cli", "remuda-api", "remuda-api.workspace = true").is_none());
    }

    #[test]
    fn only_what_the_product_links_is_a_dependency() {
        let manifest = "[package]\nname = \"x\"\n[dependencies]\nserde.workspace = true\naya = { version = \"1\" }\n[dev-dependencies]\nproptest.workspace = true\n";
        assert_eq!(dependencies(manifest), [(4, "serde"), (5, "aya")]);
    }
}
