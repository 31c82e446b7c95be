//! Questions of a catalog's entry (`catalog.questions`): variables that its files need, with defaults and types. Answers come
//! from where all variables do.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys::rancher::CATALOG_BLOCKS;
use crate::yaml::parse;

/// Gives every file the defaults of the questions in Rancher file `file`. False when an answer is missing or wrong (reported):
/// what the files would say with it helps nobody.
pub(crate) fn answer(file: u32, context: &mut Context) -> bool {
    if !context.files[file as usize].text.contains("questions") {
        return true;
    }
    // The file is read again once its variables are known, and what is wrong with it is said then.
    let before = std::mem::take(&mut context.report);
    let root = parse::parse(file, context);
    let unreadable = std::mem::replace(&mut context.report, before);
    let Some(root) = root else {
        context.report = unreadable;
        return false;
    };
    let root = Field::root(&root);
    let block = CATALOG_BLOCKS.iter().find_map(|key| root.entry(key));
    let Some(questions) = block.as_ref().and_then(|block| block.entry("questions")) else { return true };
    let mut questions = questions.items("a list of questions", &mut context.report);
    drop_repeated(&mut questions, &mut context.report);
    let answers = questions.iter().filter_map(|question| answered(question, context.env, &mut context.report));
    let answers: Rc<BTreeMap<String, String>> = Rc::new(answers.collect());
    context.files.iter_mut().for_each(|file| file.defaults = answers.clone());
    !context.report.has_problems()
}

/// Keeps the last question for each variable, which is the one that the catalog shows.
fn drop_repeated(questions: &mut Vec<Field>, report: &mut Report) {
    let mut seen = BTreeSet::new();
    questions.reverse();
    questions.retain(|question| {
        let Some(Value::Text { text, .. }) = question.node.get("variable").map(|node| &node.value) else { return true };
        let is_last = seen.insert(Rc::clone(text));
        if !is_last {
            report.notice(question.place(), format!("this question is ignored: a later one also sets {}", shown(text)));
        }
        is_last
    });
    questions.reverse();
}

/// Variable and value of one question.
fn answered(question: &Field, env: &BTreeMap<String, String>, report: &mut Report) -> Option<(String, String)> {
    let Some(variable) = question.entry("variable") else {
        report.tolerable_problem(question.place(), "expected a question with a `variable`".to_owned());
        return None;
    };
    let name = variable.line("the name of a variable", report)?;
    let default = said(question, "default").and_then(|field| field.text("text or a number", report));
    let is_boolean = said(question, "type").and_then(|field| field.text("a type", report)) == Some("boolean");
    let default = default.filter(|default| !default.is_empty()).or(is_boolean.then_some("false"));
    let value = env.get(name).map(String::as_str).or(default).unwrap_or_default();
    let is_required = said(question, "required").and_then(|field| field.boolean(report)) == Some(true);
    if value.is_empty() && is_required {
        let label = said(question, "label").and_then(|field| field.text("text", report));
        let about = label.map(|label| format!(" ({})", shown(label))).unwrap_or_default();
        let advice = "set it in the environment, or in a file passed with `--answers FILE`";
        variable.problem(format!("{}{about} needs an answer: {advice}", shown(name)), report);
    } else if let Some(expected) =
        expected(question, value, report).filter(|_| !value.is_empty() && Some(value) != default)
    {
        variable.problem(format!("the answer for {} is {}: expected {expected}", shown(name), shown(value)), report);
    }
    Some((name.to_owned(), value.to_owned()))
}

/// What the question's type wants, if `value` is not that. Rancher's other types, passwords among them, take any text.
fn expected(question: &Field, value: &str, report: &mut Report) -> Option<String> {
    match said(question, "type")?.text("a type such as `string`", report)? {
        "int" => value.parse::<i64>().is_err().then(|| "a whole number".into()),
        "float" => value.parse::<f64>().is_err().then(|| "a number".into()),
        "boolean" => value.to_ascii_lowercase().parse::<bool>().is_err().then(|| "`true` or `false`".into()),
        "enum" => {
            let options = said(question, "options")?;
            let options = options.items("a list of answers", report);
            let options: Vec<&str> = options.iter().filter_map(|option| option.text("an answer", report)).collect();
            (!options.iter().any(|option| is_same_option(option, value)))
                .then(|| options.into_iter().map(shown).collect::<Vec<_>>().join(" or "))
        }
        _ => None,
    }
}

/// YAML has several spellings of `true` and `false`, and tools that read the options may write another one.
pub(crate) fn is_same_option(option: &str, answer: &str) -> bool {
    option == answer || (option.eq_ignore_ascii_case(answer) && option.to_ascii_lowercase().parse::<bool>().is_ok())
}

/// Catalogs are full of keys with nothing behind them.
fn said<'a>(question: &'a Field, key: &str) -> Option<Field<'a>> {
    question.entry(key).filter(|field| !matches!(field.node.value, Value::Null))
}

#[cfg(test)]
mod tests {
    use remuda_api::spec::ServiceMode;

    use crate::{Loaded, SourceFile, Sources, load};

    const ENTRY: &str = ".catalog:
  description: costs 0 $
  questions:
  - {variable: PASSWORD, label: Of the database, type: password, required: true, default: }
  - {variable: SCALE, type: int, default: 2, required: true}
  - {variable: MODE, type: enum, options: [fast, safe]}
web: {scale: '${SCALE}'}
";

    fn installed(answers: &[(&str, &str)]) -> Result<Loaded, Vec<String>> {
        let file = |path: &str, text: &str| SourceFile { path: path.into(), text: text.into() };
        let files = [file("d", "web: {image: web, environment: {ALL: $PASSWORD/$SCALE/$MODE}}")];
        let env = answers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let loaded = load(&Sources { rancher: Some(&file("r", ENTRY)), ..Sources::new(&files, &env, "s") });
        loaded.map_err(|problems| problems.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn both_files_see_answers_and_where_there_is_none_the_default() {
        let loaded = installed(&[("PASSWORD", "secret")]).expect("answered");
        let web = &loaded.spec.services["web"];
        assert_eq!(web.environment["ALL"], "secret/2/");
        assert_eq!(web.mode, ServiceMode::Replicated { replicas: Some(2) });
        assert!(loaded.notices.iter().all(|notice| !notice.message.contains("not set")), "{:?}", loaded.notices);
    }

    #[test]
    fn every_answer_that_is_missing_or_wrong_is_named_at_its_question() {
        let said = installed(&[("SCALE", "many"), ("MODE", "slow")]).expect_err("refused");
        let parts = [
            ("r:4:16:", "PASSWORD", "needs an answer"),
            ("r:5:16:", "SCALE", "a whole number"),
            ("r:6:16:", "MODE", "safe"),
        ];
        assert_eq!(said.len(), parts.len(), "{said:#?}");
        for (said, (place, variable, why)) in said.iter().zip(parts) {
            assert!(said.starts_with(place) && said.contains(variable) && said.contains(why), "{said}");
        }
    }
}
