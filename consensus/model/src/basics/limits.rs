//! Limits of the signed formats and the replicated state. The list is not complete: other limits, such as those of
//! reports, alerts and snapshots, are constants beside the code that enforces them.
//!
//! Inputs from outside are measured against these before anything is decoded. A bound that takes
//! part in a verdict is consensus-critical: changing it needs a new feature level.

/// Most control plane nodes of a cluster: each further etcd member slows down writes.
pub const CONTROL_PLANES: usize = 5;
/// Bytes of an envelope: 64 KiB of payload as base64 (88 KiB) and 16 signatures.
pub const ENVELOPE_BYTES: usize = 96 * 1024;
/// Bytes of a decoded payload: 400 nodes with names and digests fit three times.
pub const PAYLOAD_BYTES: usize = 64 * 1024;
/// Bytes of a charter's payload: it travels in every package and enrolment file.
pub const CHARTER_BYTES: usize = 8 * 1024;
/// Signatures in an envelope: twice the largest M of N, so that stripping is never needed.
pub const SIGNATURES: usize = 16;
/// Bytes of a key id: the longest known one has 54.
pub const KEYID_BYTES: usize = 128;
/// Bytes of a decoded signature: 64 or 69 are valid, longer ones are of no known kind.
pub const SIGNATURE_BYTES: usize = 512;
/// Bytes of a passkey's signature of a charter, an intent or a login: with RS256 it holds a modulus and a longer signature.
pub const PASSKEY_SIGNATURE_BYTES: usize = 1024;
/// Nesting of a signed JSON text, the outermost object being 1.
pub const JSON_DEPTH: usize = 8;
/// Codes of findings that one intent ignores.
pub const IGNORED: usize = 16;
/// Letters of such a code.
pub const CODE_BYTES: usize = 40;
/// Members of objects and elements of lists in a signed JSON text, all levels together.
pub const JSON_MEMBERS: usize = 4096;
/// Largest integer of a signed JSON text: what every JSON implementation reads exactly.
pub const JSON_INTEGER: u64 = (1 << 53) - 1;

/// Bytes of an intent's note, which is shown in the audit as text.
pub const NOTE_BYTES: usize = 256;
/// Bytes of a person's name.
pub const PERSON_NAME_BYTES: usize = 128;
/// Bytes of a relay's address.
pub const URL_BYTES: usize = 256;
/// Digests in `after`: an outbox orders neighbours, not whole histories.
pub const AFTER: usize = 8;
/// Objects in `expect`: what a person can have looked at.
pub const EXPECT: usize = 64;
/// Nodes in one action: ten racks, and the payload bound holds.
pub const ACTION_NODES: usize = 400;
/// Nodes whose agents are upgraded at the same time: more would hide how the first of them did.
pub const AGENT_BATCH: usize = 64;
/// Nodes that found a site together: the largest voter set.
pub const FOUNDING_NODES: usize = 5;
/// Labels of a node.
pub const LABELS: usize = 32;
/// Nodes that a policy names as eligible voters.
pub const ELIGIBLE_NODES: usize = 64;
/// Action names in one list of a policy.
pub const ACTION_NAMES: usize = 64;

/// Shortest life of an intent in milliseconds: shorter ones expire on the way.
pub const LIFETIME_MIN_MS: u64 = 1_000;
/// Longest life of an intent that one admin signs: 24 h.
pub const LIFETIME_MAX_MS: u64 = 24 * HOUR_MS;
/// Longest life of an intent that several owners must sign: 7 d, for people on other shifts.
pub const LIFETIME_MANY_MS: u64 = 7 * DAY_MS;
/// How far `issued_ms` may lie ahead of log time: 5 min of clock error on an admin's machine.
pub const ISSUED_AHEAD_MS: u64 = 5 * 60_000;
/// A voter holds a tick back for a while that is further ahead of its own clock, in milliseconds, if that clock is
/// kept by a time service.
pub const TICK_AHEAD_MS: u64 = 120_000;
/// Least `anchor_max_age_ms` of a policy: an idle site makes one chain head an hour.
pub const ANCHOR_AGE_MIN_MS: u64 = HOUR_MS;
/// Largest `anchor_max_age_ms` of a policy.
pub const ANCHOR_AGE_MAX_MS: u64 = 7 * DAY_MS;
/// An idle site chains a tick when its newest head is this old, so that anchors stay fresh.
pub const IDLE_HEAD_MS: u64 = HOUR_MS;
/// One hour.
pub const HOUR_MS: u64 = 3_600_000;
/// One day.
pub const DAY_MS: u64 = 24 * HOUR_MS;

/// Chain heads that a replica remembers as anchors: 5 MiB, a week at one head each 9 s.
pub const ANCHORS: usize = 65_536;
/// How long a head is remembered: the largest anchor age, the longest life, and clock error.
pub const ANCHOR_KEEP_MS: u64 = ANCHOR_AGE_MAX_MS + LIFETIME_MANY_MS + HOUR_MS;

/// Founders of a site.
pub const FOUNDERS: usize = 8;
/// Keys of one founder in the charter.
pub const FOUNDER_KEYS: usize = 4;
/// Recovery keys.
pub const RECOVERY_KEYS: usize = 8;
/// Relays that are live at a time: one in use, one being rotated in, for two providers.
pub const RELAYS: usize = 4;
/// Publishers accepted at a time.
pub const PUBLISHERS: usize = 32;
/// Drivers that have an oldest version.
pub const VERSION_FLOORS: usize = 32;
/// Admins of a site.
pub const ADMINS: usize = 256;
/// Keys of one admin.
pub const ADMIN_KEYS: usize = 16;
/// Owners that a policy may ask to sign.
pub const OWNERS_NEEDED: u8 = 8;
/// Entries of the trust log before only removals and recoveries are taken: joining nodes replay all of it. Keys that
/// admins add to their own may fill half of it: else one signer could keep all others out.
pub const TRUST_ENTRIES: usize = 4096;
/// Bytes of the trust log's envelopes before only removals and recoveries are taken; half of it as above.
pub const TRUST_BYTES: usize = 4 * 1024 * 1024;
/// Bytes of one entry's envelope: an admin with 16 keys, 64 expectations and 16 signatures. Else a viewer
/// could fill the log with blanks.
pub const TRUST_ENTRY_BYTES: usize = 24 * 1024;
/// Bytes of one change that admins make to their own keys, which needs nobody else: a key, and signatures.
pub const OWN_ENTRY_BYTES: usize = 4 * 1024;
/// Keys that an admin who is no owner may add to their own, over all time: a new one each quarter for eight
/// years. More are added by owners, so that nobody else can fill the trust log.
pub const OWN_KEYS: u16 = 32;

/// Bytes of an ID token. One of Entra ID with its 200 groups has about 12 KB.
pub const SSO_TOKEN_BYTES: usize = 16 * 1024;
/// JSON values in an ID token. A relay holds the parsed token of each session.
pub const SSO_TOKEN_VALUES: usize = 1_024;
/// Bytes of a signature that carries an ID token.
pub const SSO_SIGNATURE_BYTES: usize = 64 + 32 + SSO_TOKEN_BYTES;
/// The longest login by single sign-on.
pub const SSO_LOGIN_MS: u64 = DAY_MS;
/// Signing keys of an OpenID provider.
pub const SSO_KEYS: usize = 24;
/// Groups of an OpenID provider that a site lists.
pub const SSO_GROUPS: usize = 64;
/// How often machines may replace a provider's keys within a day.
pub const SSO_KEY_UPDATES: usize = 12;

/// Bytes that orders of people may come to take up in the state: envelopes of intents that something rests on, nodes
/// with their labels, clusters, and what each member is told of all others (`state/room.rs`). It is room for 10,000
/// nodes in clusters of ten, or for 2,500 in clusters of 250. One operator could fill more than a snapshot holds, and
/// that would stop every voter: see [`crate::site::state::STATE_BYTES`].
pub const ORDERED_BYTES: usize = 64 * 1024 * 1024;
/// Bytes of an envelope that takes something away and finds room also where the site is full: what `qb` signs has
/// 800, and four more may sign it. Each node that is let in sets as much aside.
pub const LEAVE_BYTES: usize = 1_536;
/// Bytes of the sentence in a reason that the state keeps: three names and a version with what is said of them.
pub const REASON_BYTES: usize = 200;
/// Bytes of its remedy: a command with a name.
pub const REMEDY_BYTES: usize = 140;

/// Audit records that a state keeps however old they are: more than a segment of the archive, which is written from the
/// state once it is full.
pub const AUDIT_LEAST: usize = 1_200;
/// Revocations and withdrawals of the last year that are remembered after their audit records have left the state.
pub const PAST_REVOCATIONS: usize = 8_192;
/// Bytes of the bodies that the audit keeps, without those of refused intents.
pub const AUDIT_BYTES: usize = 48 * 1024 * 1024;
/// Bytes of the bodies of refused intents that the audit keeps: a viewer can send them for ever.
pub const REFUSED_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of a refused intent that the audit keeps, else only its digest: what `qb` signs has a tenth of it.
pub const REFUSED_ENTRY_BYTES: usize = 8 * 1024;

/// Digests in the replay table.
pub const REPLAY_SITE: usize = 65_536;
/// Digests of one admin in the replay table: one per 21 s over a day.
pub const REPLAY_ADMIN: usize = 4096;
/// Room in the replay table that only removals by owners may use.
pub const REPLAY_RESERVED: usize = 1024;
/// Entries pruned per call: applying one command stays short.
pub const REPLAY_PRUNE: usize = 64;
/// Cancelled digests remembered per admin.
pub const CANCELS_ADMIN: usize = 256;
/// Intents that wait for approvals.
pub const PENDING: usize = 256;
/// Of these by one author: eight would have to fill the table before nobody can order a removal.
pub const PENDING_ADMIN: usize = 32;
/// Bytes of their envelopes at which no more are taken, and an eighth of it by one author: 32 KiB each, a third of the
/// largest.
pub const PENDING_BYTES: usize = 8 * 1024 * 1024;
/// How long old recovery keys stand after owners replaced them, by log time: a weekend.
pub const RECOVERY_DELAY_MS: u64 = 72 * HOUR_MS;
/// How long after the trust log went on recovery keys may still name the head before: who holds them signs
/// away from any door, and what was signed and withheld must not come back in a year.
pub const RECOVER_AGE_MS: u64 = 7 * DAY_MS;

/// Bytes of a knock.
pub const KNOCK_BYTES: usize = 8 * 1024;
/// Bytes of the facts inside a knock.
pub const KNOCK_FACTS_BYTES: usize = 4096;
/// Addresses inside a knock.
pub const KNOCK_ADDRESSES: usize = 16;
/// Bytes of a version text of an agent.
pub const AGENT_VERSION_BYTES: usize = 64;
/// Bytes of the result inside a node's command.
pub const COMMAND_RESULT_BYTES: usize = 64 * 1024;
/// Bytes of a gossip payload.
pub const GOSSIP_BYTES: usize = 64 * 1024;
/// Bytes of a gossip topic.
pub const GOSSIP_TOPIC_BYTES: usize = 64;
/// Signed clocks in a tick that are checked: each voter's, twice.
pub const TICK_STAMPS: usize = 2 * VOTERS;
/// Voters of a site: an odd number, at most seven while one is replaced.
pub const VOTERS: usize = 7;
/// Longest life of a login: 2 min.
pub const LOGIN_MS: u64 = 2 * 60_000;
/// Longest life of a grant: 15 min.
pub const GRANT_MS: u64 = 15 * 60_000;
/// Longest life of a publisher's request to download a release: 15 min.
pub const DOWNLOAD_MS: u64 = 15 * 60_000;
/// How far a grant's `issued_ms` may lie ahead of the clock that judges it: as of an intent.
pub const GRANT_AHEAD_MS: u64 = ISSUED_AHEAD_MS;
/// Grants remembered as used, per judge: two a second for their whole life, and a script in a loop.
pub const GRANTS_USED: usize = 2_048;
/// Of these by one admin: one each two seconds. Nobody can use up what others need.
pub const GRANTS_USED_ADMIN: usize = 512;
/// Longest life of a client certificate that a grant opens, in milliseconds.
pub const CERTIFICATE_MS: u64 = HOUR_MS;
/// Records of access in one command of a node: what a busy second brings.
pub const ACCESS_RECORDS: usize = 64;

/// Epochs of a site: the epoch is stored above the 40 bits of a log index, and both must fit the 53 bits of a JSON
/// integer.
pub const EPOCHS: u64 = 8_000;
/// Members that a recovery names as alive: voters, and a follower whose log reaches further than theirs.
pub const SURVIVORS: usize = VOTERS + 1;
/// How long a voter must have been silent before it is given up without `force`, in milliseconds: a machine
/// that starts anew is back by then.
pub const DEAD_MS: u64 = 60_000;

/// Links of a chain of voters. A shortened chain has about one for each time that most of its voters left for good. With the
/// intents that it cites, a chain fits into one message between members.
pub const VOTER_LINKS: usize = 512;
/// Signatures of a checkpoint or a link that are checked: each voter's, and as many
/// from an earlier set.
pub const VOTER_SIGNATURES: usize = 2 * VOTERS;
/// Intents that an attestation cites for its voters: one each at most.
pub const ATTESTED_INTENTS: usize = VOTERS;
/// Bytes of an attestation as JSON: the trust log at its bound with its escapes, seven cited
/// envelopes, [`VOTER_LINKS`] links; what a relay carries in one answer.
pub const ATTESTATION_BYTES: usize = 8 * 1024 * 1024;
/// A signed time that is older by the reader's clock makes a view stale: three
/// checkpoints of an idle site were missed.
pub const STALE_MS: u64 = 90_000;
/// How far a voter's clock may lie from the time that it attests: a second one to sign, and the error
/// of a clock that nobody tends.
pub const ATTEST_CLOCK_MS: u64 = 60_000;

/// What this agent's `apply` knows. Level 1 is what release 0.1.0 knows; level 2, of 0.2.0, has `node.rename`
/// and labels of `node-restriction.kubernetes.io`; level 3, of 0.3.0, has `drain.set`, `backup.delete` and wrappers;
/// no order needs level 4 yet, but an agent that reports it knows permits.
/// Rule for agents of versions N and N-1 in one site: an action, command, member or node's word that N-1
/// does not know belongs to the next level, and N treats it as N-1 would (an action is refused as
/// malformed, without a trace) while the state's level is lower. The level rises when an owner's
/// `agent.upgrade` is done, to the least that the nodes signed to know, and when somebody orders what needs it and all agents know it. A replica whose own level is below the state's stops and says so.
pub const FEATURE_LEVEL: u32 = 4;
/// The level that an agent signs when it was upgraded, and so the highest to which an upgrade raises a site. Level 3
/// waits for the first order that needs it, so that nodes can return to 0.2.0 until then.
pub const UPGRADE_LEVEL: u32 = 2;
/// An upgraded agent must be heard of this long after it said that it runs, in milliseconds, before the
/// next one is upgraded: a second start of a crash loop falls into it.
pub const AGENT_WELL_MS: u64 = 10_000;
/// An agent that was ordered to upgrade, or has not proved to be healthy, is given up after this long, in
/// milliseconds: fetching 48 MiB at 1 MB/s, a trial of 30 s, and the start of the version before.
pub const AGENT_BACK_MS: u64 = 120_000;
/// Each step of a trial of another version takes at most this long, in milliseconds: its agent is started,
/// is ready and follows the log, its executor is started, the two meet. A log of some hundred megabytes is
/// read within it.
pub const AGENT_TRIAL_MS: u64 = 30_000;
/// Bytes of the reason why an upgrade failed.
pub const AGENT_WHY_BYTES: usize = 512;
/// Bytes of an enrolment file: a charter, seeds and relays fit three times.
pub const ENROLMENT_BYTES: usize = 64 * 1024;
/// Seeds in an enrolment file: more places than a machine that waits would try in a minute.
pub const ENROLMENT_SEEDS: usize = 64;
/// Relays in an enrolment file: twice what a site trusts at a time.
pub const ENROLMENT_RELAYS: usize = 8;
/// Machines that one join token lets in: a delivery of racks; more are a second token.
pub const TOKEN_USES: usize = 1_000;
/// Longest life of a join token in milliseconds: it lies in a file on machines.
pub const TOKEN_LIFE_MS: u64 = 7 * DAY_MS;
/// Address blocks of a join token.
pub const TOKEN_ADDRESSES: usize = 16;
/// Join tokens of a site that have not ended: one a rack, and room.
pub const TOKENS: usize = 256;
/// Bytes of the envelope of a `token.mint` intent inside an entry: 32 labels at their bound, 16
/// signatures.
pub const MINT_BYTES: usize = 32 * 1024;
/// Members of one cluster of driver kubeadm, where its pods' network has room: slot N has the Nth /24 of it.
pub const KUBEADM_SLOTS: u16 = 256;
/// Least and most bits of the prefix of a cluster's pods: at /20 it has room for 16 members; what is larger
/// than a /8 is no single network anywhere.
pub const PODS_BITS: (u8, u8) = (8, 20);
/// The same of its services: API servers refuse what is larger than a /12, and a /24 has 254 services.
pub const SERVICES_BITS: (u8, u8) = (12, 24);
/// Names and addresses by which a customer serves the API of a cluster: two ways in, each with two names.
pub const ENDPOINTS: usize = 4;
/// Workers of a cluster that are upgraded at the same time: more would leave their pods nowhere to go.
pub const UPGRADE_BATCH: usize = 64;
/// Bytes of the reason why a node returned to the version before.
pub const UPGRADE_WHY_BYTES: usize = 512;
/// Taints of a node: a scheduler weighs each against each toleration of each pod.
pub const TAINTS: usize = 16;
/// Bytes of an add-on's manifest with its line ends: with every character escaped it fits into an
/// intent's payload. Larger ones travel in the bundle.
pub const ADDON_BYTES: usize = 28 * 1024;
/// Lines of an add-on's manifest: half of what a signed JSON text may hold.
pub const ADDON_LINES: usize = 2_000;
/// Add-ons of a cluster.
pub const ADDONS: usize = 16;
/// Add-ons of a site: their intents are part of the state, 6 MiB.
pub const ADDONS_SITE: usize = 128;
/// Removed add-ons that a cluster remembers, so that what they made goes also where nobody could delete it
/// at once.
pub const ADDONS_GONE: usize = 16;

/// Bytes of the envelope of a derived intent, which also holds its fleet order and a step of the site's part.
pub const DERIVED_BYTES: usize = 3 * ENVELOPE_BYTES;
/// The longest life of a fleet order, in milliseconds.
pub const FLEET_ORDER_MS: u64 = 366 * DAY_MS;
/// How many entries may be appended to a fleet's log while a proposed one waits for signatures.
pub const FLEET_PROPOSAL_ENTRIES: u64 = 1_024;
/// Bytes of a fleet's people entries since its last compaction, which every site keeps in its trust log. Removals may exceed it.
pub const FLEET_PEOPLE_BYTES: u64 = 1_536 * 1024;
/// The same together with those that compactions have shortened. A site that joins again holds them twice.
pub const FLEET_PEOPLE_TOTAL_BYTES: u64 = TRUST_BYTES as u64 / 2;
/// Bytes of one site's part of a fleet order.
pub const FLEET_PART_BYTES: usize = 224 * 1024;
/// Sites of one fleet.
pub const FLEET_SITES: usize = 20_000;
/// Channels of one fleet.
pub const FLEET_CHANNELS: usize = 32;
