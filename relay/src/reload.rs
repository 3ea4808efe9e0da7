//! Applies a changed configuration file to a running relay.

use std::sync::Arc;

use anyhow::Result;

use crate::config::{Flags, Settings};
use crate::relay::Relay;

impl Relay {
    /// Reads the configuration again, with the flags that the relay was started with, and logs the result. Links and sessions
    /// stay. Returns the keys whose new values take effect only at the next start.
    ///
    /// # Errors
    /// The file is not valid, or the database fails. Nothing was changed then.
    pub async fn reload(&self, flags: &Flags) -> Result<Vec<&'static str>> {
        let result = self.apply(flags.clone()).await;
        self.counters.lock().reload_failed = result.is_err();
        match &result {
            Ok(restart) if restart.is_empty() => tracing::info!("the configuration was reloaded"),
            Ok(restart) => {
                tracing::warn!(
                    "the configuration was reloaded; a restart is needed for: {}",
                    restart.join(", ")
                );
            }
            Err(error) => tracing::error!("the old configuration stays in use: {error:#}"),
        }
        result
    }

    async fn apply(&self, flags: Flags) -> Result<Vec<&'static str>> {
        let _registry = self.registry.lock().await;
        let new = tokio::task::spawn_blocking(move || Settings::read(&flags)).await??;
        let (next, restart) = self.settings().reloaded(new);
        self.store.put_orgs(next.config.orgs.clone()).await?;
        *self.settings.write() = Arc::new(next);
        Ok(restart)
    }
}
