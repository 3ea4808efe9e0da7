// What the list of a fleet's orders and the page of one order share.

import { type Signal, signal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { asProblem, request } from '../../api/client.ts';
import type { FleetPartsView, Problem } from '../../api/schema.ts';
import type { FleetLog, LoggedOrder } from '../../signed/fleet/log.ts';
import { orderSentence } from '../../signed/fleet/ordername.ts';
import { type OwnSteps, verifyParts, type Waves } from '../../signed/fleet/waves.ts';
import { list } from '../../signed/sentence.ts';
import type { FleetSnapshot } from '../../state/fleet/load.ts';
import { countsOf, type OrderState, type Progress, progressOf, reasonsOf, type SiteProgress, type SiteState } from '../../state/fleet/progress.ts';
import type { SiteSummary } from '../../state/fleet/summary.ts';
import { thousands } from '../../state/format.ts';
import { directory, terminal } from '../../state/terminal.ts';
import { Cmd, Status, type Tone } from '../../ui/parts.tsx';

/** How long the parts of an order may take to arrive, in milliseconds: those of thousands of sites have megabytes. */
const PARTS_MS = 120_000;
/** The most reasons below an order or a wave. */
const REASONS = 3;
const TONES: Partial<Record<OrderState | SiteState, Tone>> = { done: 'ok', running: 'busy', failed: 'bad', halted: 'bad', paused: 'act', unconfirmed: 'act' };

export interface Fleet {
  snapshot: FleetSnapshot;
  /** All that the reader may see. A filter must not change the state of an order. */
  sites: SiteSummary[];
  /** Whether the relay has stopped answering. */
  isOld: boolean;
  /** Fetches what was stored before the call. */
  refresh(): Promise<void>;
}

/** The address of the list, of one order, or of the form. */
export const ordersPath = (log: FleetLog, order?: number | 'new'): string => `/?fleet=${log.id}&tab=orders${order === undefined ? '' : `&order=${order}`}`;

/** Whether a terminal with a key of this fleet serves the page. */
export const canSign = (log: FleetLog): boolean => directory.value?.fleets.some(({ id }) => id === log.id) === true;

type Fetched = { waves?: Waves; own?: OwnSteps; problem?: Problem } | null;

/** By Merkle root; null until it is asked for. Parts never change, so each is verified once. */
const fetched = new Map<string, Signal<Fetched>>();

function slotOf(root: string): Signal<Fetched> {
  const slot = fetched.get(root) ?? signal<Fetched>(null);
  fetched.set(root, slot);
  return slot;
}

async function fetchParts(log: FleetLog, root: string): Promise<void> {
  const slot = slotOf(root);
  slot.value = {};
  try {
    const { parts } = await request<FleetPartsView>('GET', `/v1/fleets/${log.id}/parts/${root}`, undefined, PARTS_MS);
    slot.value = await verifyParts(parts, root);
  } catch (e) {
    slot.value = { problem: asProblem(e) };
  }
}

/** An order's name and progress. Unless `wantsWaves`, its parts are fetched only where the order and the reports do not say enough. */
export function useProgress({ snapshot, sites }: Fleet, logged: LoggedOrder, wantsWaves: boolean): Progress & NonNullable<Fetched> & { name: string; retry(): void } {
  const root = logged.order.parts;
  const known = root ? slotOf(root).value : null;
  const progress = useMemo(() => progressOf(snapshot.log, logged, sites, known?.waves, snapshot.at), [snapshot, logged, known]);
  const name = useMemo(() => orderSentence(logged.order, known?.own), [logged, known]);
  const isNeeded = wantsWaves || logged.order.steps.length === 0 || progress.rows.some(({ state }) => state === 'failed' || state === 'unconfirmed');
  const retry = (): void => void (root && fetchParts(snapshot.log, root));
  useEffect(() => {
    if (isNeeded && root && slotOf(root).peek() === null) retry();
  }, [isNeeded, root]);
  return { ...progress, ...known, name, retry };
}

export const State = ({ of, isOld }: { of: OrderState | SiteState; isOld: boolean }) => (
  <Status tone={(!isOld && TONES[of]) || 'idle'}>{isOld ? 'was ' : ''}{of}</Status>
);

export const Counts = ({ rows, isOld }: { rows: SiteProgress[]; isOld: boolean }) => (
  <>{countsOf(rows).map(([state, count]) => <Status key={state} tone={(!isOld && TONES[state]) || 'idle'}>{thousands(count)} {state}</Status>)}</>
);

export const Reasons = ({ rows }: { rows: SiteProgress[] }) => (
  <>{reasonsOf(rows).slice(0, REASONS).map(([reason, names]) => <p key={reason} class="muted any">{list(names)}: {reason}</p>)}</>
);

/** Says why this page cannot sign, and which one can. */
export const SignElsewhere = ({ log }: { log: FleetLog }) => (
  <section class="card pad bottom">
    <p class="muted">
      {terminal.value
        ? 'This portal was started for one site, or its computer does not know the fleet.'
        : log.people?.trustsPortal ? 'On this page, the fleet accepts only the passkey of an owner of all its sites.'
        : 'A locked fleet accepts no signature of a browser key or a passkey, because the relay delivers this page.'}{' '}
      To start, pause, resume or withdraw a rollout, open the portal on a computer that has your key for the fleet.
    </p>
    <Cmd>{`qb portal --fleet ${log.name}`}</Cmd>
  </section>
);
