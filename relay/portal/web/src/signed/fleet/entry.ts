// An entry of a fleet's log: see consensus/model/src/fleet/entry.

import { ActionForm, type Actions, type Label, LabelForm, type NewKey, NewKeyForm, type Recovery, RevokeReasonForm, type Role, RoleForm } from '../actions.ts';
import { base64url, type Bytes, unbase64 } from '../bytes.ts';
import { type Founder, founders } from '../charter.ts';
import { digestOf, FLEET_ENTRY } from '../dsse.ts';
import type { Envelope } from '../envelope.ts';
import { ensure, PAYLOAD_BYTES, recovery } from '../intent.ts';
import { HOUR } from '../members.ts';
import { key, name, siteId, text } from '../names.ts';
import { byKey, count, type Form, int, obj, oneOf, set } from '../schema.ts';
import { strict } from '../strict.ts';
import { kindOf, type SignerClass, verify } from '../verify.ts';
import { SelectorForm } from './selector.ts';
import { listOf, type Step, StepForm } from './step.ts';

/** What the names of a fleet's people begin with at its sites. */
export const ADMIN_PREFIX = 'fleet-';
const JSON_DEPTH = 16;
/** For how many entries, and how long, a proposal may wait for its signatures. */
const PROPOSAL_ENTRIES = 1_024;
const PROPOSAL_MS = 7 * 24 * HOUR;

/** A role at the sites that a selector matches. */
export interface Binding {
  role: Role;
  sites: string;
}

export interface ListedSite {
  site: string;
  name: string;
  labels: Label[];
}

export interface Rollout {
  waves: { sites: number; root: string }[];
  soak_ms: number;
  deadline_ms: number;
  max_failures: number;
  /** When sites start: empty for any time, `site` for each site's maintenance window. */
  window: string;
}

export interface Order {
  selector: string;
  expires_ms: number;
  steps: Step[];
  /** The Merkle root of what differs by site. */
  parts?: string;
  rollout?: Rollout;
  /** The orders of templates have one. */
  series?: string;
}

/** Exactly one member is there. */
export interface Change {
  add?: { admin: string; name: string; roles: Binding[]; keys: NewKey[] };
  remove?: Actions['admin.remove'];
  roles?: { admin: string; roles: Binding[] };
  key_add?: Actions['key.add'];
  key_revoke?: Actions['key.revoke'];
  policy?: { owners_needed: number };
  recovery?: Actions['recovery.set'];
}

/** Exactly one member is there. Those that the pages do not read are left out. */
export interface Body {
  found?: { name: string; founders: Founder[]; recovery: Recovery | null };
  people?: Change;
  recover?: { owners: Founder[]; recovery: Recovery | null };
  order?: Order;
  pause?: { order: number };
  resume?: { order: number; max_failures?: number };
  withdraw?: { order: number };
  sites?: { set: ListedSite[]; remove: string[] };
  channel_test?: { name: string };
  approved?: { payload: string };
}

interface Payload {
  fleet: string;
  seq: number;
  parent: string;
  /** The digest of the last people entry before it. */
  people: string;
  by: string;
  issued_ms: number;
  body: Body;
}

/** A well-formed entry whose signatures are not verified yet. Of an approval, author and body are those of the proposal inside. */
export interface FleetEntry extends Payload {
  digest: string;
  envelope: Envelope;
  /** What its author signed: the entry itself, unless it has waited for more owners. */
  proposal: { seq: number; digest: string; payload: Bytes };
}

const roles = set(obj({ role: RoleForm, sites: SelectorForm }), 1, 16, null);
const CHANGE = oneOf({
  add: obj({ admin: name, name: text(1, 128), roles, keys: set(NewKeyForm, 1, 16, byKey('key')) }),
  remove: obj({ admin: name, reason: RevokeReasonForm }),
  roles: obj({ admin: name, roles }),
  key_add: obj({ admin: name, key: NewKeyForm }),
  key_revoke: obj({ admin: name, key, reason: RevokeReasonForm }),
  policy: obj({ owners_needed: int(1, 8) }),
  recovery: obj({ recovery }),
});
const ROLLOUT = obj({ waves: listOf(obj({ sites: int(0), root: key })), soak_ms: int(0), deadline_ms: int(0), max_failures: int(0), window: text(0, 512) });
const BODY = oneOf({
  found: obj({ name, nonce: text(22, 22), founders, recovery }),
  people: CHANGE,
  recover: obj({ owners: founders, recovery }),
  order: obj({ selector: SelectorForm, expires_ms: int(0), steps: listOf(StepForm), 'parts?': key, 'rollout?': ROLLOUT, 'series?': name, 'bandwidth_kbit?': int(1) }),
  pause: obj({ order: int(0) }),
  resume: obj({ order: int(0), 'max_failures?': int(0) }),
  withdraw: obj({ order: int(0) }),
  sites: obj({ set: listOf(obj({ site: siteId, name, labels: listOf(LabelForm) })), remove: listOf(siteId) }),
  channel_set: { check: (channel, where) => ActionForm.check({ 'alert.channel.set': channel ?? null }, where), write: JSON.stringify },
  channel_remove: obj({ name }),
  channel_test: obj({ name }),
  approved: obj({ payload: text(1, PAYLOAD_BYTES) }),
});
const ENTRY = obj({ v: count(1), fleet: key, seq: int(0), parent: key, people: key, by: name, issued_ms: int(0), body: BODY });

/** Reads an entry, or a piece of a part, strictly. */
export function parseJson<T>(bytes: Uint8Array, form: Form, what: string): T {
  const value = strict(bytes, PAYLOAD_BYTES, true, JSON_DEPTH);
  form.check(value, what);
  return value as T;
}

async function readPayload(payload: Bytes): Promise<Payload & FleetEntry['proposal']> {
  return { ...parseJson<Payload>(payload, ENTRY, 'entry'), payload, digest: base64url(await digestOf(FLEET_ENTRY, payload)) };
}

export async function readFleetEntry(envelope: Envelope): Promise<FleetEntry> {
  ensure(envelope.type === FLEET_ENTRY, "it is not an entry of a fleet's log");
  const outer = await readPayload(envelope.payload);
  const inner = outer.body.approved ? await readPayload(unbase64(outer.body.approved.payload)) : outer;
  ensure(inner.fleet === outer.fleet && !inner.body.approved, 'it approves an entry that cannot be approved');
  ensure(Boolean(inner.body.found) === (outer.seq === 0), 'exactly the first entry must create the fleet');
  ensure(inner.seq <= outer.seq && outer.seq - inner.seq <= PROPOSAL_ENTRIES && outer.issued_ms - inner.issued_ms <= PROPOSAL_MS, 'it has waited too long for its signatures');
  return { ...outer, by: inner.by, body: inner.body, envelope, proposal: inner };
}

/** Those whom `find` knows and who have signed, once for each key. Without `coversPlace`, only the proposal inside is signed. */
export async function entrySigners<T extends { class: SignerClass }>(entry: FleetEntry, find: (key: string) => T | null): Promise<(T & { coversPlace: boolean })[]> {
  const valid = new Map<string, T & { coversPlace: boolean }>();
  for (const { keyid, sig } of entry.envelope.signatures) {
    const by = keyid.slice(keyid.indexOf(':') + 1);
    const who = find(by);
    if (!who || valid.get(by)?.coversPlace) continue;
    const covers = (payload: Bytes): Promise<boolean> => verify(kindOf(who.class), by, FLEET_ENTRY, payload, sig);
    const coversPlace = await covers(entry.envelope.payload);
    if (coversPlace || (await covers(entry.proposal.payload))) valid.set(by, { ...who, coversPlace });
  }
  return [...valid.values()];
}
