//! All output for people: results on stdout, and errors, progress and logs on stderr.
//!
//! Names, messages and settings come from clusters, clients and modules. Such text must not be able to move the
//! cursor, hide or reorder other text, or imitate a separate line. Therefore, all output is written by this file,
//! which escapes all characters that a terminal does not display as they are. A test ensures that no other file of
//! this program writes to stdout or stderr.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::fs;
use std::io::{self, IsTerminal as _, Write};

use console::Term;
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use tokio::signal::unix::SignalKind;

use super::signals;

/// Lines for people. A line feed within a line is escaped like other control characters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Lines(Vec<String>);

impl From<String> for Lines {
    fn from(line: String) -> Self {
        Self(vec![line])
    }
}

impl From<Vec<String>> for Lines {
    fn from(lines: Vec<String>) -> Self {
        Self(lines)
    }
}

impl fmt::Display for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, line) in self.0.iter().enumerate() {
            let before = if number > 0 { "\n" } else { "" };
            write!(f, "{before}{}", escaped(line))?;
        }
        Ok(())
    }
}

/// Escapes characters that a terminal interprets or does not display: control characters, line separators, invisible
/// characters, and marks that change the direction of text or combine with preceding characters. For example, the
/// escape character becomes `\u{1b}`.
pub(super) fn escaped(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_odd) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        if is_odd(char) { shown.extend(char.escape_debug()) } else { shown.push(char) }
    }
    Cow::Owned(shown)
}

/// Escapes the same characters in a JSON text, where they occur only inside strings.
fn escaped_json(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_odd) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        if is_odd(char) {
            for unit in char.encode_utf16(&mut [0; 2]) {
                // Writing to a string cannot fail.
                let _ = write!(shown, "\\u{unit:04x}");
            }
        } else {
            shown.push(char);
        }
    }
    Cow::Owned(shown)
}

fn is_odd(char: char) -> bool {
    !matches!(char, ' '..='~') && char.escape_debug().len() > 1
}

/// Writes lines to stdout.
pub(super) fn show(lines: &Lines) -> io::Result<()> {
    to_stdout(&lines.to_string())
}

/// Writes a line of JSON to stdout.
pub(super) fn show_json(line: &str) -> io::Result<()> {
    to_stdout(&escaped_json(line))
}

/// Returns stdout for binary results that another program reads.
pub(super) fn results() -> io::StdoutLock<'static> {
    io::stdout().lock()
}

/// Writes a file that this program generates, such as a script, to stdout. It is not escaped.
pub(super) fn show_file(contents: &str) -> io::Result<()> {
    to_stdout(contents.trim_end())
}

fn to_stdout(text: &str) -> io::Result<()> {
    match writeln!(io::stdout(), "{text}") {
        // It is not an error if the reader stops early, as in `| head`.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Writes a message to stderr. Some errors, such as those in a configuration file, have several lines; all but the
/// first are indented, so that they cannot be mistaken for separate messages.
pub(super) fn print_message(message: &str) {
    let lines = Lines(message.lines().map(str::to_owned).collect());
    // There is no other way to report that stderr is closed.
    let _ = writeln!(io::stderr(), "{}", lines.to_string().replace('\n', "\n    "));
}

/// Returns true if stdout is a terminal.
pub(super) fn shows_results() -> bool {
    io::stdout().is_terminal()
}

/// Returns the available columns if stdout is a terminal.
pub(super) fn columns() -> Option<usize> {
    shows_results().then(|| usize::from(Term::stdout().size().1).saturating_sub(1))
}

/// Returns true if stderr is a terminal.
pub(super) fn shows_messages() -> bool {
    io::stderr().is_terminal()
}

/// A writer for logs, which appear on stderr above the lines that are drawn in place. Each event is written in one
/// call that ends with a line feed.
pub(super) struct Log(pub(super) LogFormat);

impl Write for Log {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = text.strip_suffix('\n').unwrap_or(&text);
        let line = match self.0 {
            LogFormat::Text => escaped(line),
            LogFormat::Json => escaped_json(line),
        };
        let write = || writeln!(io::stderr(), "{line}");
        match drawn().as_mut() {
            Some(drawn) => drawn.suspend(write),
            None => write(),
        }?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// The lines drawn in place. They are removed temporarily while a log event is written.
static DRAWN: Mutex<Option<Drawn>> = Mutex::new(None);

/// Lines at the bottom of a terminal, as they were last drawn.
struct Drawn {
    terminal: Term,
    lines: Vec<String>,
}

/// Lines that are redrawn in place, below permanent ones. There is at most one drawing at a time; dropping it removes
/// its lines.
///
/// The cursor stays visible in the row below the lines. Thus, text that the terminal echoes, such as `^C`, does not
/// damage them and disappears with the next drawing, and a process that is killed leaves complete lines.
/// indicatif is not used, because it leaves the cursor in the last column, where an echo shifts all rows.
pub(super) struct Drawing;

impl Drawing {
    /// Creates a drawing on stdout.
    pub(super) fn of_results() -> Self {
        Self::on(Term::stdout())
    }

    /// Creates a drawing on stderr.
    pub(super) fn of_messages() -> Self {
        Self::on(Term::stderr())
    }

    fn on(terminal: Term) -> Self {
        *drawn() = Some(Drawn { terminal, lines: Vec::new() });
        Self
    }

    /// Returns the number of columns and rows that are available.
    pub(super) fn room(&self) -> (usize, usize) {
        drawn().as_ref().map_or((0, 0), Drawn::room)
    }

    /// Replaces the lines. Lines that are too long are truncated; if there are too many lines, the first ones are
    /// omitted.
    pub(super) fn draw(&self, lines: &[String]) -> io::Result<()> {
        drawn().as_mut().map_or(Ok(()), |drawn| drawn.replace(lines))
    }

    /// Writes permanent lines above the drawing.
    pub(super) fn show_above(&self, lines: &Lines) -> io::Result<()> {
        match drawn().as_mut() {
            Some(drawn) => drawn.suspend(|| to_stdout(&lines.to_string())),
            None => show(lines),
        }
    }
}

impl Drop for Drawing {
    fn drop(&mut self) {
        if let Some(mut drawn) = drawn().take() {
            // If the terminal is closed, there is nothing to remove.
            let _ = drawn.replace(&[]);
        }
    }
}

impl Drawn {
    /// Returns the available columns and rows. The last column stays free because terminals differ in their behavior
    /// after it; the last row is reserved for the cursor.
    fn room(&self) -> (usize, usize) {
        let (rows, columns) = self.terminal.size();
        (usize::from(columns).saturating_sub(1), usize::from(rows).saturating_sub(1))
    }

    fn replace(&mut self, lines: &[String]) -> io::Result<()> {
        let (columns, rows) = self.room();
        let lines = lines.get(lines.len().saturating_sub(rows)..).unwrap_or_default();
        let lines: Vec<String> = lines.iter().map(|line| cut(&escaped(line), columns)).collect();
        let written = redrawn(&self.lines, &lines, columns.saturating_add(1));
        self.lines = lines;
        self.terminal.write_all(written.as_bytes())
    }

    /// Removes the lines, calls `write`, and draws them again.
    fn suspend(&mut self, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let lines = std::mem::take(&mut self.lines);
        let columns = self.room().0.saturating_add(1);
        self.terminal.write_all(redrawn(&lines, &[], columns).as_bytes())?;
        let written = write();
        self.replace(&lines)?;
        written
    }
}

fn drawn() -> MutexGuard<'static, Option<Drawn>> {
    DRAWN.lock()
}

/// Returns the output that replaces the lines above the cursor. It is written at once to avoid flickering. On a
/// terminal that has become narrower, the previous lines occupy more rows.
fn redrawn(before: &[String], lines: &[String], columns: usize) -> String {
    let rows = before.iter().map(|line| width(line).div_ceil(columns.max(1)).max(1)).sum::<usize>();
    let mut written = if rows > 0 { format!("\r\u{1b}[{rows}A") } else { "\r".to_owned() };
    for line in lines {
        written.push_str(line);
        written.push_str("\u{1b}[K\n");
    }
    written.push_str("\u{1b}[J");
    written
}

/// Returns the number of columns that a text occupies. Wide characters, such as Chinese ones, occupy two.
pub(super) fn width(text: &str) -> usize {
    console::measure_text_width(text)
}

/// Truncates a text to this number of columns, with an ellipsis if characters are removed.
pub(super) fn cut(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    let mut beginning = String::new();
    let mut left = columns.saturating_sub(1);
    for char in text.chars() {
        let Some(rest) = left.checked_sub(width(char.encode_utf8(&mut [0; 4]))) else { break };
        left = rest;
        beginning.push(char);
    }
    if columns > 0 { beginning + "\u{2026}" } else { beginning }
}

/// The format of the logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum LogFormat {
    // Human-readable lines.
    #[default]
    Text,
    // One JSON object per line.
    Json,
}

/// Returns true if somebody can see a question and answer it.
pub(super) fn is_interactive() -> bool {
    io::stdin().is_terminal() && shows_messages()
}

/// Returns the terminal if somebody can answer a question there, whatever stdin is. A job in the background gets none: it would
/// be stopped, or take the input of another program.
pub(super) fn keyboard() -> Option<impl io::BufRead> {
    // A script has no job control. It marks its background jobs by making them ignore Ctrl-C.
    if !shows_messages() || signals::is_ignored(SignalKind::interrupt()) {
        return None;
    }
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The name is followed by the state, the parent, the group, the session, the terminal, and the group in its foreground.
    let fields = Vec::from_iter(stat.rsplit_once(')')?.1.split_whitespace());
    if fields.get(2)? != fields.get(5)? {
        return None;
    }
    fs::File::open("/dev/tty").ok().map(io::BufReader::new)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// A title sequence, a cleared screen, a forged line, a one-byte escape sequence, reversed text, and other line
    /// separators.
    const HOSTILE: &str = "a\u{1b}]0;owned\u{7}\u{1b}[2J\nall identical\r\u{9b}31m\u{202e}dne\u{2066}\u{2028}\u{2029}\u{85}\u{200b}\u{e0041}\u{7f}";

    fn is_plain(text: &str) -> bool {
        text.chars().all(|char| matches!(char, ' '..='~'))
    }

    #[test]
    fn hostile_text_is_escaped_and_stays_within_its_line() {
        let shown = Lines::from(vec!["first".to_owned(), HOSTILE.to_owned()]).to_string();
        assert_eq!(shown.lines().count(), 2, "{shown:?}");
        assert!(shown.lines().all(is_plain), "{shown:?}");
        assert!(shown.starts_with("first\na\\u{1b}]0;owned\\u{7}\\u{1b}[2J\\nall identical\\r"), "{shown:?}");
        assert_eq!(
            escaped(&shown.replace('\n', "")),
            shown.replace('\n', ""),
            "escaping twice changes nothing"
        );
    }

    #[test]
    fn ordinary_text_is_not_escaped() {
        for text in ["orders-0 \"a\" 'b' \\ `c`", "Größe 日本 → …", ""] {
            assert!(matches!(escaped(text), Cow::Borrowed(same) if same == text));
            assert!(matches!(escaped_json(text), Cow::Borrowed(same) if same == text));
        }
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let line = serde_json::to_string(HOSTILE).unwrap();
        assert!(!is_plain(&line), "serde_json leaves some of it");
        let shown = escaped_json(&line);
        assert!(is_plain(&shown), "{shown:?}");
        assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), HOSTILE);
    }

    #[test]
    fn lines_are_replaced_in_place_also_on_a_narrower_terminal() {
        let lines = |all: &[&str]| all.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(redrawn(&[], &lines(&["a"]), 80), "\ra\u{1b}[K\n\u{1b}[J");
        let before = lines(&["", "12345678", "123456789"]);
        assert_eq!(redrawn(&before, &[], 8), "\r\u{1b}[4A\u{1b}[J", "one, one and two rows");
    }

    #[test]
    fn a_text_is_truncated_by_its_display_width() {
        for (text, columns, shown) in [
            ("orders", 6, "orders"),
            ("orders", 5, "orde…"),
            ("日本語", 6, "日本語"),
            ("日本語", 5, "日本…"),
            ("日本語", 4, "日…"),
            ("orders", 1, "…"),
            ("orders", 0, ""),
        ] {
            assert_eq!(cut(text, columns), shown);
            assert!(width(shown) <= columns);
        }
    }
}
