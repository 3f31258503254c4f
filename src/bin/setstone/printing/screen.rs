//! The terminal's alternate screen, for live views.
//!
//! The previous content returns when the view ends. Ctrl-C is still a signal, also while a view reads keys.
//! Invariant: dropping [`Screen`] and [`Keyboard`] restores the terminal, even after a panic.

use std::io::{self, Read as _, Write as _};

use rustix::process::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcgetwinsize, tcsetattr,
};
use tokio::sync::oneshot;

/// Size to assume if the terminal does not report one.
const ROWS: usize = 24;
pub(crate) const COLUMNS: u16 = 80;

/// Returns the number of rows and columns of the terminal.
pub(crate) fn size() -> (usize, u16) {
    match tcgetwinsize(io::stdout()) {
        Ok(size) if size.ws_row > 0 && size.ws_col > 0 => (size.ws_row.into(), size.ws_col),
        _ => (ROWS, COLUMNS),
    }
}

/// Returns the text that replaces everything on the screen by `lines`.
pub(crate) fn frame(lines: &[String]) -> String {
    format!("\x1b[H\x1b[J{}", lines.join("\r\n"))
}

/// Alternate screen of the terminal.
pub(crate) struct Screen(());

impl Screen {
    /// Switches to the alternate screen, and hides the cursor.
    pub(crate) fn take() -> io::Result<Self> {
        let screen = Self(());
        screen.draw("\x1b[?1049h\x1b[?25l")?;
        Ok(screen)
    }

    /// Writes `text` to the terminal at once.
    #[allow(clippy::unused_self)]
    pub(crate) fn draw(&self, text: &str) -> io::Result<()> {
        let mut out = io::stdout().lock();
        out.write_all(text.as_bytes())?;
        out.flush()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = self.draw("\x1b[?25h\x1b[?1049l");
    }
}

/// Standard input in a mode that delivers each key at once, and does not echo it.
pub(crate) struct Keyboard {
    before: Termios,
}

impl Keyboard {
    /// Switches the mode. Returns `None` if standard input is no terminal, or if the process runs in the
    /// background, where the terminal would stop it for reading.
    pub(crate) fn take() -> Option<Self> {
        if tcgetpgrp(io::stdin()).is_ok_and(|foreground| foreground != getpgrp()) {
            return None;
        }
        let before = tcgetattr(io::stdin()).ok()?;
        let mut single = before.clone();
        single.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
        single.special_codes[SpecialCodeIndex::VMIN] = 1;
        single.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(io::stdin(), OptionalActions::Now, &single).ok()?;
        Some(Self { before })
    }

    /// Waits until the user presses the key of this letter, or the terminal is gone.
    pub(crate) async fn pressed(&self, letter: u8) {
        let (done, wait) = oneshot::channel::<()>();
        // A blocking read cannot be cancelled, and would keep the runtime from shutting down.
        std::thread::spawn(move || {
            let _ = io::stdin()
                .lock()
                .bytes()
                .map_while(Result::ok)
                .find(|key| key.eq_ignore_ascii_case(&letter));
            drop(done);
        });
        let _ = wait.await;
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.before);
    }
}
