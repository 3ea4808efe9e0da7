// What an owner's passkey signs in a fleet that trusts its portal.

import { ApiError, asProblem, post } from '../../api/client.ts';
import type { FleetPendingView, FleetView } from '../../api/schema.ts';
import type { Label } from '../../signed/actions.ts';
import { base64url, text, utf8 } from '../../signed/bytes.ts';
import { FLEET_ENTRY } from '../../signed/dsse.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import type { Action } from '../../signed/intent.ts';
import { signatory } from '../../signed/members.ts';
import { call, loadModule } from '../../signed/module.ts';
import { SiteData } from '../data.ts';
import { plural } from '../format.ts';
import { type BrowserKey, browserKey, signPayload } from '../keys.ts';
import { terminal } from '../terminal.ts';
import type { NewSite } from '../trusted/founding.ts';
import { failure, order } from '../trusted/orders.ts';
import { loadVerified } from '../verified.ts';
import { fleetData } from './load.ts';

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
    nonce: base64url(crypto.getRandomValues(new Uint8Array(16))),
    founders: [{ admin, name: person, keys: [{ key: passkey.public, class: 'passkey', expires_ms: null }] }],
    recovery: { threshold: 1, keys: [recovery] },
  };
  return text(await signPayload(FLEET_ENTRY, utf8(call('fleet.first', [admin, Date.now(), founding]))));
}

/** Has the relay create a fleet in an org, and returns its id. Doing it twice is harmless. */
export const registerFleet = async (entry: string, org: string): Promise<string> => (await post<FleetView>('/v1/fleets', { org, entry })).id;

/** The fleet's log as the relay has it now. */
async function freshLog(id: string): Promise<FleetLog> {
  const d = fleetData(id);
  await d.refresh();
  const [snapshot, problem] = [d.snapshot.peek(), d.problem.peek()];
  if (problem) throw new ApiError(problem);
  if (!snapshot || snapshot.lostEntry !== null) throw failure("The relay's log lacks an entry that this browser saw before. Repair or accept the log first.");
  return snapshot.log;
}

/** Prompts for the signature of an entry, appends it, and returns its number. Rejects unless the fleet's log then has it. */
export async function append(id: string, body: object, parts: string | null = null): Promise<number> {
  const log = await freshLog(id);
  const [by, seq] = [pageSigner(log), log.digests.length];
  if (by === null) throw failure('The fleet is locked, or your passkey no longer belongs to an owner of all its sites.');
  const entry = await signPayload(FLEET_ENTRY, utf8(call('fleet.next', [log.handle, by, Date.now(), body])));
  const [missing, request] = [call<number>('fleet.check', [log.handle, Date.now()], entry), { entry: text(entry), parts }];
  if (missing > 0) {
    await post<FleetPendingView>(`/v1/fleets/${id}/pending`, request);
    throw new ApiError({ type: 'pending', status: 0, title: 'Signed, but not in effect yet', detail: `It waits at the relay for ${plural(missing, 'more owner')}.`, remedy: 'qb fleet approve' });
  }
  await post<FleetView>(`/v1/fleets/${id}/log`, request).catch((e: unknown) => {
    throw asProblem(e).status === 409 ? failure('Somebody else changed the fleet at the same time, so nothing was stored. Look at that change, and try again.') : e;
  });
  await fleetData(id).refresh();
  return seq;
}

/** Lets the site with this id join the fleet, and lists it there. The passkey prompts for each. After an interruption, the same call continues. */
export async function addSite(id: string, site: string, labels: Label[]): Promise<void> {
  const d = new SiteData(site);
  const [verified, log] = [await loadVerified(d), await freshLog(id)];
  const { trustsPortal, membership, name } = verified.trust;
  if (!trustsPortal) throw failure(`${name} is locked, so it cannot be in a fleet that trusts the portal.`, `qb --site ${name} site unlock`);
  if ([...log.sites.values()].some((other) => other.name === name && other.site !== site)) throw failure(`The fleet already lists another site as ${name}.`, `qb fleet rename ${name} NEW`);
  const isMember = membership?.joined.fleet === id;
  if (!isMember) await order(d, verified, { action: call<Action>('fleet.join', [log.handle, labels]) });
  await append(id, { sites: { set: [{ site, name, labels: isMember ? membership.labels : labels }], remove: [] } });
}
