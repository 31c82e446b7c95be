//! Builds the source of a stack that has been loaded, and leaves out the values of its secrets.

use remuda_api::blob::Origin;
use remuda_api::source::{ComposeProject, ProjectFile, ProjectFileRole, StackSource};
use remuda_api::spec::StackSpec;

use crate::document::inputs::Inputs;
use crate::document::sources::{SourceFile, Sources};

/// The loader sets this variable to the name of the stack.
pub(super) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
/// Each input is searched for each secret. This limits the product, to a fraction of a second.
const SEARCH_MAX_BYTES: usize = 32 << 20;

/// `spec` has the contents of its secrets. The files of `project` are replaced, and its withheld variables stay withheld.
///
/// The error is the reason why the source cannot be stored.
pub(crate) fn capture(
    sources: &Sources,
    inputs: Inputs,
    spec: &StackSpec,
    mut project: ComposeProject,
) -> Result<StackSource, String> {
    let Some((first, overrides)) = sources.files.split_first().filter(|_| !inputs.is_entry) else {
        return Err("it is a catalog entry, whose answers can be passwords".into());
    };
    let input_bytes: usize = inputs.files.values().chain(inputs.variables.values().flatten()).map(String::len).sum();
    if (input_bytes + inputs.variables.len()).saturating_mul(spec.secrets.len()) > SEARCH_MAX_BYTES {
        return Err("it has too many secrets and variables".into());
    }
    let contents = spec.secrets.values().filter_map(|secret| str::from_utf8(&secret.content.as_ref()?.0).ok());
    let secrets: Vec<&str> = contents.map(str::trim).filter(|value| !value.is_empty()).collect();
    let is_secret = |origin: Origin, text: &str| {
        secrets.iter().any(|value| text.contains(value))
            || spec.secrets.values().any(|secret| secret.origin.as_ref() == Some(&origin))
    };
    let given = |role| move |file: &SourceFile| ProjectFile { path: file.path.clone(), role, text: file.text.clone() };
    project.files = overrides.iter().map(given(ProjectFileRole::Override)).collect();
    project.files.extend(sources.rancher.map(given(ProjectFileRole::Rancher)));
    for (path, text) in inputs.files {
        project.files.push(match !text.is_empty() && is_secret(Origin::File(path.clone()), &text) {
            true => ProjectFile { path, role: ProjectFileRole::Withheld, text: String::new() },
            false => ProjectFile { path, role: ProjectFileRole::Referenced, text },
        });
    }
    project.withheld_variables.retain(|name| inputs.variables.contains_key(name));
    project.withheld_variables.extend(inputs.ambiguous);
    let mut source = StackSource { text: first.text.clone(), project, ..StackSource::default() };
    for (name, value) in inputs.variables {
        let Some(value) = value.filter(|_| name != PROJECT_NAME) else { continue };
        if source.project.withheld_variables.contains(&name) || is_secret(Origin::Variable(name.clone()), &value) {
            source.project.withheld_variables.insert(name);
        } else {
            source.variables.insert(name, value);
        }
    }
    source.check().map(|()| source)
}
