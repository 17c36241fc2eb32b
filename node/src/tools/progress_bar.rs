//! The progress bar of long-running commands.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Builds a bar that is drawn on standard error. Callers check `shows_progress` first.
pub(super) fn build_bar(length: Option<u64>, template: &str) -> ProgressBar {
    // A template that does not parse leaves the plain bar.
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::with_draw_target(length, ProgressDrawTarget::stderr_with_hz(10)).with_style(style)
}
