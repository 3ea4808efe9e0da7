//! Schemas of charters, grants, recoveries, downloads, the manifests of bundles, and signatures by single sign-on.

use serde_json::{Value, json};

use super::{integer, list, object, of_order, reference, tagged, text, words};

/// Recovery keys, or null.
pub(super) fn recovery() -> Value {
    of_order("recovery.set", "/properties/recovery")
}

pub(super) fn founders() -> Value {
    list("The owners, 1 to 8, sorted by `admin`.", &reference("Founder"))
}

pub(super) fn nonce() -> Value {
    text("16 random bytes, as base64url without padding.")
}

fn founder() -> Value {
    let properties = json!({
        "admin": text("The administrator's id."),
        "name": text("The person's name."),
        "keys": list("1 to 4 keys, sorted by `key`.", &of_order("admin.add", "/properties/keys/items")),
    });
    object("One of the first owners of a site or a fleet.", &properties, &[])
}

fn charter() -> Value {
    let relay = json!({"url": text("Its address."), "key": text("Its public key.")});
    let properties = json!({
        "v": integer("1."),
        "name": text("The site's name."),
        "nonce": nonce(),
        "founders": founders(),
        "recovery": recovery(),
        "relays": list("At most 4 relays, sorted by `url`.", &object("A relay.", &relay, &[])),
        "issued_ms": integer("When it was made."),
    });
    let about =
        "The payload of type `application/vnd.qb.charter.v1+json`. Every founder signs it with every key.";
    object(about, &properties, &[])
}

fn grant() -> Value {
    let scope = [tagged("cluster", &text("A cluster's name.")), tagged("node", &text("A node's id."))];
    let digests = [
        ("certificate", "A client certificate: SHA-256 of the DER form of its request."),
        ("question", "A node's answer: SHA-256 of the question."),
        ("shell", "One period of a shell session: its digest."),
        ("shell-approval", "An owner's approval of a shell: its digest."),
    ];
    let mut target = words(&["apiserver", "agent-portal", "shell-tunnel"]);
    target.extend(digests.map(|(name, about)| tagged(name, &text(about))));
    let properties = json!({
        "v": integer("1."),
        "site": text("The site's id."),
        "scope": {"description": "Where the tunnel goes.", "oneOf": scope},
        "target": {"description": "What it opens there.", "oneOf": target},
        "admin_key": text("The administrator's key that signs it."),
        "client_key": text("The key that the client proves inside the tunnel."),
        "issued_ms": integer("When it was signed."),
        "expires_ms": integer("When it ends: at most 15 minutes later."),
        "nonce": nonce(),
    });
    object(
        "The payload of type `application/vnd.qb.grant.v1+json`. It is sent inside a tunnel, and works once.",
        &properties,
        &[],
    )
}

fn trust_recover() -> Value {
    let properties = json!({
        "v": integer("1."),
        "site": text("The site's id."),
        "trust": text("`trust` from `GET /v1/sites/{site}/head`."),
        "owners": founders(),
        "recovery": recovery(),
        "issued_ms": integer("When it was signed."),
    });
    let about = "The payload of type `application/vnd.qb.trust-recover.v1+json`. Recovery keys sign it to replace the owners.";
    object(about, &properties, &[])
}

fn download() -> Value {
    let properties = json!({
        "v": integer("1."),
        "site": text("The site's id."),
        "version": text("The release of Kubernetes."),
        "arch": text("`amd64` or `arm64`."),
        "entry": text("The release as the publisher's catalogue has it, as JSON text. Agents before 0.4.0 refuse it."),
        "publisher": text("The publisher's key that signs it."),
        "issued_ms": integer("When it was signed."),
        "expires_ms": integer("When it ends: at most 15 minutes later."),
    });
    object("The payload of type `application/vnd.qb.download.v1+json`.", &properties, &["entry"])
}

fn manifest() -> Value {
    let place = json!({"path": text("Its path in the bundle."), "executable": {"type": "boolean"}});
    let mut kinds = words(&["tar", "program"]);
    kinds.push(tagged("file", &object("One plain file.", &place, &[])));
    let artifact = json!({
        "name": text("Its name, unique in the bundle."),
        "kind": {"oneOf": kinds},
        "sha256": text("SHA-256 of its bytes."),
        "size": integer("Its size in bytes."),
        "unpacked": integer("The size of all its files in bytes."),
    });
    let chunks = json!({"size": integer("Its size in bytes."), "sha256": text("SHA-256 of its bytes.")});
    let properties = json!({
        "v": integer("2."),
        "name": text("The bundle's name."),
        "driver": text("The driver that installs it."),
        "version": text("The version that it installs."),
        "channel": text("Such as `stable`."),
        "arch": text("The architecture of its programs, such as `x86_64`."),
        "created_ms": integer("When it was made."),
        "min_agent": text("The oldest agent that can install it."),
        "chunks": object("The table with a SHA-256 for each MiB of the artifacts. It follows the manifest.", &chunks, &[]),
        "artifacts": list("1 to 256 artifacts, in the order of their bytes.", &object("An artifact.", &artifact, &[])),
    });
    object("The payload of type `application/vnd.qb.bundle.v2+json`. A publisher signs it.", &properties, &[])
}

fn sso_signature() -> Value {
    text(
        "The payload of type `application/vnd.qb.sso-signature.v1`, which the key of a login by single sign-on signs in place of a \
         document. It has 64 bytes: SHA-256 of the document's DSSE encoding, and SHA-256 of the proof. The proof is the site's id \
         or 32 zero bytes, and then the ID token. In the document's envelope, `keyid` is `sso:KEY`, and `sig` is the signature \
         followed by the proof.",
    )
}

/// The schemas by name.
pub(super) fn schemas() -> [(&'static str, Value); 7] {
    [
        ("Founder", founder()),
        ("CharterPayload", charter()),
        ("GrantPayload", grant()),
        ("TrustRecoverPayload", trust_recover()),
        ("DownloadPayload", download()),
        ("BundlePayload", manifest()),
        ("SsoSignaturePayload", sso_signature()),
    ]
}
