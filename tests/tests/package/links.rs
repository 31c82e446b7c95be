//! Checks that every relative link in the Markdown files leads to a file, and to a heading if it names one.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use std::fs;
use std::path::{Path, PathBuf};

fn pages(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let visit = |path: PathBuf| match path.file_name().unwrap().to_str().unwrap() {
        name if name.starts_with('.') || name == "target" || name == "node_modules" => Vec::new(),
        name if name.ends_with(".md") => vec![path],
        _ if path.is_dir() => pages(&path),
        _ => Vec::new(),
    };
    entries.flat_map(visit).collect()
}

/// The anchors that GitHub gives to the headings.
fn anchors(text: &str) -> Vec<String> {
    let (mut anchors, mut heading) = (Vec::new(), None::<String>);
    for event in Parser::new(text) {
        match (event, &mut heading) {
            (Event::Start(Tag::Heading { .. }), _) => heading = Some(String::new()),
            (Event::Text(words) | Event::Code(words), Some(heading)) => heading.push_str(&words),
            (Event::End(TagEnd::Heading(_)), _) => anchors.extend(heading.take()),
            _ => {}
        }
    }
    let is_dropped = |c: char| !c.is_alphanumeric() && !" -_".contains(c);
    anchors.iter().map(|heading| heading.to_lowercase().replace(is_dropped, "").replace(' ', "-")).collect()
}

fn is_broken(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let has_anchor =
        || fs::read_to_string(&target).is_ok_and(|text| anchors(&text).iter().any(|found| found == anchor));
    !target.exists() || !(anchor.is_empty() || has_anchor())
}

#[test]
fn every_link_in_the_docs_leads_somewhere() {
    let (mut broken, mut count) = (Vec::new(), 0);
    for page in pages(&crate::repository("")) {
        for event in Parser::new_ext(&fs::read_to_string(&page).unwrap(), Options::ENABLE_TABLES) {
            if let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event
                && !dest_url.split('/').next().is_some_and(|first| first.contains(':'))
            {
                count += 1;
                broken.extend(is_broken(&page, &dest_url).then(|| format!("{}: {dest_url}", page.display())));
            }
        }
    }
    assert!(count > 100, "only {count} links were found");
    assert_eq!(broken, Vec::<String>::new());
}
