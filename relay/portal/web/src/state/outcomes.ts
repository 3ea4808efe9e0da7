// The outcomes of orders for which a relay has no receipt, because they were sent on site. The audit chain has them.

import { type Signal, signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { IntentView } from '../api/schema.ts';
import type { RecordedOutcome } from '../signed/fold.ts';
import { type SiteData, useLive } from './data.ts';

export interface Order extends IntentView {
  /** Set if the state comes from the audit chain. `accepted`: nobody says whether the work has finished. */
  audited?: 'accepted' | 'known';
}

/** How a relay begins the `detail` of an order with the progress that a node reported: see relay/src/outbox/view.rs. */
const [APPLIED, IN_PROGRESS] = ['applied', 'in progress'];

/** The order with its recorded outcome, if the door does not know it. Progress is never signed, and stays the door's claim. */
export function withOutcome(view: IntentView, recorded: RecordedOutcome | undefined): Order {
  if (view.state !== 'unknown' || !recorded) return view;
  const { index, at, generation, outcome } = recorded;
  // The relay's own waits are for a delivery, which has happened.
  const waiting_on = view.waiting_on?.code.startsWith('relay.') ? null : view.waiting_on;
  const known: Order = { ...view, index, at, generation: generation || null, detail: null, remedy: null, reason: null, waiting_on, audited: 'known' };
  if (outcome === 'rejected') return { ...known, state: 'rejected', waiting_on: null };
  if (outcome === 'pending') return { ...known, state: 'pending' };
  if (view.detail?.startsWith(IN_PROGRESS)) return { ...known, state: 'doing' };
  return { ...known, state: 'done', audited: view.detail?.startsWith(APPLIED) ? 'known' : 'accepted' };
}

/** What this browser has verified of a site's outcomes. */
interface Audited {
  byDigest: ReadonlyMap<string, RecordedOutcome>;
  /** The chain's head in the checkpoint for which they were read. */
  head: string | null;
  /** Why the last attempt failed. */
  failure: string | null;
}

const NOTHING: Audited = { byDigest: new Map(), head: null, failure: null };
const ofSites = new WeakMap<SiteData, { audited: Signal<Audited>; isRunning: boolean }>();

function stateOf(d: SiteData) {
  const state = ofSites.get(d) ?? { audited: signal(NOTHING), isRunning: false };
  ofSites.set(d, state);
  return state;
}

/** Verifies the audit chain up to the voters' checkpoint, unless that was done for this checkpoint or is being done. */
async function auditOutcomes(d: SiteData): Promise<void> {
  const state = stateOf(d);
  const head = d.proof.chainHead.peek();
  if (state.isRunning || (head !== null && head === state.audited.peek().head)) return;
  state.isRunning = true;
  try {
    const site = await (await import('./verified.ts')).verifySite(d);
    const failure = site.hasHistory ? null : 'the site has dropped the beginning of its audit log';
    state.audited.value = { byDigest: site.attestedOutcomes(), head, failure };
  } catch (e) {
    state.audited.value = { ...state.audited.peek(), head: null, failure: asProblem(e).detail };
  } finally {
    state.isRunning = false;
  }
}

/** The site's latest orders, kept current; and why outcomes that remain unknown cannot be verified, if something failed. */
export function useOrders(d: SiteData | null): { orders: Order[] | undefined; failure: string | null } {
  const list = useLive(d?.intents);
  const { byDigest, failure } = d ? stateOf(d).audited.value : NOTHING;
  // Each new checkpoint and each answer of the door is a reason to look again.
  const turn = d && list?.some((i) => i.state === 'unknown') ? `${d.proof.chainHead.value} ${d.intents.at.value}` : null;
  useEffect(() => {
    if (d && turn !== null) void auditOutcomes(d);
  }, [d, turn]);
  return { orders: d?.proof.forbids.value ? list : list?.map((i) => withOutcome(i, byDigest.get(i.digest))), failure };
}
