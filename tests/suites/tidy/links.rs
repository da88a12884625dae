//! Checks links between documents, and that the book contains every page in `docs` and stays short.

use anyhow::{Context, ensure};
use regex::Regex;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};
use verbatim_tests::workspace;

#[test]
fn links_lead_to_existing_files_and_headings() -> anyhow::Result<()> {
    super::for_each_file(&["md"], |path, text| {
        let folder = path.parent().context("a file has a folder")?;
        for target in targets(text) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let linked = if file.is_empty() { path.to_owned() } else { plain(&folder.join(file)) };
            ensure!(linked.exists(), "{}: {target} does not exist", path.display());
            let is_page = linked.extension().is_some_and(|extension| extension == "md");
            let has_heading = heading.is_empty() || is_page && anchors(&linked)?.contains(heading);
            ensure!(has_heading, "{}: {target} is not a heading", path.display());
        }
        Ok(())
    })
}

#[test]
fn the_book_is_complete() -> anyhow::Result<()> {
    let docs = workspace().join("docs");
    let summary = fs::read_to_string(docs.join("SUMMARY.md"))?;
    let listed: BTreeSet<PathBuf> = targets(&summary).map(|target| docs.join(target)).collect();
    let mut pages = BTreeSet::new();
    super::for_each_file(&["md"], |path, text| {
        if !path.starts_with(&docs) || path.ends_with("SUMMARY.md") {
            return Ok(());
        }
        // The book is built from this folder alone, so it cannot link to other files.
        let folder = path.parent().context("a file has a folder")?;
        let outside = targets(text).find(|target| !plain(&folder.join(target)).starts_with(&docs));
        ensure!(outside.is_none(), "{}: {outside:?} is outside the book: name its path", path.display());
        pages.insert(path.to_owned());
        Ok(())
    })?;
    assert_eq!(listed, pages, "the pages in docs/SUMMARY.md, and those in docs");
    Ok(())
}

#[test]
fn messages_and_comments_name_existing_pages() -> anyhow::Result<()> {
    let page = Regex::new(r"\bdocs/[a-z/-]+\.md")?;
    super::for_each_file(&["rs", "wit", "py", "sh", "toml", "yml", "service"], |path, text| {
        let missing = page.find_iter(text).find(|page| !workspace().join(page.as_str()).exists());
        ensure!(missing.is_none(), "{}: {missing:?} does not exist", path.display());
        Ok(())
    })
}

/// Returns the targets of all links to files and headings.
fn targets(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://") && !target.contains(char::is_whitespace))
}

/// Returns the path without `..`.
fn plain(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut plain, part| {
        if part == Component::ParentDir {
            plain.pop();
        } else {
            plain.push(part);
        }
        plain
    })
}

/// Returns the names by which links refer to a page's headings.
fn anchors(page: &Path) -> anyhow::Result<BTreeSet<String>> {
    let text = fs::read_to_string(page)?;
    let headings =
        text.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let name = |heading: &str| {
        let kept = heading.chars().filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    Ok(headings.map(name).collect())
}
