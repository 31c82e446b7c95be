//! Swarm's service templates, such as `{{.Node.Hostname}}` or `data-{{.Task.Slot}}`.
//!
//! They are Go templates over `.Service`, `.Node` and `.Task`, with the additional function `join`.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use gtmpl_ng::{FuncError, Limits, Template, Value};

use crate::spec::{ServiceMode, ServiceSpec, StackSpec};

/// Longest text that is parsed as a template, in bytes. The server expands it for every container.
pub const TEMPLATE_MAX_BYTES: usize = 16 << 10;
/// Longest result, in bytes: the most that `execve` accepts for one string.
pub const EXPANDED_MAX_BYTES: usize = 128 << 10;
/// Most loop iterations of one expansion, which is enough for a loop over the labels.
const ITERATIONS_MAX: usize = 256;
/// Most parentheses and control actions of one template. The library recurses for each, with large stack frames.
const NESTING_MAX: usize = 16;
/// Most parsed templates that a thread keeps. Parsing starts a thread, and costs far more than expanding.
const CACHED_MAX: usize = 1_024;

/// The container for which a template is expanded.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub stack: &'a str,
    pub service: &'a str,
    pub service_id: u32,
    pub spec: &'a ServiceSpec,
    pub node_id: u32,
    pub hostname: &'a str,
    pub architecture: &'a str,
    /// Identifies the container, and stays the same while it exists.
    pub task_id: &'a str,
    /// The replica number. For a global service, `.Task.Slot` is the node ID instead, as in Swarm.
    pub replica: u32,
}

/// Expands `text`. Text that is not a valid template is returned unchanged.
pub fn expand<'t>(text: &'t str, context: &Context) -> Cow<'t, str> {
    if !text.contains("{{") {
        return Cow::Borrowed(text);
    }
    render(text, context).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Expands `text` for an imaginary container, to check the form of the result. The error explains an invalid template.
pub fn validate(text: &str) -> Result<String, String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    let context = Context {
        stack: "stack",
        service: "service",
        service_id: 1,
        spec: &ServiceSpec::default(),
        node_id: 1,
        hostname: "host",
        architecture: "x86_64",
        task_id: "1",
        replica: 1,
    };
    render(text, &context)
}

/// Whether `text` has template actions and all of them are valid.
pub fn is_template(text: &str) -> bool {
    text.contains("{{") && validate(text).is_ok()
}

/// Whether `text` refers to Swarm's data in an action. Other programs use the same syntax with data of their own.
pub fn mentions_swarm(text: &str) -> bool {
    let mut actions = text.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
    actions.any(|action| [".Service", ".Node", ".Task"].iter().any(|name| action.contains(name)))
}

/// The values of `service` that are expanded if [`ServiceSpec::templates`] is set.
pub fn values<'s>(service: &'s ServiceSpec, stack: &'s StackSpec) -> impl Iterator<Item = &'s String> {
    let mounts = &service.engine.mounts;
    let named = mounts.iter().filter(|mount| mount.kind == "volume");
    let volumes = named.filter_map(|mount| stack.volumes.get(&mount.source));
    (service.environment.values().chain(&service.hostname))
        .chain(mounts.iter().flat_map(|mount| [&mount.source, &mount.target]))
        .chain(volumes.flat_map(|volume| volume.name.iter().chain(volume.driver_options.values())))
}

fn render(text: &str, context: &Context) -> Result<String, String> {
    if text.len() > TEMPLATE_MAX_BYTES {
        return Err(format!("it is {} bytes long, and the limit is {TEMPLATE_MAX_BYTES}", text.len()));
    }
    check_nesting(text)?;
    parsed(text)?.render(&gtmpl_ng::Context::from(data(context))).map_err(|error| match error {
        // The library's message prints the whole object, in random order.
        error if error.to_string().contains("no field") => "it uses a field that Swarm does not define".to_owned(),
        error => error.to_string(),
    })
}

/// Rejects a template that could exhaust the stack. It counts everything that may nest, whether or not it does.
fn check_nesting(text: &str) -> Result<(), String> {
    let actions =
        || text.split("{{").skip(1).map(|action| action.trim_start_matches(|c: char| c == '-' || c.is_whitespace()));
    let count =
        |keywords: &[&str]| actions().filter(|action| keywords.iter().any(|word| action.starts_with(word))).count();
    if count(&["define", "template", "block"]) > 0 {
        return Err("`define`, `template` and `block` are not supported".to_owned());
    }
    if text.matches('(').count() + count(&["if", "else", "range", "with"]) > NESTING_MAX {
        return Err(format!("it has more than {NESTING_MAX} parentheses and control actions"));
    }
    Ok(())
}

fn parsed(text: &str) -> Result<Rc<Template>, String> {
    thread_local! {
        static CACHE: RefCell<HashMap<String, Result<Rc<Template>, String>>> = RefCell::default();
    }
    CACHE.with_borrow_mut(|cache| {
        if let Some(known) = cache.get(text) {
            return known.clone();
        }
        if cache.len() >= CACHED_MAX {
            cache.clear();
        }
        let limits = Limits::DEFAULT
            .with_total_iterations(ITERATIONS_MAX)
            .with_output_bytes(EXPANDED_MAX_BYTES)
            .with_function_output(TEMPLATE_MAX_BYTES);
        let mut template = Template::with_limits(limits);
        template.add_func("join", join);
        template.add_func("index", index);
        let result = template.parse(text).map(|()| Rc::new(template)).map_err(|error| error.to_string());
        cache.entry(text.to_owned()).or_insert(result).clone()
    })
}

fn data(context: &Context) -> Value {
    let object = |fields: &[(&str, Value)]| {
        Value::Object(fields.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect())
    };
    let name = format!("{}_{}", context.stack, context.service);
    let slot = if context.spec.mode == ServiceMode::Global { context.node_id } else { context.replica };
    let own = context.spec.service_labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let labels = own.chain([
        ("com.docker.stack.namespace", context.stack),
        ("com.docker.stack.image", context.spec.image.as_deref().unwrap_or_default()),
    ]);
    let labels = Value::Map(labels.map(|(key, value)| (key.to_owned(), value.into())).collect());
    let platform = object(&[("Architecture", context.architecture.into()), ("OS", "linux".into())]);
    let task_name = format!("{name}.{slot}.{}", context.task_id);
    let service = [("ID", context.service_id.to_string().into()), ("Name", name.into()), ("Labels", labels)];
    let node =
        [("ID", context.node_id.to_string().into()), ("Hostname", context.hostname.into()), ("Platform", platform)];
    let task = [("ID", context.task_id.into()), ("Name", task_name.into()), ("Slot", slot.to_string().into())];
    object(&[("Service", object(&service)), ("Node", object(&node)), ("Task", object(&task))])
}

/// `join SEPARATOR WORD...`
fn join(arguments: &[Value]) -> Result<Value, FuncError> {
    let (separator, words) = arguments.split_first().ok_or_else(|| FuncError::AtLeastXArgs("join".into(), 1))?;
    let separator = separator.to_string();
    if separator.len().saturating_mul(words.len()) > TEMPLATE_MAX_BYTES {
        return Err(FuncError::Generic("the result of `join` is too long".into()));
    }
    Ok(words.iter().map(Value::to_string).collect::<Vec<_>>().join(&separator).into())
}

/// Go's `index`. The only map holds strings, so a missing key yields an empty string.
fn index(arguments: &[Value]) -> Result<Value, FuncError> {
    gtmpl_ng::funcs::index(arguments).map(|value| if matches!(value, Value::NoValue) { "".into() } else { value })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(text: &str, mode: ServiceMode) -> String {
        let service_labels = [("tier".to_owned(), "back".to_owned())].into();
        let context = Context {
            stack: "shop",
            service: "db",
            service_id: 7,
            spec: &ServiceSpec { mode, service_labels, ..ServiceSpec::default() },
            node_id: 12,
            hostname: "h1",
            architecture: "aarch64",
            task_id: "41",
            replica: 3,
        };
        expand(text, &context).into_owned()
    }

    #[test]
    fn every_swarm_field_is_expanded() {
        for (text, expected) in [
            ("{{.Service.ID}} {{.Service.Name}} {{.Service.Labels.tier}}", "7 shop_db back"),
            ("{{.Node.ID}} {{ .Node.Hostname }}", "12 h1"),
            ("{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/aarch64"),
            ("{{.Task.ID}} {{.Task.Name}} {{.Task.Slot}}", "41 shop_db.3.41 3"),
            (r#"{{ index .Service.Labels "com.docker.stack.namespace" }}_db"#, "shop_db"),
            (r#"[{{ index .Service.Labels "missing" }}]"#, "[]"),
            (r#"{{join "-" .Node.Hostname .Task.Slot}}"#, "h1-3"),
            (r#"{{if eq .Task.Slot "3"}}last{{else}}other{{end}}"#, "last"),
            (r#"{{"{{"}}.Name}}"#, "{{.Name}}"),
        ] {
            assert_eq!(expanded(text, ServiceMode::default()), expected, "{text}");
        }
    }

    #[test]
    fn the_slot_of_a_global_service_is_the_node_id() {
        assert_eq!(expanded("{{.Task.Slot}}", ServiceMode::Global), "12");
    }

    #[test]
    fn invalid_and_oversized_templates_stay_text() {
        let long = format!("{{{{.Task.Slot}}}}{}", "x".repeat(TEMPLATE_MAX_BYTES));
        let nested = format!("{{{{{}1{}}}}}", "(".repeat(4_000), ")".repeat(4_000));
        for text in [
            "{{.Node.Name}}",
            "{{ user }}",
            "{{.Task.Slot",
            "{{range 100000}}x{{end}}",
            r#"{{printf "%999999d" 1}}"#,
            r#"{{define "a"}}{{template "a"}}{{end}}{{template "a"}}"#,
            &long,
            &nested,
        ] {
            assert!(!is_template(text), "{text}");
            assert_eq!(expanded(text, ServiceMode::default()), text);
        }
        assert_eq!(validate("{{.Node.Name}}"), Err("it uses a field that Swarm does not define".to_owned()));
    }
}
