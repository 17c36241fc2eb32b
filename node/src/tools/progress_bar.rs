//! The progress bar of long-running commands.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::shared::output::{CommandOutput, set_progress_message};

const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// Builds a bar that is drawn on standard error. Callers check `shows_progress` first.
pub(super) fn build_bar(length: Option<u64>, template: &str) -> ProgressBar {
    // Fall back to the default style if the template is invalid.
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::with_draw_target(length, ProgressDrawTarget::stderr_with_hz(10)).with_style(style)
}

/// Shows `message` and the elapsed time on a terminal, until the result is cleared or dropped.
pub(super) fn start_spinner(output: CommandOutput, message: &str) -> ProgressBar {
    if !output.shows_progress() {
        return ProgressBar::hidden();
    }
    let spinner = build_bar(None, "{spinner} {msg}  {elapsed}");
    set_progress_message(&spinner, message);
    spinner.enable_steady_tick(TICK_INTERVAL);
    spinner
}
