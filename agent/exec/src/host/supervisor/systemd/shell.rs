//! Starts the helper of a shell session as a transient service without any sandbox.

use std::path::Path;

use zbus::Variant;

use super::{Properties, Systemd, SystemdError};

impl Systemd {
    /// Starts the unit `name`, which connects to `socket`. When it ends, systemd ends all processes of the session.
    pub(crate) async fn start_shell(&self, name: &str, socket: &Path) -> Result<(), SystemdError> {
        let text = |path: &Path| path.to_string_lossy().into_owned();
        let word = |word: &str| Variant::from(word.to_owned());
        let program = text(&self.program);
        let exec = vec![(program.clone(), vec![program, "shell".to_owned(), text(socket)], false)];
        let properties: Properties<'_> = vec![
            ("Description", word("qb: shell session")),
            ("ExecStart", Variant::from(exec)),
            ("KillMode", word("control-group")),
            // Interactive shells ignore SIGTERM.
            ("SendSIGHUP", Variant::Bool(true)),
            ("TimeoutStopUSec", Variant::U64(5_000_000)),
            ("LimitCORE", Variant::U64(0)),
            ("CollectMode", word("inactive-or-failed")),
        ];
        let manager = self.manager().await?;
        self.job(name, &manager, manager.start_transient_unit(name, "fail", &properties, &[])).await
    }
}
