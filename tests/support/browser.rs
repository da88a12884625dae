//! Headless Chromium, controlled by `tests/tools/chromium/browser.js`.

use crate::{tools, workspace};
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// The part of a test that is omitted without a browser.
const PART: &str = "the checks in Chromium";

/// A running browser with one window. Dropping it ends the browser.
#[derive(Debug)]
pub struct Browser {
    child: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

/// A request to look at a page.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Look<'a> {
    /// The page to open; the current page stays open if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The text to wait for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<&'a str>,
    /// The width of the window in CSS pixels.
    pub width: u32,
    /// True for the dark color scheme.
    pub dark: bool,
    /// The file for a picture of the whole page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub picture: Option<PathBuf>,
}

/// The page as the browser shows it.
#[derive(Debug, Clone, Deserialize)]
pub struct Seen {
    /// The visible text.
    pub text: String,
    /// The title.
    pub title: String,
    /// The width of the content in CSS pixels. If it exceeds the window's, the page scrolls horizontally.
    pub content_width: u32,
    /// Errors and warnings since the page was opened.
    pub errors: Vec<String>,
}

impl Browser {
    /// Starts a browser. Only long runs require one, because its installation takes about a minute.
    ///
    /// # Errors
    /// Fails if the browser cannot be started, or if it is missing and tools are required.
    pub fn start() -> anyhow::Result<Option<Self>> {
        let is_installed = workspace().join("target/tools/bin/browser").exists();
        if !is_installed && !crate::soak() {
            crate::not_run(&format!("{PART}, which `make soak` covers"));
            return Ok(None);
        }
        let Some(tool) = tools::for_part(PART, || tools::find("browser"))? else { return Ok(None) };
        let mut child = Command::new(tool.program()).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = child.stdin.take();
        let output = BufReader::new(child.stdout.take().context("no output")?);
        Ok(Some(Self { child, input, output }))
    }

    /// Looks at a page.
    ///
    /// # Errors
    /// Fails if the page does not load or the text does not appear in time. The browser prints the reason.
    pub fn look(&mut self, look: &Look<'_>) -> anyhow::Result<Seen> {
        let input = self.input.as_mut().context("no input")?;
        writeln!(input, "{}", serde_json::to_string(look)?)?;
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        serde_json::from_str(&line).with_context(|| format!("the browser failed: {look:?}"))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The program ends Chromium and removes its files at the end of its input.
        drop(self.input.take());
        let _ = self.child.wait();
    }
}
