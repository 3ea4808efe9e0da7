//! What releases store since 0.3.0: feature level 3 with a fleet's log, an application with sealed secrets, and
//! proposals that are signed with a passkey and by single sign-on.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ed25519_dalek::{Signer as _, SigningKey};
use qb_model::Digest;
use qb_model::action::Action;
use qb_model::key::{KeyId, KeyKind};
use qb_model::signing::passkey::{EDDSA, key_of};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{Maker, SOON};
use crate::oidc::{CLI_CLIENT, Provider};
use crate::signing::Signatory;
use crate::sso_login::log_in;
use crate::wait::eventually;

/// An application without images, so that nothing is downloaded.
const SHOP: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: shop}\ndata: {colour: blue}\n---\n\
    apiVersion: v1\nkind: Secret\nmetadata: {name: db}\ndata: {password: aHVudGVyMg==}\n";
/// The host on whose pages the passkey is used.
const PASSKEY_HOST: &str = "relay.example";

impl Maker {
    /// Joins a fleet whose log then has five entries: its founding, the site, a person, a rollout and a channel.
    pub(super) fn fleet(&self) -> Result<()> {
        let (url, key) = (self.relay.url(), self.relay.key);
        let jon = Signatory::fresh("jon")?.public_key();
        // A port of the first machine on which nothing listens.
        let hook = format!("http://{}:9/qb", self.site.agents[0].spec.address);
        self.all(&[
            &format!("fleet create acme --relay {url} --relay-key={key} --admin mira --no-passphrase -y"),
            "fleet join lyon --label region=south -y",
            &format!("fleet admin add jon --role operator --public-key={jon} --wait=1m -y"),
            "alert threshold store-slow --warning 60 --all-sites --waves 1 --soak 1s --wait=1m -y",
            &format!("fleet channel add team webhook --url {hook} -y --no-wait"),
            "relay org metrics-token acme",
        ])
    }

    /// Gives the cluster `k8s` an application, registries and a group of nodes, and packs the identity of the machine
    /// to which their secrets are sealed. That machine is held while it is a member, so it installs nothing.
    pub(super) fn application(&mut self) -> Result<()> {
        fs::write(self.site.dir.join("shop.yaml"), SHOP)?;
        fs::write(self.site.dir.join("robot.password"), "pulls-images")?;
        self.site.agent("node-3")?.set_held(true)?;
        self.all(&[
            "fleet bundle push k8s.qbb -y",
            "node drain-policy --force -y",
            "cluster group set k8s big --selector row=7 kubelet.maxPods=200 -y --no-wait",
            "cluster registry set k8s docker.io --mirror https://mirror.example -y --no-wait",
            "cluster attach k8s --control-plane node-3 -y --no-wait",
            "cluster addon set k8s shop -f shop.yaml -n shop -y --no-wait",
            "cluster registry set k8s mirror.example --user robot --password-file robot.password -y --no-wait",
            "cluster detach k8s node-3 --confirm k8s -y --no-wait",
        ])?;
        self.site.agent("node-3")?.set_held(false)?;
        eventually(SOON, "node-3 is back in the pool", || {
            let nodes = self.site.nodes()?;
            ensure!(nodes.iter().any(|node| node.name == "node-3" && node.state == "pool"), "{nodes:?}");
            Ok(())
        })?;
        let holder = self.site.agent("node-3")?.state.clone();
        self.pack("holder", &holder, |path| path.starts_with("identity"))
    }

    /// Gives ana a passkey, and signs a proposal with it as a browser would.
    pub(super) fn passkey(&mut self) -> Result<()> {
        let secret = SigningKey::from_bytes(&[71; 32]);
        let key = key_of(&credential(&secret), &format!("https://{PASSKEY_HOST}")).context("no key")?;
        self.qb(&format!("admin add-key --class passkey -y -- ana {key}"), 0)?;
        let action = Action::ProposalOpen { order: Box::new(Action::HealPause { paused: false }) };
        let (site, head) = (self.site.view()?.id.parse()?, self.site.head()?);
        let mut envelope = Signatory::fresh("ana")?.intent(site, &head, action)?.sign(&[])?;
        let signature = assertion(&secret, envelope.digest());
        envelope.add_signature(KeyId { kind: KeyKind::Passkey, key }, signature);
        let answer = self.site.send(&envelope.to_bytes())?;
        ensure!(answer.text("state") == "done", "the passkey's proposal: {}", answer.json());
        Ok(())
    }

    /// Trusts a provider, logs a person in at the relay, lets her sign a proposal, and packs her login. The provider's
    /// keys are pinned, so a site that starts from the samples never contacts it.
    pub(super) fn sign_on(&mut self) -> Result<()> {
        let provider = Provider::open(&self.site.dir.join("provider"))?;
        let issuer = provider.issuer();
        let set =
            format!("sso set --issuer {issuer} --cli-client {CLI_CLIENT} --group ops:operator --pin -y");
        self.qb(&set, 0)?;
        self.relay.await_audit_copy(self.site.head()?.index)?;
        let (url, site) = (self.relay.url(), self.site.view()?.id);
        let ana = log_in(&self.site.qb.program, &self.site.dir, &provider, (&url, &site), "ana")?;
        let door = format!("unix:{}", self.site.door()?.display());
        ana.run(&["--door", &door, "cluster", "delete", "clus100", "--propose", "-y"])?.ended(7)?;
        self.pack("login", &self.site.dir.join("ana"), |path| path.starts_with("sso"))
    }
}

/// The public half of a passkey.
fn credential(secret: &SigningKey) -> [u8; 33] {
    let mut bytes = [EDDSA; 33];
    bytes[1..].copy_from_slice(secret.verifying_key().as_bytes());
    bytes
}

/// A passkey's signature of a document, as [`qb_model::signing::passkey`] describes it.
fn assertion(secret: &SigningKey, document: Digest) -> Vec<u8> {
    let (challenge, origin) = (URL_SAFE_NO_PAD.encode(document.0), format!("https://{PASSKEY_HOST}"));
    let client = json!({"type": "webauthn.get", "challenge": challenge, "origin": origin}).to_string();
    // The flags for a present and verified user, and a counter of zero.
    let authenticator = [&Sha256::digest(PASSKEY_HOST)[..], &[5, 0, 0, 0, 0]].concat();
    let signature = secret.sign(&[&authenticator[..], &Sha256::digest(&client)[..]].concat()).to_bytes();
    [&credential(secret)[..], &signature, &[37], &authenticator, client.as_bytes()].concat()
}
