//! Whether a maintenance window is open. Pure.

use qb_model::Millis;
use qb_notify::Window;

/// Fails with the reason unless a window is open.
pub(crate) fn check_window(text: &str, now: Millis) -> Result<(), String> {
    match Window::parse(text) {
        Ok(window) if window.contains(now) => Ok(()),
        Ok(_) => Err(format!("for the window {text}")),
        Err(error) => Err(format!("for a valid maintenance window: {error}")),
    }
}
