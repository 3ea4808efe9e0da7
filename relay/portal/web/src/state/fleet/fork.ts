// Keeps a new entry from forking the log of a relay that was restored, unless its signer confirms that, as with `qb --confirm FLEET/fork`.

import { ApiError } from '../../api/client.ts';
import { list } from '../../signed/sentence.ts';
import type { FleetSnapshot } from './load.ts';
import { withFleet } from './summary.ts';

/** A site whose verified report names an entry beyond the end of the log. */
export interface Ahead {
  site: string;
  name: string;
  /** The number of that entry. */
  seq: number;
}

/** Nothing was signed, because sites report entries that the relay lacks. */
export class WouldFork extends ApiError {
  constructor(readonly log: FleetSnapshot['log'], readonly ahead: readonly Ahead[]) {
    super({
      type: 'would-fork', status: 0, title: 'Nothing was signed', remedy: withFleet('qb fleet repair', log),
      detail: `The relay lacks entries of the fleet log that ${list(ahead.map(({ name }) => name))} received, so a new entry would fork the log. A repair takes them from the sites.`,
    });
  }
}

let confirmed: WouldFork | null = null;

/** The sites that are ahead of the log, without those for which the signer has confirmed a fork. */
export function sitesAhead({ log, sites }: FleetSnapshot): Ahead[] {
  const all = sites.flatMap(({ site, name, report }) => (report?.fleet?.id === log.id && report.fleet.seq >= log.digests.length ? [{ site, name, seq: report.fleet.seq }] : []));
  const isConfirmed = (one: Ahead): boolean => confirmed?.log.id === log.id && confirmed.ahead.some(({ site, seq }) => site === one.site && seq === one.seq);
  return all.every(isConfirmed) ? [] : all;
}

/** Runs `task` although it forks the log. That holds only for this task, and only for the sites and entries that the person has seen. */
export async function despite<T>(seen: WouldFork, task: () => Promise<T>): Promise<T> {
  confirmed = seen;
  try {
    return await task();
  } finally {
    confirmed = null;
  }
}
