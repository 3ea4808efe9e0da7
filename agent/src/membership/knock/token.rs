//! Join tokens, which admit machines without an administrator's decision about each one.
//!
//! On the machine that knocks, the token's file is read at the start. Its key signs a use of the token for
//! each challenge. The file is erased once the node is a member. The member that answers signs an entry about
//! the use and submits it to the log. Applying that entry checks the token, counts its uses and admits the
//! node.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::outcome::{Outcome, Reason};
use qb_model::state::Applied;
use qb_model::statement::{Knock, Signed, SignedBytes, Statement as _, TokenEntry, TokenUse};
use qb_model::token::{self, Entry};
use qb_model::{NodeId, Nonce, SiteId};

use crate::context::files;
use crate::context::files::FileError;
use crate::context::node::Node;
use crate::messages::{Propose, ProposeAnswer, TokenRefused};
use crate::site::proposals::Proposer;

/// Where an administrator puts a token's file. In a packaged installation, `qb-exec pick` moves it into the
/// state directory before each start.
pub const PLACE: &str = "/etc/qb/join.token";
/// Name of the token's file in the state directory.
pub const STATE_FILE: &str = "join.token";
/// How long a use of a token may take to enter the log. This is below the time that the mesh allows for a
/// knock.
const DEADLINE: Duration = Duration::from_secs(4);

/// The join token of a machine that is not a member yet.
pub struct JoinToken {
    path: PathBuf,
    key: SecretKey,
}

/// Why a token's file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TokenFileError {
    /// The file cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The configured file does not exist.
    #[error(
        "the join token file {0} does not exist: --join-token must name a file that `qb token mint` wrote"
    )]
    Missing(String),
    /// The content is not a token.
    #[error(
        "{path} is not a valid join token: {why}; copy the file again, or create another one: qb token mint"
    )]
    Malformed {
        /// Path of the file.
        path: String,
        /// What is wrong. It never contains a part of the file, which is secret.
        why: &'static str,
    },
    /// The token is for another site.
    #[error(
        "{path} is a join token of site {}, but this machine's enrolment file names site {}: use a token of that site", .theirs.short(), .ours.short()
    )]
    OtherSite {
        /// Path of the file.
        path: String,
        /// The site of the token.
        theirs: SiteId,
        /// The site of the enrolment file.
        ours: SiteId,
    },
}

/// Finds the file of the token: the configured one, else the one in the state directory, else [`PLACE`]. If
/// [`PLACE`] itself is configured, the state directory is searched too, because the file is moved there
/// before a start.
pub fn locate(given: Option<&Path>, state: &Path) -> Option<PathBuf> {
    match given.filter(|path| *path != Path::new(PLACE)) {
        Some(path) => Some(path.to_owned()),
        None => [state.join(STATE_FILE), PathBuf::from(PLACE)].into_iter().find(|p| p.exists()),
    }
}

impl JoinToken {
    /// Reads the token of a machine, if it has one.
    ///
    /// # Errors
    /// The file cannot be read, other users can read it, or it is not a token of this site.
    pub fn read(given: Option<&Path>, state: &Path, site: SiteId) -> Result<Option<Self>, TokenFileError> {
        let Some(path) = locate(given, state) else { return Ok(None) };
        let shown = path.display().to_string();
        let Some(text) = files::read_secret_text(&path, token::SECRET_BYTES)? else {
            return if given.is_some() { Err(TokenFileError::Missing(shown)) } else { Ok(None) };
        };
        let secret = token::read_secret(&text);
        let secret = secret.map_err(|why| TokenFileError::Malformed { path: shown.clone(), why })?;
        if secret.site != site {
            return Err(TokenFileError::OtherSite { path: shown, theirs: secret.site, ours: site });
        }
        Ok(Some(Self { path, key: secret.key }))
    }

    /// Like [`Self::read`], but for a start of the agent: an unusable token is logged and ignored, since the
    /// machine can still be authorized by an administrator.
    pub fn find(given: Option<&Path>, state: &Path, site: SiteId) -> Option<Self> {
        Self::read(given, state, site).unwrap_or_else(|e| {
            tracing::warn!(
                "the join token cannot be used, so an administrator has to authorize this machine: {e}. To use another token, put \
                its file at {PLACE} as root, then run `systemctl restart qb-agent`"
            );
            None
        })
    }

    /// Signs a use of the token that is valid only for the given member and its challenge.
    pub fn sign(&self, site: SiteId, node: NodeId, voter: NodeId, nonce: Nonce) -> SignedBytes {
        TokenUse { v: 1, site, node, voter, nonce }.sign(&self.key)
    }

    /// The fingerprint of the token's public key, by which people identify the token.
    pub fn name(&self) -> String {
        qb_model::words::fingerprint(&self.key.public_key().0)
    }

    /// The token's secret key.
    pub fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Path of the token's file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Erases the file of a token that is no longer needed. If that fails, it logs what the administrator has to
/// do.
pub fn erase(given: Option<&Path>, state: &Path) {
    let Some(path) = locate(given, state) else { return };
    match files::erase(&path, token::SECRET_BYTES) {
        Ok(false) => {}
        Ok(true) => {
            tracing::info!(path = %path.display(), "erased the join token, because this node is a member now");
        }
        Err(e) => tracing::warn!(
            path = %path.display(),
            "cannot erase the join token, which this node no longer needs ({e}): delete it as root with rm {}",
            path.display()
        ),
    }
}

fn refused(code: &str, text: &str, remedy: &str) -> TokenRefused {
    TokenRefused { code: code.into(), text: text.into(), remedy: Some(remedy.into()) }
}

/// Submits the use of a token in a knock to the log. Returns `Ok` if the node is a member of the site now.
///
/// # Errors
/// Why the token was refused, for the machine that knocks. An administrator can still authorize it.
pub async fn submit_use(
    node: &Node,
    proposer: &Proposer,
    knock: &Signed<Knock>,
    from: IpAddr,
) -> Result<(), TokenRefused> {
    let entry = sign_entry(node, knock, from)?;
    let proposal = Propose::Token(entry);
    let applied = match proposer.submit(&proposal, DEADLINE).await {
        ProposeAnswer::Applied(bytes) => postcard::from_bytes::<Applied>(&bytes).ok(),
        ProposeAnswer::Refused { code, text, remedy } => return Err(TokenRefused { code, text, remedy }),
        _ => None,
    };
    match applied {
        Some(Applied::Token { outcome: Outcome::Accepted { .. } | Outcome::Duplicate { .. }, .. }) => Ok(()),
        Some(Applied::Token { outcome: Outcome::Rejected(reason), .. }) => Err(refusal_of(&reason)),
        Some(Applied::Ignored(why)) => Err(refused("token_invalid", &why, "qb token mint")),
        _ => Err(refused(
            "unavailable",
            "the site did not decide about the token in time",
            "the machine tries again by itself",
        )),
    }
}

fn refusal_of(reason: &Reason) -> TokenRefused {
    TokenRefused { code: reason.code().to_owned(), text: reason.to_string(), remedy: reason.remedy() }
}

/// Signs a log entry in which this member confirms that the token was used for its own, fresh challenge.
fn sign_entry(node: &Node, knock: &Signed<Knock>, from: IpAddr) -> Result<Vec<u8>, TokenRefused> {
    let content = knock.value();
    let used = content.token_use.clone().ok_or_else(|| {
        refused("token_none", "the request to join contains no join token", "qb token mint")
    })?;
    let invalid = || {
        refused(
            "token_invalid",
            "the join token was not signed for this request",
            "restart the agent of that machine",
        )
    };
    let opened = used.open::<TokenUse>().map_err(|_| invalid())?;
    let use_of = opened.value();
    let matches_knock = use_of.site == content.site
        && use_of.node == content.node
        && use_of.voter == node.id()
        && use_of.nonce == content.nonce;
    if !matches_knock {
        return Err(invalid());
    }
    let state = node.site();
    let token = state.tokens().get(&used.key);
    let live = token.and_then(|t| state.intents().get(&t.cites.digest).map(|live| (t, live)));
    let Some((minted, live)) = live else {
        let text =
            "the site does not know the join token: it expired, was revoked, or belongs to another site";
        return Err(refused("token_unknown", text, "create another one: qb token mint"));
    };
    let entry = TokenEntry {
        v: 1,
        site: state.site(),
        voter: node.id(),
        token_use: used,
        host: content.host.clone(),
        address: from.to_canonical().to_string(),
        knock: knock.digest(),
        mint_index: minted.cites.index,
        minted_at: minted.at,
        mint: live.envelope.clone(),
    };
    let envelope = token::sign_entry(&entry, &node.identity.key);
    // The use is judged here first, so that nobody can fill the log with uses that are refused.
    let opened =
        Entry::open(&envelope).map_err(|e| refused("token_invalid", &e.to_string(), "qb token mint"))?;
    state.judge_token(&opened, node.site_now()).map_err(|reason| refusal_of(&reason))?;
    Ok(envelope)
}

#[cfg(test)]
mod tests {
    use super::*;
    use qb_model::Digest;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn a_file_is_read_by_its_owner_alone_and_erased() {
        let dir = std::env::temp_dir().join(format!("qb-token-{}", std::process::id()));
        files::make_dir(&dir).unwrap();
        let (site, other) = (SiteId(Digest([1; 32])), SiteId(Digest([2; 32])));
        let path = dir.join(STATE_FILE);
        let write = |text: &str| files::write_atomic(&path, text.as_bytes(), 0o600).unwrap();
        assert!(matches!(
            JoinToken::read(Some(&dir.join("none")), &dir, site),
            Err(TokenFileError::Missing(_))
        ));
        write(&token::secret_text(site, &[7; 32]));
        let join_token = JoinToken::read(None, &dir, site).unwrap().unwrap();
        assert_eq!(join_token.path(), path);
        let used = join_token.sign(site, NodeId([3; 32]), NodeId([4; 32]), Nonce([5; 32]));
        assert!(used.open::<TokenUse>().is_ok());
        assert!(JoinToken::find(None, &dir, site).is_some() && JoinToken::find(None, &dir, other).is_none());
        let theirs = JoinToken::read(None, &dir, other).err().unwrap();
        assert!(matches!(theirs, TokenFileError::OtherSite { .. }));
        let secret = token::secret_text(site, &[7; 32]);
        let secret = secret.split(' ').nth(2).unwrap().trim();
        assert!(!theirs.to_string().contains(secret));
        write(&format!("{secret} {secret}"));
        let bad = JoinToken::read(None, &dir, site).err().unwrap();
        assert!(
            matches!(bad, TokenFileError::Malformed { .. }) && !bad.to_string().contains(secret),
            "{bad}"
        );
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(
            JoinToken::read(None, &dir, site),
            Err(TokenFileError::File(FileError::Mode { .. }))
        ));
        assert!(files::erase(&path, token::SECRET_BYTES).unwrap() && !path.exists());
        assert!(!files::erase(&path, token::SECRET_BYTES).unwrap());
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
