//! Shows on stderr that a long check goes on: in place at a terminal, and otherwise in the log.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_mirror::progress::{Count, Progress};

use super::terminal::{self, Drawing};
use super::text;

/// The log filter of a migration at a terminal, which shows its steps in place.
pub(super) const WITH_WARNINGS: &str = concat!("warn,", module_path!(), "=info");
/// The same elsewhere, where only the log tells afterwards what has happened.
pub(super) const WITH_STEPS: &str =
    concat!("warn,verbatim_admin::migration=info,verbatim_switch=info,", module_path!(), "=info");

const DRAW_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const BAR_COLUMNS: usize = 26;

/// Runs the checks of a plan, and shows how far they have come.
pub(super) async fn of_plan<T>(work: impl Future<Output = T>) -> T {
    let progress = Progress::default();
    let begun = Instant::now();
    let describe = || match progress.count() {
        Some(Count { what, done, total }) => {
            let percent = text::percent(done as u64, total as u64);
            Line {
                percent: Some(percent),
                text: format!("{done} of {total} {what}, {}", text::time(begun.elapsed())),
            }
        }
        None => {
            Line { percent: None, text: format!("checking both clusters, {}", text::time(begun.elapsed())) }
        }
    };
    beside(progress.follow(work), describe).await
}

/// The state of some work.
pub(super) struct Line {
    pub(super) percent: Option<u64>,
    pub(super) text: String,
}

/// Runs some work, and shows its state meanwhile.
pub(super) async fn beside<T>(work: impl Future<Output = T>, describe: impl Fn() -> Line) -> T {
    tokio::select! {
        biased;
        never = show(describe) => match never {},
        result = work => result,
    }
}

async fn show(describe: impl Fn() -> Line) -> ! {
    let drawing = terminal::shows_messages().then(Drawing::of_messages);
    loop {
        if let Some(drawing) = &drawing {
            let Line { percent, text } = describe();
            let bar = percent.map(|percent| format!("{} {percent}%  ", text::bar(percent, BAR_COLUMNS)));
            // Errors are ignored because the progress is not essential.
            _ = drawing.draw(&[bar.unwrap_or_default() + &text]);
            sleep(DRAW_INTERVAL).await;
        } else {
            sleep(LOG_INTERVAL).await;
            tracing::info!("{}", describe().text);
        }
    }
}
