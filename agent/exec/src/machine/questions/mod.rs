//! Answers the [questions](qb_model::question) of operators. The grant is verified again here, so that an agent in the
//! wrong hands cannot read the journal.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | in the executor: verifies the grant |
//! | `on_host.rs` | in the helper: the fixed command of each question, and what is shown of its output |
//! | `static_pods.rs` | in the helper: the log files of etcd and the other static pods |

pub(crate) mod on_host;
mod static_pods;

use std::time::Duration;

use qb_model::board::remedy::without_retry;
use qb_model::grant::{GrantContext, judge_grant};
use qb_model::question::{Question, Reply, tunnel_name};
use qb_model::statement::SignedBytes;
use serde::{Deserialize, Serialize};

use crate::host::clock;
use crate::host::jobs::order::{HostJob, Lane, Outcome, Work};
use crate::host::jobs::runner::Task;
use crate::security::access::TrustGrounds;
use crate::service::exec::Exec;

/// Time limit of the helper.
const LIMIT: Duration = Duration::from_secs(45);

/// A question with its proofs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuestionRequest {
    /// The envelope of the signed grant.
    pub grant: Vec<u8>,
    /// The bytes that it names.
    pub question: Vec<u8>,
    /// Lines of the journal up to this microsecond since 1970 were sent before.
    pub after_us: u64,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The node's seal key record, which tells the executor whose it is.
    pub own: SignedBytes,
}

impl Exec {
    fn verify_question(&self, request: &QuestionRequest) -> Result<Question, String> {
        let trust = self.admins(&request.grounds).map_err(|e| e.to_string())?;
        let node = self.claim(&request.own).map_err(|e| e.to_string())?;
        let cluster = &tunnel_name(&node).map_err(|e| e.to_string())?;
        let context =
            GrantContext { site: trust.site(), trust: &trust, cluster, exists: true, now: clock::now() };
        judge_grant(&context, &request.grant).map_err(|e| e.to_string())?.question(&request.question)
    }

    /// Has a helper answer a question. It changes nothing, so it also does on a machine that is held.
    ///
    /// # Errors
    /// The grant is not valid, or the program for it is missing or fails.
    pub(crate) async fn answer_question(&self, request: QuestionRequest) -> Result<Reply, String> {
        let (exec, after_us) = (self.clone(), request.after_us);
        // Replaying a long trust log takes long, and would block other tasks.
        let question = tokio::task::spawn_blocking(move || exec.verify_question(&request))
            .await
            .map_err(|e| e.to_string())??;
        self.0.helpers().map_err(|_| "logs and checks need the packaged executor: install qb-agent")?;
        let job = HostJob::of_machine(Work::Answer(question, after_us));
        let task = Task { lane: Lane::Question, title: "answer a question", job, limit: LIMIT };
        match self.0.run_job(task).await {
            Ok(Outcome::Answered(reply)) => Ok(reply),
            Ok(_) => Err("the helper sent no answer".to_owned()),
            Err(e) => Err(without_retry(&e.remedy).fold(e.text, |text, part| text + "; " + part)),
        }
    }
}
