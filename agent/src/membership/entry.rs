//! Brings this machine into its site, by founding it or by knocking until it is admitted.

use std::sync::Arc;

use crate::context::node::Node;
use crate::membership::knock;
use crate::membership::knock::token::{self, JoinToken};
use crate::membership::{bootstrap, founding};
use crate::site::proposals::Proposer;

/// Resumes a founding that was interrupted, starts a bootstrap if there is one, and knocks until this node is a member.
pub async fn run(node: Arc<Node>, proposer: Arc<Proposer>, token: Option<JoinToken>) {
    if let Err(e) = founding::resume(&node, &proposer).await {
        // This founder has lost its log, while the other members continue the site. It knocks like any
        // other machine.
        tracing::warn!("{e}");
    }
    let own = node.clone();
    node.tasks.spawn(node.cancel.clone().run_until_cancelled_owned(async move {
        if let Err(e) = bootstrap::run(&own, &proposer).await {
            tracing::error!("cannot continue the bootstrap: {e}");
        }
    }));
    if !*node.admission.admitted.borrow() {
        tracing::info!(
            "waiting for an administrator to authorize this node: qb node authorize {}; the words of this node are: {}",
            node.facts().host,
            crate::context::text::words_of(&node.id().0)
        );
        knock::client::run(node, token).await;
    }
}

/// The join token of a machine that is not a member yet. A member needs none, so a leftover token file is
/// erased.
pub fn join_token(node: &Node) -> Option<JoinToken> {
    let (config, record) = (&node.config, node.admission.record());
    let given = config.join_token.as_deref();
    if record.admit.is_some() || record.founding.is_some() {
        token::erase(given, &config.state);
        return None;
    }
    let token = JoinToken::find(given, &config.state, node.enrolment.site);
    if let Some(token) = &token {
        tracing::info!(path = %token.path().display(), "asking to be admitted with join token {}", token.name());
        if let Err(e) = bootstrap::prepare(node, token) {
            tracing::error!("this machine cannot bootstrap its site: {e}");
        }
    }
    token
}
