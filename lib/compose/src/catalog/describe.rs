//! Reads `config.yml` and the `catalog:` block of a version.

use std::collections::BTreeMap;

use remuda_api::catalog::CatalogQuestion;

use super::tree::{items, text_at};
use crate::document::context::Context;
use crate::document::entry::catalog_block;
use crate::document::problem::{Problem, shown};
use crate::document::sources::{SourceFile, Sources};
use crate::document::value::{Node, Value};
use crate::keys::rancher::CATALOG_BLOCKS;
use crate::rancher::questions::is_same_option;
use crate::yaml::parse;

/// The keys that describe an entry or one of its versions.
#[derive(Debug, Default)]
pub struct Description {
    values: BTreeMap<String, String>,
    /// Of two questions for one variable, only the last is kept.
    pub questions: Vec<CatalogQuestion>,
}

impl Description {
    /// The text under `key`, or the empty string.
    pub fn get(&self, key: &str) -> &str {
        self.values.get(key).map_or("", String::as_str)
    }
}

/// Reads an entry's `config.yml`.
pub fn describe_entry(file: &SourceFile) -> Result<Description, Vec<Problem>> {
    read(file, |root| Some(root))
}

/// Reads the `catalog:` block of a Rancher file. The rest of the file need not be YAML.
pub fn describe_version(file: &SourceFile) -> Result<Description, Vec<Problem>> {
    let Some(block) = catalog_block(&file.text) else { return Ok(Description::default()) };
    // Empty lines keep the line numbers of errors.
    let text = "\n".repeat(file.text[..block.start].matches('\n').count()) + &file.text[block];
    read(&SourceFile { path: file.path.clone(), text }, |root| CATALOG_BLOCKS.iter().find_map(|key| root.get(key)))
}

fn read(file: &SourceFile, select: fn(&Node) -> Option<&Node>) -> Result<Description, Vec<Problem>> {
    let env = BTreeMap::new();
    let sources = Sources::new(std::slice::from_ref(file), &env, "");
    let mut context = Context::new(&sources);
    (context.is_entry, context.is_literal) = (true, true);
    let roots = parse::documents(0, &mut context).unwrap_or_default();
    context.report.finish(&context.files)?;
    let mut description = Description::default();
    let Some(block) = roots.first().and_then(|root| select(root)) else { return Ok(description) };
    if let Value::Map(entries) = &block.value {
        let value = |key: &str| (key.to_owned(), text_at(block, key).trim().to_owned());
        description.values = entries.iter().map(|entry| value(&entry.key)).collect();
    }
    for question in items(block.get("questions")).iter().map(|node| question(node)) {
        description.questions.retain(|earlier| earlier.variable != question.variable);
        if !question.variable.is_empty() {
            description.questions.push(question);
        }
    }
    Ok(description)
}

fn question(node: &Node) -> CatalogQuestion {
    let value = |key: &str| text_at(node, key).trim().to_owned();
    let kind = Some(value("type")).filter(|kind| !kind.is_empty()).unwrap_or_else(|| "string".into());
    let default = match text_at(node, "default") {
        "" if kind == "boolean" => "false".to_owned(),
        default @ ("True" | "TRUE" | "False" | "FALSE") if kind == "boolean" => default.to_ascii_lowercase(),
        default => default.to_owned(),
    };
    CatalogQuestion {
        variable: value("variable"),
        label: value("label"),
        description: value("description"),
        required: matches!(value("required").to_ascii_lowercase().as_str(), "true" | "yes"),
        options: items(node.get("options")).iter().map(|option| super::tree::text(option).to_owned()).collect(),
        kind,
        default,
    }
}

/// What `question` expects, if `answer` does not fit its type. The default always fits, as does an empty answer.
pub fn check_answer(question: &CatalogQuestion, answer: &str) -> Option<String> {
    if answer.is_empty() || answer == question.default {
        return None;
    }
    match question.kind.as_str() {
        "int" => answer.parse::<i64>().is_err().then(|| "a whole number".into()),
        "float" => answer.parse::<f64>().is_err().then(|| "a number".into()),
        "boolean" => answer.to_ascii_lowercase().parse::<bool>().is_err().then(|| "`true` or `false`".into()),
        "enum"
            if !question.options.is_empty()
                && !question.options.iter().any(|option| is_same_option(option, answer)) =>
        {
            Some(question.options.iter().map(|option| shown(option)).collect::<Vec<_>>().join(" or "))
        }
        _ => None,
    }
}
