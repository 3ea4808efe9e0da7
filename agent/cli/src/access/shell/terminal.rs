//! The local terminal during an interactive session.

use std::io::{self, IsTerminal as _, Read};

use console::{Key, Term};
use qb_model::orders::shell::Size;
#[cfg(unix)]
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};

/// The size of the terminal; 24 by 80 if there is none.
pub fn size() -> Size {
    let (rows, columns) =
        Term::stdout().size_checked().or_else(|| Term::stderr().size_checked()).unwrap_or((24, 80));
    Size { rows, columns }
}

/// Until this is dropped, every key goes to the machine, including Ctrl-C.
pub(super) struct RawMode {
    #[cfg(unix)]
    before: Termios,
}

impl RawMode {
    /// None if standard input is not a terminal.
    #[cfg(unix)]
    pub(super) fn enter() -> io::Result<Option<Self>> {
        if !io::stdin().is_terminal() {
            return Ok(None);
        }
        let before = tcgetattr(io::stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Drain, &raw)?;
        Ok(Some(Self { before }))
    }

    /// None if there is no console. Asking for colours makes it interpret escape sequences.
    #[cfg(not(unix))]
    pub(super) fn enter() -> io::Result<Option<Self>> {
        let _ = Term::stdout().features().colors_supported();
        Ok((io::stdin().is_terminal() && Term::stdout().is_term()).then_some(Self {}))
    }
}

#[cfg(unix)]
impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Drain, &self.before);
    }
}

/// Standard input.
pub(super) fn stdin(is_raw: bool) -> Box<dyn Read + Send> {
    if cfg!(windows) && is_raw { Box::new(ConsoleKeys) } else { Box::new(io::stdin()) }
}

/// The keys of a Windows console, as the bytes that a terminal sends for them.
struct ConsoleKeys;

impl Read for ConsoleKeys {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let mut character = [0; 4];
        loop {
            let text: &str = match Term::stdout().read_key_raw()? {
                Key::Char(typed) => typed.encode_utf8(&mut character),
                Key::Enter => "\r",
                Key::Tab => "\t",
                Key::CtrlC => "\x03",
                Key::Backspace => "\x7f",
                Key::Escape => "\x1b",
                Key::ArrowUp => "\x1b[A",
                Key::ArrowDown => "\x1b[B",
                Key::ArrowRight => "\x1b[C",
                Key::ArrowLeft => "\x1b[D",
                Key::End => "\x1b[F",
                Key::Home => "\x1b[H",
                Key::Del => "\x1b[3~",
                _ => continue,
            };
            return text.as_bytes().read(to);
        }
    }
}

/// Finds `~.` at the start of a line, which closes a session as in ssh. `~~` sends one tilde.
#[derive(Default, Clone, Copy)]
pub(super) enum Escape {
    #[default]
    LineStart,
    Tilde,
    InLine,
}

impl Escape {
    /// The bytes to send; none if the session is to be closed.
    pub(super) fn filter(&mut self, typed: &[u8]) -> Option<Vec<u8>> {
        let mut sent = Vec::new();
        for &byte in typed {
            let next = if matches!(byte, b'\r' | b'\n') { Self::LineStart } else { Self::InLine };
            match (std::mem::replace(self, next), byte) {
                (Self::LineStart, b'~') => *self = Self::Tilde,
                (Self::Tilde, b'.') => return None,
                (Self::Tilde, other) if other != b'~' => sent.extend([b'~', other]),
                _ => sent.push(byte),
            }
        }
        Some(sent)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_tilde_and_a_dot_at_the_start_of_a_line_close_the_session() {
        let mut escape = super::Escape::default();
        assert_eq!(escape.filter(b"~/a ~.\r~~.\r~"), Some(b"~/a ~.\r~.\r".to_vec()));
        assert_eq!(escape.filter(b"."), None);
    }
}
