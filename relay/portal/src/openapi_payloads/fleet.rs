//! Schemas of the entries of a fleet's log.

use serde_json::{Value, json};

use super::documents::{founders, nonce, recovery};
use super::{integer, list, object, of_order, reference, tagged, text};

/// One choice of an enumeration, with these fields.
fn variant(name: &str, description: &str, properties: &Value, optional: &[&str]) -> Value {
    let mut schema = tagged(name, &object(description, properties, optional));
    schema["description"] = description.into();
    schema
}

/// One choice of an enumeration, with any value.
fn choice(name: &str, description: &str, value: &Value) -> Value {
    let mut schema = tagged(name, value);
    schema["description"] = description.into();
    schema
}

fn texts(description: &str) -> Value {
    list(description, &json!({"type": "string"}))
}

fn labels() -> Value {
    list("Labels, sorted by `key`.", &of_order("fleet.join", "/properties/labels/items"))
}

fn selector() -> Value {
    text("A selector of sites, such as `region=south`; empty for all.")
}

fn roles(description: &str) -> Value {
    let binding = json!({"role": of_order("admin.add", "/properties/role"), "sites": selector()});
    list(description, &object("A role at some sites.", &binding, &[]))
}

fn checkpoint() -> Value {
    let head = json!({"seq": integer("Its number."), "digest": text("Its digest.")});
    let properties = json!({
        "v": integer("1."),
        "head": object("The last entry that it covers.", &head, &[]),
        "entries": text("The SHA-256 over the 32 bytes of the digest of each entry in force, from entry 0 to the head."),
        "roles": roles("The signer's roles."),
    });
    object("The payload of type `application/vnd.qb.fleet-checkpoint.v1+json`.", &properties, &[])
}

fn entry() -> Value {
    let properties = json!({
        "v": integer("1."),
        "fleet": text("The digest of the first entry. In that entry, this and the next two digests are 32 zero bytes."),
        "seq": integer("Its number, from 0."),
        "parent": text("The digest of the entry before it."),
        "people": text("The digest of the last entry before it that changed the people."),
        "by": text("The id of the person who signs."),
        "issued_ms": integer("When it was signed."),
        "body": reference("FleetEntryBody"),
    });
    object("The payload of type `application/vnd.qb.fleet-entry.v1+json`.", &properties, &[])
}

fn body() -> Value {
    let (order, name) = (integer("The order's `seq`."), text("Its name."));
    let founding = json!({"name": name, "nonce": nonce(), "founders": founders(), "recovery": recovery()});
    let site = object("A site.", &json!({"site": text("Its id."), "name": name, "labels": labels()}), &[]);
    let sites =
        json!({"set": list("Sites to add or update.", &site), "remove": texts("Ids of sites to remove.")});
    let resume = json!({"order": order, "max_failures": integer("A new limit on failed sites.")});
    let approved = json!({"payload": text("That entry's payload, in base64.")});
    json!({"description": "What an entry of a fleet's log says: an object with one field.", "oneOf": [
        variant("found", "Creates the fleet. Every founder signs it with every key.", &founding, &[]),
        choice("people", "Changes its people.", &reference("FleetPeopleChange")),
        variant("recover", "Replaces the owners. Recovery keys sign it.", &json!({"owners": founders(), "recovery": recovery()}), &[]),
        choice("order", "An order to sites.", &reference("FleetOrder")),
        variant("pause", "Keeps sites from starting an order.", &json!({"order": order}), &[]),
        variant("resume", "Ends a pause, or lets a halted rollout continue.", &resume, &["max_failures"]),
        variant("withdraw", "Ends an order. What sites have applied stays.", &json!({"order": order}), &[]),
        variant("sites", "Changes the list of sites.", &sites, &[]),
        choice("channel_set", "Adds or replaces a channel for alerts.", &of_order("alert.channel.set", "")),
        variant("channel_remove", "Removes a channel.", &json!({"name": name}), &[]),
        variant("channel_test", "Asks for a test message.", &json!({"name": name}), &[]),
        variant("approved", "Appends an entry that has waited for more owners. This envelope has its signatures.", &approved, &[]),
    ]})
}

fn people() -> Value {
    let (admin, key) = (text("The person's id."), of_order("admin.add", "/properties/keys/items"));
    let roles = roles("Their roles.");
    let reason = of_order("admin.remove", "/properties/reason");
    let add = json!({"admin": admin, "name": text("Their name."), "roles": roles, "keys": list("Their keys, sorted.", &key)});
    let revoke = json!({"admin": admin, "key": text("The public key."), "reason": reason});
    let trusted =
        json!({"type": "boolean", "description": "Whether the passkeys of owners may sign entries."});
    json!({"description": "A change of a fleet's people: an object with one field.", "oneOf": [
        variant("add", "Adds a person.", &add, &[]),
        variant("remove", "Removes a person and their keys.", &json!({"admin": admin, "reason": reason}), &[]),
        variant("roles", "Replaces a person's roles.", &json!({"admin": admin, "roles": roles}), &[]),
        variant("key_add", "Adds a key.", &json!({"admin": admin, "key": key}), &[]),
        variant("key_revoke", "Revokes a key.", &revoke, &[]),
        variant("policy", "Sets how many owners must sign.", &json!({"owners_needed": integer("Their number.")}), &[]),
        variant("recovery", "Replaces the recovery keys.", &json!({"recovery": recovery()}), &[]),
        variant("portal", "Locks or unlocks a fleet that was made in a portal.", &json!({"trusted": trusted}), &[]),
        variant("compact", "Has sites shorten the earlier changes, to make room.", &json!({}), &[]),
    ]})
}

fn order() -> Value {
    let wave = json!({"sites": integer("Their number."), "root": text("The Merkle root over them; see `FleetPart`.")});
    let rollout = json!({
        "waves": list("The waves, first to last.", &object("Sites that start together.", &wave, &[])),
        "soak_ms": integer("For how long a site must be healthy after the change."),
        "deadline_ms": integer("A site fails if it stays unhealthy for so long."),
        "max_failures": integer("How many sites may fail before the rollout halts."),
        "window": text("`site` for each site's own window, one such as `sun 2-5 UTC`, or empty."),
    });
    let properties = json!({
        "selector": selector(),
        "expires_ms": integer("No site starts a step after this time."),
        "steps": list("The steps of all sites. They follow those of a site's part.", &reference("FleetStep")),
        "parts": text("The Merkle root of the `FleetParts`. With it, only sites that have a part are meant."),
        "rollout": object("The waves. Each site's part says which one it is in.", &rollout, &[]),
        "series": text("The order replaces unfinished orders of the same series."),
        "bandwidth_kbit": integer("The limit for each site's downloads, in kbit/s."),
    });
    object(
        "An order to the sites of a fleet.",
        &properties,
        &["parts", "rollout", "series", "bandwidth_kbit"],
    )
}

fn parts() -> Value {
    let mut pieces = texts("JSON texts. Sites can share a piece.");
    pieces["x-payload"] = json!({"oneOf": [reference("FleetPart"), reference("FleetStep")]});
    let indexes = json!({"type": "array", "items": {"type": "integer", "minimum": 0}});
    let leaf = json!({
        "type": "array", "minItems": 2, "maxItems": 2, "prefixItems": [{"type": "string"}, indexes],
        "items": {"anyOf": [{"type": "string"}, indexes]},
    });
    let leaves = format!(
        "Pairs of a site's id and the indexes of its pieces: its `FleetPart`, then each of its steps. They are sorted by the \
         32 bytes that an id has in base32 after `qb1`, and the first is `[\"{}\", []]`, whose bytes are zero.",
        qb_model::SiteId(qb_model::Digest([0; 32]))
    );
    let about = "What an order holds for each site. It is sent beside the entry, which signs its Merkle root. All hashes are \
        SHA-256, and each label ends with a zero byte. A piece: `qb/part-piece/1` and its text. A leaf: `qb/part-leaf/1`, a \
        byte that is 0 for the last leaf and else 1, its id, the next leaf's id or 32 zero bytes, and the hashes of its pieces. \
        A node: `qb/part-node/1` and the hashes of two neighbours, the lower one first. A last hash without a neighbour moves up unchanged.";
    object(about, &json!({"pieces": pieces, "leaves": list(&leaves, &leaf)}), &[])
}

fn part() -> Value {
    let member = json!({
        "wave": integer("The wave, from 0."),
        "index": integer("The position in that wave, from 0."),
        "nodes": texts("The ids of 1 to 8 nodes that may sign the site's result."),
        "path": texts("The hashes beside the way from the site's leaf to the wave's root."),
    });
    let place = "The site's place in a rollout. A wave's leaves are SHA-256 of `qb/wave/leaf/1`, a zero byte, the site's id and \
        its `nodes`; leaves of 32 zero bytes fill them up to a power of two. A node is SHA-256 of `qb/wave/node/1`, a zero byte, \
        and its left and right child.";
    let properties = json!({
        "steps": list("Empty: each step is a piece of its own.", &reference("FleetStep")),
        "wave": object(place, &member, &[]),
    });
    object("The first piece of a site in `FleetParts`.", &properties, &["wave"])
}

fn step() -> Value {
    let (action, cluster, host) = (reference("Action"), text("The cluster."), text("The machine's name."));
    let agents = json!({
        "bundle": text("The digest of the agents' bundle."), "version": text("Its version."),
        "batch": integer("How many nodes at a time."),
    });
    let addon = json!({
        "cluster": cluster, "addon": text("The add-on."), "manifest": texts("The lines of a `cluster.addon.set`."),
        "reset": texts("The names of values to reset."), "if_installed": {"type": "boolean"},
    });
    let maintain = json!({
        "name": text("Its name at each site."), "task": of_order("node.maintain", "/properties/task"),
        "cluster": cluster, "labels": labels(), "batch": integer("How many nodes at a time."),
        "window": text("As in `node.maintain`, or `site-if-set`."), "days": integer("For how many days machines may begin."),
        "every_days": integer("The days of a round; 0 to run once."), "drain": of_order("with.drain", "/properties/choices"),
    });
    let authorize = json!({"token": text("The token's public key."), "hosts": texts("The machines' names.")});
    let label = json!({"host": host, "set": labels(), "remove": texts("The keys to remove.")});
    let attach = json!({
        "cluster": cluster, "control_plane": texts("Machines' names."), "workers": texts("Machines' names."),
        "ignore": texts("Codes of preflight errors to ignore, sorted."),
    });
    let mut policy = of_order("policy.set", "/properties/policy");
    policy["required"] = json!([]);
    json!({"description": "One change at each site: an object with one field. The site completes all but `do`.", "oneOf": [
        choice("do", "Exactly this action.", &action),
        choice("upgrade-cluster", "A `cluster.upgrade` without `settings`.", &action),
        variant("upgrade-agents", "Upgrades the agents.", &agents, &[]),
        variant("stop-upgrade", "Stops the upgrade of a cluster, or else of the agents.", &json!({"cluster": cluster}), &["cluster"]),
        variant("update-addon", "Sets an add-on of the catalogue, and keeps the values that it does not name.", &addon, &[]),
        variant("maintain", "Maintains the nodes that match.", &maintain, &["cluster"]),
        variant("authorize", "Ends the probation of machines that joined with a token.", &authorize, &[]),
        variant("label-node", "Changes labels of a machine.", &label, &[]),
        variant("attach", "Attaches machines by name.", &attach, &[]),
        choice("reseal", "A target or a channel whose secret the site seals to its voters.", &action),
        choice("set-policy", "Changes the named fields of the site's policy.", &policy),
        variant("rotate-key", "Encrypts the Secrets of a cluster with its next key.", &json!({"cluster": cluster}), &[]),
        variant("set-ntp", "Sets a machine's time servers.", &json!({"host": host, "servers": texts("The servers.")}), &[]),
    ]})
}

/// The schemas by name.
pub(super) fn schemas() -> [(&'static str, Value); 8] {
    [
        ("FleetEntryPayload", entry()),
        ("FleetCheckpointPayload", checkpoint()),
        ("FleetEntryBody", body()),
        ("FleetPeopleChange", people()),
        ("FleetOrder", order()),
        ("FleetStep", step()),
        ("FleetParts", parts()),
        ("FleetPart", part()),
    ]
}
