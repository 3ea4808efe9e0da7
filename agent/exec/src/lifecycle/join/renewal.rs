//! A join secret for a worker whose kubelet's certificate ended while the machine was off.
//!
//! ```text
//!   helper: WANTED > this node reports it > its agent asks a control plane node > SECRET > helper gives it to the kubelet
//! ```

use qb_model::board::KUBELET_CERTIFICATE;
use qb_model::ids::Name;

use super::path;
use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::host::supervisor::UnitHealth;
use crate::security::seal::{self, SealedSecret};
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// Exists in the cluster's directory while the certificate has ended.
pub(crate) const WANTED: &str = "renewal-wanted";
/// The opened secret, until the helper has used it.
pub(crate) const SECRET: &str = "renewal-secret";

impl Exec {
    /// The directory of a cluster in which this node waits for a new certificate.
    fn awaits_renewal(&self, cluster: &Name) -> Option<Dir> {
        let dir = self.0.root.sub(&cluster_dir(cluster).ok()?).ok()?;
        dir.mode(&path(WANTED).ok()?).ok()?.map(|_| dir)
    }

    /// That the certificate has ended, as if it were a service.
    pub(crate) fn renewal_trouble(&self, cluster: &Name) -> Option<UnitHealth> {
        self.awaits_renewal(cluster)
            .map(|_| UnitHealth::unhealthy(KUBELET_CERTIFICATE, "expired, and is being renewed"))
    }

    /// Opens the secret for the helper, which checks it.
    pub(crate) fn accept_renewal(&self, sealed: &SealedSecret) -> Result<(), StepError> {
        let refused = |text: String| StepError::new(text, "nothing was changed");
        let dir = self.awaits_renewal(&sealed.context.cluster);
        let dir = dir.ok_or_else(|| refused("the kubelet's certificate has not expired".to_owned()))?;
        let plain = seal::open(sealed, &self.0.config.seal_secret).map_err(|e| refused(e.to_string()))?;
        dir.write(&path(SECRET)?, &plain, 0o600).map_err(|e| StepError::disk(SECRET, &e))
    }
}
