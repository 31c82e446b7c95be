//! YAML text to the positioned tree: [`parse`].
//!
//! The scanner hands over events; here they become nodes, with anchors shared, merge keys applied, duplicate keys refused
//! and variables replaced. Everything built is counted against the context's budget, aliases at the weight of what they
//! repeat, so that an alias bomb is refused where it goes off.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::rc::Rc;

use granit_parser::{Event, ScalarStyle, ScanError, Span as ScanSpan, Tag};

use crate::document::context::{Context, File};
use crate::document::limits::{BRACKET_MARKS_MAX, EXPANDED_MAX_BYTES, NESTING_MAX, NODE_BYTES};
use crate::document::problem::{escaped, shown};
use crate::document::report::Place;
use crate::document::value::{Entry, Node, Over, Span, Value};
use crate::keys::rancher::is_in_catalog;
use crate::variables::interpolate;
use crate::yaml::hint::{hint, pasted};
use crate::yaml::lines::Lines;
use crate::yaml::mapping::{Key, MapFrame};
use crate::yaml::{brackets, events};

/// Compose's tags for several files.
const RESET: &str = "!reset";
const OVERRIDE: &str = "!override";

/// The tree of each document of file `file`, at least one; None when it is no YAML or breaks a limit (reported).
pub(crate) fn documents(file: u32, context: &mut Context) -> Option<Vec<Rc<Node>>> {
    let File { text, defaults, .. } = context.files[file as usize].clone();
    let mut builder = Builder::new(file, &text, defaults);
    if let Some(at) = brackets::first_overfull(&text) {
        builder.overfull(at, context);
        return None;
    }
    let stopped = events::for_each(&text, |event, span| match builder.event(event, span, context) {
        Ok(()) => ControlFlow::Continue(()),
        Err(stop) => ControlFlow::Break(stop),
    });
    if stopped.unwrap_or_else(|error| Some(builder.syntax(&error, context))).is_some() {
        return None;
    }
    let start = Span { file, line: 1, column: 1, ..Span::default() };
    builder.roots.retain(|root| !matches!(root.value, Value::Null));
    Some(if builder.roots.is_empty() { vec![Rc::new(Node::new(start, Value::Null))] } else { builder.roots })
}

/// The tree of a Rancher file, which has one document.
pub(crate) fn parse(file: u32, context: &mut Context) -> Option<Rc<Node>> {
    let roots = documents(file, context)?;
    if let Some(second) = roots.get(1) {
        let message = "a second document begins here, and this file can have only one: remove the `---`";
        context.report.problem(Place { span: second.span, field: String::new() }, message);
    }
    roots.into_iter().next()
}

/// Parsing cannot go on; the reason has been reported.
struct Stop;

struct Builder<'t> {
    file: u32,
    lines: Lines<'t>,
    /// Variables of this file that are set nowhere else.
    defaults: Rc<BTreeMap<String, String>>,
    frames: Vec<Frame>,
    anchors: HashMap<usize, Rc<Node>>,
    roots: Vec<Rc<Node>>,
    /// Last line reported for a tab, so that it is reported once.
    tab_line: u32,
}

/// A list or map whose end has not come yet.
struct Frame {
    span: Span,
    anchor: usize,
    /// Written with brackets: indentation means nothing inside.
    is_flow: bool,
    over: Over,
    items: Items,
}

enum Items {
    List(Vec<Rc<Node>>),
    Map(MapFrame),
}

impl<'t> Builder<'t> {
    fn new(file: u32, text: &'t str, defaults: Rc<BTreeMap<String, String>>) -> Self {
        let (lines, frames) = (Lines::new(file, text), Vec::new());
        Self { file, lines, defaults, frames, anchors: HashMap::new(), roots: Vec::new(), tab_line: 0 }
    }

    fn event(&mut self, event: Event, span: ScanSpan, context: &mut Context) -> Result<(), Stop> {
        let span = self.span(span);
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                // The lines of a block scalar are text, and it begins with them.
                if !matches!(style, ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. }) {
                    self.check_tab(span, context);
                }
                let value = self.scalar(&text, style, tag.as_deref(), span, context);
                let (over, has_variables) = (over(tag.as_deref(), context), text.contains('$'));
                let node = Node { over, has_variables, ..Node::new(span, value) };
                self.spend(node.weight_bytes, span, context)?;
                self.add(Rc::new(node), anchor, context);
                Ok(())
            }
            Event::Alias { anchor_id, .. } => self.alias(anchor_id, span, context),
            Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                self.open(Items::List(Vec::new()), anchor, tag.as_deref(), span, context)
            }
            Event::MappingStart { anchor_id: anchor, tag, .. } => {
                self.open(Items::Map(MapFrame::default()), anchor, tag.as_deref(), span, context)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.close(context),
            _ => Ok(()),
        }
    }

    fn scalar(
        &mut self,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        span: Span,
        context: &mut Context,
    ) -> Value {
        let is_text_by_tag = match tag {
            Some(tag) => self.check_tag(tag, span, context),
            None => false,
        };
        let plain = matches!(style, ScalarStyle::Plain { .. }) && !is_text_by_tag;
        if !is_text_by_tag && is_null(text, style) {
            return Value::Null;
        }
        let is_for_people = || context.is_rancher(self.file) && is_in_catalog(&self.path());
        if !text.contains('$') || context.is_literal || (self.expects_key() && !context.is_entry) || is_for_people() {
            return Value::Text { text: text.into(), plain };
        }
        let look_up = |name: &str| context.recorded(name, context.env.get(name).or_else(|| self.defaults.get(name)));
        match interpolate::expand_as(text, context.dialect, &look_up, context.bytes_left) {
            Ok(expanded) => {
                for name in &expanded.unset {
                    let name = shown(name);
                    let message = format!(
                        "variable {name} is not set and expands to an empty string: set it, or add a default with `:-`"
                    );
                    context.report.notice(self.place(span), message);
                }
                for message in expanded.overlooked {
                    context.report.deploy_problem(self.place(span), message);
                }
                Value::Text { text: expanded.text.into(), plain }
            }
            Err(message) => {
                self.problem(span, message, context);
                Value::Broken
            }
        }
    }

    /// True if the tag makes the scalar text. Reports tags we do not know.
    fn check_tag(&mut self, tag: &Tag, span: Span, context: &mut Context) -> bool {
        let name = tag.to_string();
        if matches!(name.as_str(), RESET | OVERRIDE) {
            if context.is_rancher(self.file) {
                let message = format!("`{name}` is supported only in Compose files: remove it");
                self.problem(span, message, context);
            }
            return false;
        }
        if !tag.is_yaml_core_schema() && name != "!" {
            self.problem(span, format!("unknown YAML tag {}: remove it", shown(&name)), context);
        }
        !tag.is_yaml_core_schema() || tag.suffix() == "str"
    }

    fn alias(&mut self, anchor: usize, span: Span, context: &mut Context) -> Result<(), Stop> {
        self.check_tab(span, context);
        let Some(node) = self.anchors.get(&anchor).cloned() else {
            self.problem(
                span,
                "this alias refers to the value that contains it: replace the alias with a value",
                context,
            );
            return Err(Stop);
        };
        if self.frames.len() as u32 + node.depth > NESTING_MAX {
            return Err(self.too_deep(span, context));
        }
        self.spend(node.weight_bytes, span, context)?;
        self.add(node, 0, context);
        Ok(())
    }

    fn open(
        &mut self,
        items: Items,
        anchor: usize,
        tag: Option<&Tag>,
        span: Span,
        context: &mut Context,
    ) -> Result<(), Stop> {
        if let Some(tag) = tag {
            self.check_tag(tag, span, context);
        }
        if self.frames.len() as u32 >= NESTING_MAX {
            return Err(self.too_deep(span, context));
        }
        // Looking at the text comes second: it walks the line, and a line of brackets may hold very many.
        let is_flow =
            self.frames.last().is_some_and(|frame| frame.is_flow) || self.lines.from(span).starts_with(['[', '{']);
        self.frames.push(Frame { span, anchor, is_flow, over: over(tag, context), items });
        self.spend(NODE_BYTES, span, context)
    }

    fn close(&mut self, context: &mut Context) -> Result<(), Stop> {
        let Some(frame) = self.frames.pop() else {
            return Ok(());
        };
        let value = match frame.items {
            Items::List(items) => Value::List(items),
            Items::Map(map) => Value::Map(map.finish()),
        };
        let node = Rc::new(Node { over: frame.over, ..Node::new(frame.span, value) });
        if self.frames.len() as u32 + node.depth > NESTING_MAX {
            return Err(self.too_deep(frame.span, context));
        }
        self.add(node, frame.anchor, context);
        Ok(())
    }

    /// Puts a finished node where it belongs: into a list, a map (as key or value), or at the root.
    fn add(&mut self, node: Rc<Node>, anchor: usize, context: &mut Context) {
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        let fault = match self.frames.last_mut() {
            None => {
                self.roots.push(node);
                return;
            }
            Some(Frame { items: Items::List(items), .. }) => {
                items.push(node);
                return;
            }
            Some(Frame { items: Items::Map(map), .. }) => match map.key.take() {
                None => map.take_key_in(&node, context).map(|message| (node.span, message)),
                Some(Key::Name(key, key_span)) => {
                    map.entries.push(Entry { key, key_span, value: node });
                    None
                }
                Some(Key::Merge) => map.take_merge(&node).map(|message| (node.span, message)),
                Some(Key::Ignore) => None,
            },
        };
        if let Some((span, message)) = fault {
            self.problem(span, message, context);
        }
    }

    /// The next scalar is a key of a map.
    fn expects_key(&self) -> bool {
        matches!(self.frames.last(), Some(Frame { items: Items::Map(map), .. }) if map.key.is_none())
    }

    fn spend(&mut self, bytes: usize, span: Span, context: &mut Context) -> Result<(), Stop> {
        if context.spend(bytes) {
            return Ok(());
        }
        let limit_mib = EXPANDED_MAX_BYTES / 1024 / 1024;
        let message = format!(
            "the file exceeds {limit_mib} MiB after expanding aliases and variables: use fewer aliases, or split the \
             stack"
        );
        self.problem(span, message, context);
        Err(Stop)
    }

    fn overfull(&self, at_bytes: usize, context: &mut Context) {
        let message = format!(
            "more than {BRACKET_MARKS_MAX} items inside one pair of brackets: use a block list, with one `- ` item \
             per line"
        );
        self.problem_at(self.lines.span_at(at_bytes), String::new(), message, context);
    }

    fn too_deep(&mut self, span: Span, context: &mut Context) -> Stop {
        let message = format!("nested deeper than the limit of {NESTING_MAX} levels: flatten the structure");
        self.problem(span, message, context);
        Stop
    }

    /// Outside brackets a tab in the indentation is refused even where the scanner lets it pass.
    fn check_tab(&mut self, span: Span, context: &mut Context) {
        let is_block = self.frames.last().is_some_and(|frame| !frame.is_flow);
        if is_block && span.line != self.tab_line {
            self.report_tab(span.line, context);
        }
    }

    /// Reports line `line` (from 1) if its indentation holds a tab; true if it does.
    fn report_tab(&mut self, line: u32, context: &mut Context) -> bool {
        let Some(tab) = self.lines.tab_in_indentation(line) else {
            return false;
        };
        self.tab_line = line;
        if !context.report.is_full() {
            let span = self.lines.span_at(tab);
            self.problem_at(
                span,
                String::new(),
                "a tab indents this line: YAML requires spaces for indentation",
                context,
            );
        }
        true
    }

    /// Reports what the scanner could not read; lines indented with tabs, if any lead up to it, are the better explanation.
    fn syntax(&mut self, error: &ScanError, context: &mut Context) -> Stop {
        let at = ScanSpan::empty(*error.marker());
        let error_line = at.start.line().max(1) as u32;
        let is_reported = self.tab_line > 0 && (error_line - 1..=error_line).contains(&self.tab_line);
        let has_tab = is_reported || (error_line.max(2) - 1..=error_line).any(|line| self.report_tab(line, context));
        let mut line = 1;
        while has_tab && line <= self.lines.count() && !context.report.is_full() {
            self.report_tab(line, context);
            line += 1;
        }
        if !has_tab {
            let info: String = error.info().chars().flat_map(escaped).collect();
            let advice = pasted(&context.files[self.file as usize].text, error_line).unwrap_or_else(|| hint(&info));
            let message = format!("not valid YAML: {info}{advice}");
            let span = self.span(at);
            self.problem_at(span, String::new(), message, context);
        }
        Stop
    }

    fn problem(&mut self, span: Span, message: impl Into<String>, context: &mut Context) {
        let field = if context.report.is_full() { String::new() } else { self.path() };
        self.problem_at(span, field, message, context);
    }

    fn problem_at(&self, span: Span, field: String, message: impl Into<String>, context: &mut Context) {
        context.report.problem(Place { span, field }, message);
    }

    fn place(&self, span: Span) -> Place {
        Place { span, field: self.path() }
    }

    /// The path of the value being read, as `Field` prints it.
    fn path(&self) -> String {
        let mut path = String::new();
        for frame in &self.frames {
            match &frame.items {
                Items::List(items) => path += &format!("[{}]", items.len()),
                Items::Map(MapFrame { key: Some(Key::Name(key, _)), .. }) => {
                    crate::document::field::push_key(&mut path, key)
                }
                Items::Map(_) => {}
            }
        }
        path
    }

    fn span(&self, span: ScanSpan) -> Span {
        Span {
            file: self.file,
            start_chars: span.start.index() as u32,
            end_chars: span.end.index() as u32,
            line: span.start.line().max(1) as u32,
            column: span.start.col() as u32 + 1,
        }
    }
}

/// Does a scalar of no tag stand for nothing?
pub(crate) fn is_null(text: &str, style: ScalarStyle) -> bool {
    matches!(style, ScalarStyle::Plain { .. }) && matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

/// What the tag of a value says about the one under it.
fn over(tag: Option<&Tag>, context: &mut Context) -> Over {
    let over = match tag.map(Tag::to_string).as_deref() {
        Some(OVERRIDE) => Over::Replaces,
        Some(RESET) => Over::Removes,
        _ => Over::Joins,
    };
    context.has_tags |= over != Over::Joins;
    over
}
