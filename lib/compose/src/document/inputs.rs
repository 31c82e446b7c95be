//! The record of the variables and files that a stack was loaded from.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inputs {
    /// Each variable that was looked up, with None if it was not set. The content of a secret is not a look-up.
    pub(crate) variables: BTreeMap<String, Option<String>>,
    /// The variables that have different values in different files, as included projects can.
    pub(crate) ambiguous: BTreeSet<String>,
    /// The referenced files that exist, by absolute path.
    pub(crate) files: BTreeMap<String, String>,
    /// The stack is a catalog entry, whose answers can be passwords.
    pub(crate) is_entry: bool,
}

impl Inputs {
    pub(crate) fn add_variable(&mut self, name: &str, value: Option<&String>) {
        match self.variables.get(name) {
            None => drop(self.variables.insert(name.to_owned(), value.cloned())),
            Some(known) => self.ambiguous.extend((known.as_ref() != value).then(|| name.to_owned())),
        }
    }

    pub(crate) fn add_file(&mut self, path: &str, text: &str) {
        let known = self.files.entry(path.to_owned()).or_default();
        if known.is_empty() {
            known.push_str(text);
        }
    }
}
