//! `${VAR}` in values, by Compose's rules: [`expand`].

use std::collections::BTreeSet;

use crate::document::limits::INTERPOLATION_DEPTH_MAX;
use crate::document::problem::{plain_shown, shown};
use crate::document::sources::Dialect;

/// A value with its variables replaced.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Expanded {
    pub text: String,
    /// Variables that are not set and have no default; empty text stands for them.
    pub unset: BTreeSet<String>,
    /// Errors for the required variables that [`expand_as`] replaced with empty text.
    pub overlooked: Vec<String>,
}

/// Replaces `$V`, `${V}`, `${V:-default}`, `${V-default}`, `${V:?message}`, `${V?message}`, `${V:+other}`, `${V+other}`;
/// defaults may hold variables again. `$$` is a dollar, and so is a `$` that no name follows.
/// With `:` an empty value counts as not set.
///
/// Errors with a message when the form is wrong, a required variable is missing, or the text would exceed `max_bytes`.
pub(crate) fn expand(text: &str, look_up: LookUp, max_bytes: usize) -> Result<Expanded, String> {
    expand_as(text, Dialect::Compose, look_up, max_bytes)
}

/// Like [`expand`]. `docker stack` overlooks a missing required variable if another variable follows it in the value, or if
/// its message contains a `-`. In that dialect, such an error is returned in [`Expanded::overlooked`].
pub(crate) fn expand_as(text: &str, dialect: Dialect, look_up: LookUp, max_bytes: usize) -> Result<Expanded, String> {
    let mut expander = Expander { look_up, max_bytes, dialect, unset: BTreeSet::new(), overlooked: Vec::new() };
    let text = expander.text(text, 0)?;
    Ok(Expanded { text, unset: expander.unset, overlooked: expander.overlooked })
}

/// The value of a variable.
pub(crate) type LookUp<'a> = &'a dyn Fn(&str) -> Option<&'a String>;

struct Expander<'a> {
    look_up: LookUp<'a>,
    max_bytes: usize,
    dialect: Dialect,
    unset: BTreeSet<String>,
    overlooked: Vec<String>,
}

impl Expander<'_> {
    fn text(&mut self, text: &str, depth: u32) -> Result<String, String> {
        if depth > INTERPOLATION_DEPTH_MAX {
            return Err(format!(
                "variables are nested more than {INTERPOLATION_DEPTH_MAX} levels deep: use fewer levels"
            ));
        }
        let mut out = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            self.push(&mut out, before)?;
            rest = self.variable(after, depth, &mut out)?;
        }
        self.push(&mut out, rest)?;
        Ok(out)
    }

    /// Replaces what follows a dollar; returns the text behind it.
    fn variable<'t>(&mut self, after: &'t str, depth: u32, out: &mut String) -> Result<&'t str, String> {
        if let Some(rest) = after.strip_prefix('$') {
            self.push(out, "$")?;
            return Ok(rest);
        }
        if let Some(braced) = after.strip_prefix('{') {
            let end =
                closing_brace(braced).ok_or_else(|| format!("{} has no closing brace", shown(&format!("${after}"))))?;
            let value = self.braced(&braced[..end], &braced[end + 1..], depth)?;
            self.push(out, &value)?;
            return Ok(&braced[end + 1..]);
        }
        match name_len(after) {
            0 => self.push(out, "$").map(|()| after),
            len => {
                let value = self.plain(&after[..len]);
                self.push(out, &value)?;
                Ok(&after[len..])
            }
        }
    }

    fn braced(&mut self, inner: &str, rest: &str, depth: u32) -> Result<String, String> {
        let (name, operation) = inner.split_at(name_len(inner));
        if name.is_empty() {
            return Err(format!("{} has no variable name", shown(&format!("${{{inner}}}"))));
        }
        let (empty_is_unset, operation) = match operation.strip_prefix(':') {
            Some(rest) => (true, rest),
            None => (false, operation),
        };
        let set = (self.look_up)(name).filter(|value| !(empty_is_unset && value.is_empty()));
        let mut operands = operation.chars();
        match (operands.next(), set) {
            (None, _) if !empty_is_unset => Ok(self.plain(name)),
            (Some('-' | '?'), Some(value)) => Ok(value.clone()),
            (Some('-'), None) | (Some('+'), Some(_)) => self.text(operands.as_str(), depth + 1),
            (Some('+'), None) => Ok(String::new()),
            (Some('?'), None) if self.dialect == Dialect::Swarm && (inner.contains('-') || rest.contains('$')) => {
                let message = self.missing(name, operands.as_str(), depth)?;
                self.overlooked.push(message);
                Ok(String::new())
            }
            (Some('?'), None) => Err(self.missing(name, operands.as_str(), depth)?),
            _ => Err(format!(
                "{} is not valid variable syntax: expected `${{NAME}}`, or `-`, `?` or `+` (with or without `:`) \
                 after the name",
                shown(&format!("${{{inner}}}"))
            )),
        }
    }

    fn missing(&mut self, name: &str, message: &str, depth: u32) -> Result<String, String> {
        let message = self.text(message, depth + 1)?;
        Ok(match message.as_str() {
            "" => format!("variable {} is required and not set: set it", shown(name)),
            text => format!("variable {} is required: {}", shown(name), plain_shown(text)),
        })
    }

    fn plain(&mut self, name: &str) -> String {
        match (self.look_up)(name) {
            Some(value) => value.clone(),
            None => {
                self.unset.insert(name.to_owned());
                String::new()
            }
        }
    }

    fn push(&self, out: &mut String, text: &str) -> Result<(), String> {
        if out.len() + text.len() > self.max_bytes {
            return Err("the file is too large after expanding variables: use shorter values".to_owned());
        }
        out.push_str(text);
        Ok(())
    }
}

/// Length of the variable name `text` begins with: a letter or `_`, then letters, digits, `_`.
fn name_len(text: &str) -> usize {
    match text.bytes().next() {
        Some(first) if !first.is_ascii_digit() => {
            text.bytes().take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count()
        }
        _ => 0,
    }
}

/// Where the brace that was open before `text` closes. If the braces do not balance, Compose takes the last one.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'{' => open += 1,
            b'}' if open == 1 => return Some(at),
            b'}' => open -= 1,
            _ => {}
        }
    }
    text.rfind('}')
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const MAX_BYTES: usize = 64;

    fn expanded(text: &str) -> Result<String, String> {
        let env = [("SET", "value"), ("EMPTY", ""), ("_9", "nine")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        let env = BTreeMap::from(env);
        expand(text, &|name| env.get(name), MAX_BYTES).map(|expanded| expanded.text)
    }

    #[test]
    fn every_form_of_a_variable_is_replaced() {
        for (text, expected) in [
            ("no variable", "no variable"),
            ("$SET-x ${SET}x $_9", "value-x valuex nine"),
            ("$$SET $${SET} $$$SET", "$SET ${SET} $value"),
            ("${NONE:-d} ${EMPTY:-d} ${SET:-d}", "d d value"),
            ("${NONE-d} [${EMPTY-d}] ${SET-d}", "d [] value"),
            ("[${NONE:+o}] [${EMPTY:+o}] [${SET:+o}]", "[] [] [o]"),
            ("[${NONE+o}] [${EMPTY+o}] [${SET+o}]", "[] [o] [o]"),
            ("${SET:?must} [${EMPTY?must}]", "value []"),
            ("${A:-${B:-${SET}}}!", "value!"),
            ("${A:-$${B}}", "${B}"),
            ("${NONE}", ""),
            ("cost: $5 $", "cost: $5 $"),
            ("grün $SET ü", "grün value ü"),
        ] {
            assert_eq!(expanded(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_wrong_form_says_what_to_write() {
        for (text, part) in [
            ("${", "no closing brace"),
            ("${SET", "no closing brace"),
            ("${}", "no variable name"),
            ("${1}", "no variable name"),
            ("${SET!x}", "not valid variable syntax"),
            ("${SET:}", "not valid variable syntax"),
            ("${NONE:?give a port}", "variable `NONE` is required: give a port"),
            ("${NONE?}", "required and not set"),
            ("${EMPTY:?}", "required and not set"),
        ] {
            let message = expanded(text).expect_err(text);
            assert!(message.contains(part), "{text}: {message}");
        }
    }

    #[test]
    fn growth_and_depth_are_bounded() {
        assert!(expanded(&"$SET".repeat(100)).is_err());
        assert!(expanded(&format!("{}{}", "${A:-".repeat(20), "}".repeat(20))).is_err());
    }

    #[test]
    fn unset_variables_are_named_once() {
        let expanded = expand("$B $A ${B} ${C:-}", &|_| None, MAX_BYTES).expect("good");
        assert_eq!(expanded.unset.into_iter().collect::<Vec<_>>(), ["A", "B"]);
    }
}
