//! Formats sizes, durations, progress and long names for people.

use std::time::Duration;

use super::terminal::{cut, width};

/// Formats a size, as in `1.52 GB`, with three digits, rounded down, in decimal units.
pub(super) fn bytes(bytes: u64) -> String {
    let mut unit = 1_u64;
    for name in ["B", "kB", "MB", "GB", "TB", "PB"] {
        if bytes / unit < 1_000 {
            let whole = bytes / unit;
            return match (unit, whole) {
                (1, _) | (_, 100..) => format!("{whole} {name}"),
                (_, 10..) => format!("{whole}.{} {name}", bytes / (unit / 10) % 10),
                _ => format!("{whole}.{:02} {name}", bytes / (unit / 100) % 100),
            };
        }
        unit = unit.saturating_mul(1_000);
    }
    format!("{} EB", bytes / unit)
}

/// Formats a duration with its two largest units, as in `2m 5s`.
pub(super) fn time(time: Duration) -> String {
    let seconds = time.as_secs();
    let minutes = seconds / 60;
    let hours = seconds / 3_600;
    let days = seconds / 86_400;
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m {}s", seconds % 60),
        (0, _, _) => format!("{hours}h {}m", minutes % 60),
        _ => format!("{days}d {}h", hours % 24),
    }
}

/// Returns the percentage that is done, rounded down; 0 if there is nothing to do.
pub(super) fn percent(done: u64, whole: u64) -> u64 {
    let percent = u128::from(done).saturating_mul(100).checked_div(u128::from(whole));
    percent.map_or(0, |percent| u64::try_from(percent.min(100)).unwrap_or(100))
}

/// Formats a count, as in `1 partition` or `2 partitions`.
pub(super) fn counted(count: u64, what: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {what}{plural}")
}

/// Formats a progress bar of this width, as in `[=====>    ]`.
pub(super) fn bar(percent: u64, columns: usize) -> String {
    let cells = columns.saturating_sub(2);
    let percent = usize::try_from(percent.min(100)).unwrap_or(100);
    let done = cells.saturating_mul(percent) / 100;
    let head = if done < cells { ">" } else { "" };
    let rest = cells.saturating_sub(done).saturating_sub(head.len());
    format!("[{}{head}{}]", "=".repeat(done), " ".repeat(rest))
}

/// Shortens a name to this number of columns. The middle is removed, because names often have the same beginning, and
/// partitions differ in their ends.
pub(super) fn shortened(name: &str, columns: usize) -> String {
    if width(name) <= columns {
        return name.to_owned();
    }
    let end_columns = columns / 2;
    let mut end = String::new();
    for char in name.chars().rev() {
        let longer = format!("{char}{end}");
        if width(&longer) > end_columns {
            break;
        }
        end = longer;
    }
    cut(name, columns.saturating_sub(width(&end))) + &end
}

/// Wraps a text at spaces into lines of this width. All lines but the first are indented. Longer words are not split.
pub(super) fn wrapped(text: &str, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split(' ') {
        if !line.trim().is_empty() && width(&line) + 1 + width(word) > columns {
            lines.push(std::mem::replace(&mut line, format!("  {word}")));
        } else if line.is_empty() {
            word.clone_into(&mut line);
        } else {
            line = line + " " + word;
        }
    }
    lines.push(line);
    lines
}

/// Pads a text with trailing spaces to this number of columns.
pub(super) fn padded(text: &str, columns: usize) -> String {
    format!("{text}{}", " ".repeat(columns.saturating_sub(width(text))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_three_digits_and_are_never_rounded_up() {
        let shown = [0, 999, 1_000, 1_234, 12_345, 123_456, 999_999, 1_500_000_000, u64::MAX].map(bytes);
        let expected =
            ["0 B", "999 B", "1.00 kB", "1.23 kB", "12.3 kB", "123 kB", "999 kB", "1.50 GB", "18 EB"];
        assert_eq!(shown, expected);
    }

    #[test]
    fn times_have_two_units() {
        let shown =
            [0, 59, 60, 3_599, 3_600, 86_399, 90_000].map(|seconds| time(Duration::from_secs(seconds)));
        assert_eq!(shown, ["0s", "59s", "1m 0s", "59m 59s", "1h 0m", "23h 59m", "1d 1h"]);
    }

    #[test]
    fn a_bar_is_full_only_at_the_end() {
        assert_eq!(
            [0, 50, 99, 100, 200].map(|percent| bar(percent, 12)),
            ["[>         ]", "[=====>    ]", "[=========>]", "[==========]", "[==========]",]
        );
        assert_eq!((bar(50, 0), bar(50, 3)), ("[]".to_owned(), "[>]".to_owned()));
    }

    #[test]
    fn long_lines_are_wrapped_at_spaces() {
        assert_eq!(wrapped("62%  1 GB of 2 GB", 17), ["62%  1 GB of 2 GB"]);
        assert_eq!(
            wrapped("3 partitions: 1 caught-up, 2 failed", 16),
            ["3 partitions: 1", "  caught-up, 2", "  failed"]
        );
        assert_eq!(
            (wrapped("", 5), wrapped("a-long-word b", 5)),
            (vec![String::new()], vec!["a-long-word".to_owned(), "  b".to_owned()])
        );
    }

    #[test]
    fn long_names_keep_beginning_and_end() {
        for (name, columns, shown) in [
            ("orders-0", 8, "orders-0"),
            ("prod.eu-west-1.payments.orders-12", 20, "prod.eu-w….orders-12"),
            ("日本語の注文-3", 9, "日本…文-3"),
            ("orders-0", 1, "…"),
        ] {
            assert_eq!(shortened(name, columns), shown);
            assert!(width(shown) <= columns, "{shown}");
        }
        assert_eq!(padded("日", 4), "日  ");
    }
}
