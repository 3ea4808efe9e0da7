// What an owner's passkey signs in a fleet that trusts its portal.

import { ApiError, asProblem, get, post } from '../../api/client.ts';
import type { FleetPendingView, FleetView, Problem } from '../../api/schema.ts';
import type { Label } from '../../signed/actions.ts';
import { base64url, random, text, utf8 } from '../../signed/bytes.ts';
import { digestOf, FLEET_ENTRY, INTENT } from '../../signed/dsse.ts';
import { parseEnvelope } from '../../signed/envelope.ts';
import type { Body } from '../../signed/fleet/entry.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import type { Action, Actions } from '../../signed/intent.ts';
import { signatory } from '../../signed/members.ts';
import { call, loadModule } from '../../signed/module.ts';
import { type Cited, Trust } from '../../signed/trust.ts';
import { SiteData } from '../data.ts';
import { plural } from '../format.ts';
import { type BrowserKey, browserKey, signPayload } from '../keys.ts';
import { terminal } from '../terminal.ts';
import type { NewSite } from '../trusted/founding.ts';
import { failure, order } from '../trusted/orders.ts';
import { loadVerified } from '../verified.ts';
import { sitesAhead, WouldFork } from './fork.ts';
import { fleetData, type FleetSnapshot } from './load.ts';
import { withFleet } from './summary.ts';

/** The owner whose passkey this page can sign entries with; null unless the fleet trusts its portal. */
export function pageSigner({ people }: FleetLog): string | null {
  const who = people && !terminal.value && browserKey.value ? signatory(people.admins, browserKey.value.public, Date.now()) : null;
  return who?.class === 'trusted-passkey' ? who.admin : null;
}

/** Prompts for the signature of the first entry of a fleet whose owner has this passkey. Returns the envelope. */
export async function signFounding({ name, admin, person, recovery }: NewSite, passkey: BrowserKey): Promise<string> {
  await loadModule();
  const founding = {
    name,
    nonce: base64url(random(16)),
    founders: [{ admin, name: person, keys: [{ key: passkey.public, class: 'passkey', expires_ms: null }] }],
    recovery: { threshold: 1, keys: [recovery] },
  };
  return text(await signPayload(FLEET_ENTRY, utf8(call('fleet.first', [admin, Date.now(), founding]))));
}

/** Has the relay create a fleet in an org, and returns its id. Doing it twice is harmless. */
export const registerFleet = async (entry: string, org: string): Promise<string> => (await post<FleetView>('/v1/fleets', { org, entry })).id;

/** The fleet as the relay has it now. */
async function reload(id: string): Promise<FleetSnapshot> {
  const d = fleetData(id);
  await d.refresh();
  const [snapshot, problem] = [d.snapshot.peek(), d.problem.peek()];
  if (problem) throw new ApiError(problem);
  if (!snapshot) throw failure("The fleet's log is not loaded. Reload the page.");
  return snapshot;
}

/** The log that a new entry may follow. Rejects if the relay has lost entries, which a new browser notices only by the sites' reports. */
async function freshLog(id: string): Promise<FleetLog> {
  const first = await reload(id);
  // Another instance of the relay may only have been behind for a moment.
  const snapshot = sitesAhead(first).length > 0 ? await reload(id) : first;
  const { log, lostEntry } = snapshot;
  if (lostEntry !== null) throw failure("The relay's log lacks an entry that this browser saw before. Repair or accept the log first.", withFleet('qb fleet repair', log));
  const ahead = sitesAhead(snapshot);
  if (ahead.length > 0) throw new WouldFork(log, ahead);
  return log;
}

const [PENDING, UNKNOWN] = ['pending', 'outcome-unknown'];

const unknownOutcome = (why: string): ApiError => new ApiError({
  type: UNKNOWN, status: 0, title: 'Signed, but the outcome is unknown', remedy: null,
  detail: `${why} The change may still take effect. Reload the page, and look for it before you repeat it.`,
});

/** Whether the entry may take effect although `append` rejected with this error. Signing it again could then do it twice. */
export const mayTakeEffect = (error: unknown): boolean => [PENDING, UNKNOWN].includes(asProblem(error).type);

/** Whether the relay has answered that it does not take an entry. Only the log can confirm a conflict. */
const isRefusal = ({ status }: Problem): boolean => status >= 400 && status < 500 && status !== 409;

/** Sends entry `seq`. Only the verified log says whether it was stored: the relay's answer can be lost or wrong. */
async function store(id: string, seq: number, digest: string, request: object): Promise<void> {
  const problem = await post<FleetView>(`/v1/fleets/${id}/log`, request).then(() => null, asProblem);
  const after = await reload(id).catch(() => null);
  const stored = after?.log.digests[seq];
  if (stored === digest) return;
  if (stored !== undefined) throw failure('Somebody else changed the fleet at the same time, so nothing was stored. Look at that change, and try again.');
  if (problem && isRefusal(problem)) throw new ApiError(problem);
  throw unknownOutcome(after ? "The relay's log does not have the signed entry." : "The relay's log cannot be read after the entry was sent.");
}

/** Prompts for the signature of the entry that follows `log`, appends it, and returns its number. */
async function appendTo(log: FleetLog, body: object, parts: string | null): Promise<number> {
  const [by, seq] = [pageSigner(log), log.digests.length];
  if (by === null) throw failure('The fleet is locked, or your passkey no longer belongs to an owner of all its sites.');
  const payload = utf8(call('fleet.next', [log.handle, by, Date.now(), body]));
  const entry = await signPayload(FLEET_ENTRY, payload);
  const [missing, request] = [call<number>('fleet.check', [log.handle, Date.now()], entry), { entry: text(entry), parts }];
  if (missing > 0) {
    await post<FleetPendingView>(`/v1/fleets/${log.id}/pending`, request).catch((e: unknown) => {
      throw isRefusal(asProblem(e)) ? e : unknownOutcome('The relay has not confirmed that the entry waits for other owners.');
    });
    throw new ApiError({ type: PENDING, status: 0, title: 'Signed, but not in effect yet', detail: `It waits at the relay for ${plural(missing, 'more owner')}.`, remedy: 'qb fleet approve' });
  }
  await store(log.id, seq, base64url(await digestOf(FLEET_ENTRY, payload)), request);
  return seq;
}

/** Prompts for the signature of an entry, appends it, and returns its number. Rejects unless the fleet's log then has it. */
export const append = async (id: string, body: object, parts: string | null = null): Promise<number> => appendTo(await freshLog(id), body, parts);

/** Pauses, resumes or withdraws an order. `seen` is the number of the last entry that the page showed: a later pause is not undone. */
export async function control(id: string, body: Pick<Body, 'pause' | 'resume' | 'withdraw'>, seen: number): Promise<number> {
  const log = await freshLog(id);
  const pause = body.resume && log.entriesAfter(seen).find((entry) => entry.body.pause?.order === body.resume?.order);
  if (pause) throw failure(`Nothing was signed, because ${pause.by} has paused the order in the meantime, with entry ${pause.seq}. If you still want to resume it, do so again.`);
  return appendTo(log, body, null);
}

/**
 * Rejects unless `log` has the entry at which a member joined. Otherwise the relay may have lost removals of people.
 * The module does not name that entry, so it is read from the site's `history`, which must lead to the verified `trust`.
 */
export async function checkJoined(log: FleetLog, trust: Trust, history: { charter: string; trust: Cited[] }): Promise<void> {
  const replayed = await Trust.replay(history.charter, history.trust);
  if (replayed.heads.at(-1) !== trust.heads.at(-1)) throw failure(`The signed history of ${trust.name} does not show its last change yet. Try again.`);
  const intents = history.trust.filter(({ envelope }) => !envelope.startsWith('dropped ')).map(({ envelope }) => parseEnvelope(utf8(envelope))).filter(({ type }) => type === INTENT);
  const joined = intents.flatMap(({ payload }) => (JSON.parse(text(payload)).action as Partial<Actions>)['fleet.join'] ?? []).at(-1);
  if (joined && log.mayContain(joined.head.seq, joined.head.digest)) return;
  throw failure(
    `${trust.name} has entries that the relay's log lacks, which may be removals of people. If nobody has signed since the relay lost them, repair the log. Otherwise give them up by joining again.`,
    `${withFleet('qb fleet repair', log)}, or ${withFleet(`qb fleet join ${trust.name} --again`, log)}`,
  );
}

/** Lets the site with this id join the fleet, and lists it there. The passkey prompts for each. After an interruption, the same call continues. */
export async function addSite(id: string, site: string, labels: Label[]): Promise<void> {
  const d = new SiteData(site);
  const [verified, log] = [await loadVerified(d), await freshLog(id)];
  const { trustsPortal, membership, name } = verified.trust;
  if (!trustsPortal) throw failure(`${name} is locked, so it cannot be in a fleet that trusts the portal.`, `qb --site ${name} site unlock`);
  if ([...log.sites.values()].some((other) => other.name === name && other.site !== site)) throw failure(`The fleet already lists another site as ${name}.`, `qb fleet rename ${name} NEW`);
  const isMember = membership?.joined.fleet === id;
  if (isMember) await checkJoined(log, verified.trust, await get(`${d.base}/attestation`));
  else await order(d, verified, { action: call<Action>('fleet.join', [log.handle, labels]) });
  await append(id, { sites: { set: [{ site, name, labels: isMember ? membership.labels : labels }], remove: [] } });
}
