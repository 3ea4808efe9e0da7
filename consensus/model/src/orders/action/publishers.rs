//! Orders that decide which bundles nodes may install.

use crate::orders::registry::prelude::*;

orders! {
    /// Accepts bundles signed by a publisher.
    "publisher.add" => PublisherAdd {
        /// The publisher's name.
        publisher: Name,
        /// The publisher's key.
        key: PublicKey,
    }
    rights: TRUST,
    example: {"key": example_key(30), "publisher": "acme"},
    sentence: "accept bundles of publisher {publisher} (key {key})",
    validate: validate::key("key:", key),
    trust: |trust, with| trust.publisher_add(publisher, key, with.elsewhere).map(|()| None),

    /// Stops accepting a publisher's bundles.
    "publisher.remove" => PublisherRemove {
        /// The publisher's key.
        key: PublicKey,
    }
    rights: TRUST.removal().urgent(),
    example: {"key": example_key(30)},
    sentence: "refuse bundles of publisher key {key}",
    trust: |trust, _| trust.publisher_remove(key).map(|()| None),

    /// Sets the oldest version of a driver's software that a node may begin with. Clusters that are older go on and can
    /// be upgraded; no node joins them.
    "bundle.floor" => BundleFloor {
        /// The driver.
        driver: Name,
        /// The version; null for none.
        #[serde(deserialize_with = "required_nullable")]
        version: Option<Version>,
    }
    rights: TRUST,
    example: {"driver": "kubeadm", "version": "1.21.14"},
    sentence: "require {driver} {version} or newer for new cluster members",
    if_empty(version): "allow any version of {driver} for new cluster members",
    trust: |trust, _| trust.set_floor(driver, version.as_ref()).map(|()| None),
}
