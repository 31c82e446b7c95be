//! The parser of Traefik's router rules, such as ``Host(`example.com`) && PathPrefix(`/api`)``.

use crate::Rule;

const RULE_MAX_BYTES: usize = 16 << 10;
/// Bounds recursion here, and keeps a stored rule within the nesting limit of JSON parsers.
const DEPTH_MAX: usize = 12;

/// The versions differ in patterns: v2 has `{name:regex}` templates, and v3 has regular expressions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    V2,
    V3,
}

/// Parses a rule of either version. An argument is a v2 template if it contains `{name}` or `{name:regex}`.
pub fn parse(text: &str) -> Result<Rule, String> {
    parse_with(text, None)
}

pub fn parse_as(text: &str, syntax: Syntax) -> Result<Rule, String> {
    parse_with(text, Some(syntax))
}

fn parse_with(text: &str, syntax: Option<Syntax>) -> Result<Rule, String> {
    if text.len() > RULE_MAX_BYTES {
        return Err(format!("a rule can have at most {RULE_MAX_BYTES} bytes"));
    }
    let mut parser = Parser { text, rest: text, syntax };
    let rule = parser.alternatives(0)?;
    if !parser.rest.trim_start().is_empty() {
        return Err(parser.expected("&& or ||"));
    }
    crate::condition::Condition::new(&rule)?;
    Ok(rule)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    syntax: Option<Syntax>,
}

impl Parser<'_> {
    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn require(&mut self, token: &str) -> Result<(), String> {
        if self.take(token) { Ok(()) } else { Err(self.expected(&format!("\"{token}\""))) }
    }

    fn expected(&self, what: &str) -> String {
        let column = self.text[..self.text.len() - self.rest.len()].chars().count() + 1;
        format!("expected {what} at column {column} of the rule")
    }

    fn alternatives(&mut self, depth: usize) -> Result<Rule, String> {
        let mut alternatives = Vec::new();
        loop {
            let mut operands = vec![self.operand(depth)?];
            while self.take("&&") {
                operands.push(self.operand(depth)?);
            }
            alternatives.push(Rule::and(operands));
            if !self.take("||") {
                return Ok(Rule::or(alternatives));
            }
        }
    }

    fn operand(&mut self, depth: usize) -> Result<Rule, String> {
        if depth > DEPTH_MAX {
            return Err(format!("the rule is nested more than {DEPTH_MAX} levels deep"));
        }
        if self.take("!") {
            return Ok(Rule::Not(Box::new(self.operand(depth + 1)?)));
        }
        if self.take("(") {
            let rule = self.alternatives(depth + 1)?;
            return self.require(")").map(|()| rule);
        }
        let length = self.rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        if length == 0 {
            return Err(self.expected("a matcher such as Host(`example.com`)"));
        }
        let (name, rest) = self.rest.split_at(length);
        self.rest = rest;
        self.require("(")?;
        let mut arguments = vec![self.string()?];
        while self.take(",") && !self.rest.trim_start().starts_with(')') {
            arguments.push(self.string()?);
        }
        self.require(")")?;
        matcher(name, arguments, self.syntax)
    }

    /// A Go string literal: raw in backticks, or in double quotes with `\\` and `\"`.
    fn string(&mut self) -> Result<String, String> {
        if self.take("`") {
            let (value, rest) = self.rest.split_once('`').ok_or_else(|| self.expected("a closing backtick"))?;
            self.rest = rest;
            return Ok(value.to_owned());
        }
        if !self.take("\"") {
            return Err(self.expected("a value in backticks"));
        }
        let mut value = String::new();
        let mut chars = self.rest.chars();
        loop {
            match chars.next().ok_or_else(|| self.expected("a closing quote"))? {
                '"' => break,
                '\\' => {
                    let escaped = chars.next().filter(|next| matches!(next, '\\' | '"'));
                    value.push(escaped.ok_or_else(|| self.expected("backticks around a value with backslashes"))?);
                }
                other => value.push(other),
            }
        }
        self.rest = chars.as_str();
        Ok(value)
    }
}

fn matcher(name: &str, arguments: Vec<String>, syntax: Option<Syntax>) -> Result<Rule, String> {
    let kind = name.to_ascii_lowercase();
    if matches!(kind.as_str(), "header" | "headers" | "headerregexp" | "headersregexp") {
        let [name, value] =
            <[String; 2]>::try_from(arguments).map_err(|_| format!("{name} takes a name and a value"))?;
        let is_regex = kind.ends_with("regexp");
        return Ok(if is_regex { Rule::HeaderRegex { name, regex: value } } else { Rule::Header { name, value } });
    }
    if kind == "query" || kind == "queryregexp" {
        return query(name, &arguments, syntax);
    }
    let is_template = |text: &str| syntax != Some(Syntax::V3) && has_variable(text);
    let one = |text: String| {
        Ok(match kind.as_str() {
            "hostsni" | "host" if text == "*" => Rule::Always,
            "host" | "hostheader" | "hostsni" => Rule::Host(text.trim_end_matches('.').to_ascii_lowercase()),
            "hostregexp" | "hostsniregexp" if is_v2_host(&text, syntax) => {
                Rule::HostRegex(template(&text, "[^.]+")? + "$")
            }
            "hostregexp" | "hostsniregexp" => Rule::HostRegex(text),
            "path" if is_template(&text) => Rule::PathRegex(template(&text, "[^/]+")? + "$"),
            "pathprefix" if is_template(&text) => Rule::PathRegex(template(&text, "[^/]+")?),
            "path" => Rule::Path(text),
            "pathprefix" => Rule::PathPrefix(text),
            "pathregexp" => Rule::PathRegex(text),
            "alpn" => Rule::Alpn(text),
            "method" => Rule::Method(text.to_ascii_uppercase()),
            "clientip" => Rule::ClientIp(text.parse().map_err(|_| format!("{text:?} is not an address or a range"))?),
            _ => return Err(format!("the matcher {name} is not supported")),
        })
    };
    arguments.into_iter().map(one).collect::<Result<_, String>>().map(Rule::or)
}

/// v3 takes a name and a value. v2 takes any number of `name=value`, which must all match.
fn query(matcher: &str, arguments: &[String], syntax: Option<Syntax>) -> Result<Rule, String> {
    let is_regex = matcher.eq_ignore_ascii_case("queryregexp");
    let is_v2 = syntax.map_or_else(|| arguments.iter().all(|text| text.contains('=')), |syntax| syntax == Syntax::V2);
    let pair = |text: &String| {
        let (name, value) = text.split_once('=').ok_or_else(|| format!("{text:?} must have the form name=value"))?;
        Ok(match value {
            "" => Rule::QueryRegex { name: name.into(), regex: String::new() },
            _ if has_variable(value) => Rule::QueryRegex { name: name.into(), regex: template(value, ".*")? + "$" },
            _ => Rule::Query { name: name.into(), value: value.into() },
        })
    };
    match arguments {
        _ if is_v2 && !is_regex => arguments.iter().map(pair).collect::<Result<_, String>>().map(Rule::and),
        [name] => Ok(Rule::Query { name: name.clone(), value: String::new() }),
        [name, regex] if is_regex => Ok(Rule::QueryRegex { name: name.clone(), regex: regex.clone() }),
        [name, value] => Ok(Rule::Query { name: name.clone(), value: value.clone() }),
        _ => Err(format!("{matcher} takes a name and a value")),
    }
}

/// A plain name is read as v2 does, because v3 would also match it inside a longer name.
fn is_v2_host(text: &str, syntax: Option<Syntax>) -> bool {
    syntax.map_or_else(|| has_variable(text) || crate::rule::is_host_name(text), |syntax| syntax == Syntax::V2)
}

/// In a regular expression, a brace is followed by a digit or a comma.
fn has_variable(text: &str) -> bool {
    text.split('{').skip(1).any(|rest| rest.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_'))
}

/// Converts a v2 template to an expression that is anchored at its start. `default` is the pattern of `{name}`.
fn template(text: &str, default: &str) -> Result<String, String> {
    let mut pattern = String::from("^");
    let mut rest = text;
    while let Some((literal, after)) = rest.split_once('{') {
        let mut depth = 1;
        let end = after.find(|c| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            depth == 0
        });
        let end = end.ok_or_else(|| format!("{text:?} has unbalanced braces"))?;
        let variable = after[..end].split_once(':').map_or(default, |(_, variable)| variable);
        pattern += &format!("{}(?:{variable})", regex::escape(literal));
        rest = &after[end + 1..];
    }
    Ok(pattern + &regex::escape(rest))
}
