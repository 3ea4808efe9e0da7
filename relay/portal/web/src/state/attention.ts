// What needs a person at a site: from its waits, its alerts, its proposals, and the orders that lack signatures.

import type { AlertView, IntentView, SiteView, WaitingOn } from '../api/schema.ts';
import { plural } from './format.ts';
import type { Proposals } from './proposals.ts';

export interface Need {
  tone: 'bad' | 'act';
  title: string;
  /** In milliseconds since 1970. */
  since: number | null;
  remedy: string | null;
  /** The machine on which to run the remedy. */
  host: string | null;
  /** The page of the site on which to deal with it, and the link's text. */
  link: [page: string, text: string] | null;
}

const FAILURES = ['step.failed', 'node.silent', 'site.leader'];
/** So many waiting machines are named. */
const NAMED = 3;

/** An alert such as `node-silent` repeats the wait `node.silent` of the same subject. */
const repeats = (alert: AlertView, wait: WaitingOn): boolean => alert.subject === wait.subject && alert.rule === wait.code.replace('.', '-');

function ofMachines(waits: readonly WaitingOn[], isFounded: boolean): Need[] {
  if (waits.length === 0) return [];
  const names = waits.slice(0, NAMED).map((w) => w.subject).join(', ') + (waits.length > NAMED ? ` and ${waits.length - NAMED} more` : '');
  const title = `${plural(waits.length, 'machine is', 'machines are')} waiting to be authorized: ${names}`;
  const since = Math.min(...waits.map((w) => w.since));
  return [{ tone: 'act', title, since, remedy: 'qb node authorize --waiting', host: null, link: isFounded ? ['nodes', 'Compare and authorize'] : null }];
}

/** Failures first. Waits that end by themselves, and alerts that are silenced or acknowledged, need nobody. */
export function needsOf(site: Pick<SiteView, 'waiting_on' | 'founded'>, alerts: readonly AlertView[], intents: readonly IntentView[], proposals: Proposals['all'] = []): Need[] {
  // A relay without a receipt hides the state of an order, but not its approvals.
  const unsigned = intents.filter((i) => !i.queued && (i.state === 'pending' || (i.state === 'unknown' && i.approvals)));
  // The site's wait for a signature names only the order's id. The order itself says what is to be signed.
  const isListed = (w: WaitingOn): boolean => unsigned.some((i) => i.waiting_on?.code === w.code && i.waiting_on.subject === w.subject);
  // A cluster repeats the wait of its node.
  const waits = [...new Map(site.waiting_on.filter((w) => w.clears !== 'itself' && !isListed(w)).map((w) => [`${w.code} ${w.subject}`, w])).values()];
  const firing = alerts.filter((a) => a.resolved === null && !a.silenced && !a.acknowledged_by && !waits.some((w) => repeats(a, w)));
  const needs: Need[] = [
    ...unsigned.map((i): Need => ({ tone: 'act', title: `An order of ${i.by} needs another signature: ${i.sentence}`, since: i.at, remedy: null, host: null, link: ['intents', 'Review the order'] })),
    ...proposals
      .filter((p) => p.state === 'open' && p.pending.length === 0)
      .map((p): Need => ({ tone: 'act', title: `${p.login?.username ?? p.by} proposes to ${p.sentence}`, since: p.since, remedy: null, host: null, link: ['intents', 'Review the proposal'] })),
    ...ofMachines(waits.filter((w) => w.code === 'node.authorize'), site.founded),
    ...waits
      .filter((w) => w.code !== 'node.authorize')
      .map((w): Need => ({ tone: FAILURES.includes(w.code) ? 'bad' : 'act', title: `${w.subject} ${w.text}`, since: w.since, remedy: w.command, host: w.host, link: null })),
    ...firing.map((a): Need => ({ tone: a.severity === 'critical' ? 'bad' : 'act', title: `${a.subject} ${a.text}`, since: a.since, remedy: null, host: null, link: ['alerts', 'Open the alert'] })),
  ];
  return needs.sort((a, b) => Number(b.tone === 'bad') - Number(a.tone === 'bad'));
}
