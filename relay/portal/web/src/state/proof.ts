// Whether voters of the site stand for what this door shows. Asked for now and then, verified here, and
// held against the furthest state that this browser saw of the site.

import { computed, signal } from '@preact/signals';
import { ApiError, get } from '../api/client.ts';
import type { Policy } from '../signed/actions.ts';
import { fresh, judge, readSeen, Verifier, type Attested, type Seen, type Verdict } from '../signed/attest.ts';
import { siteBytes } from '../signed/names.ts';
import { visible } from '../signed/strict.ts';
import { now, say } from './app.ts';
import { age, clock } from './format.ts';
import { directory, siteAt, terminal } from './terminal.ts';

/** Between two questions when nothing happens: voters sign every 30 s. */
const CALM_MS = 10_000;
/** Between two questions at least, whatever happens. */
const LEAST_MS = 5_000;
/** Sites that a browser remembers: more than one person has. The one that was seen longest ago goes. */
const SITES = 64;
const SEEN = 'qb.seen.';
const PIN = 'qb.pin.';

/** What the page knows: `asking` before the first answer. */
export type Proved = Verdict | { kind: 'asking' };

const keysOf = (prefix: string): string[] => Array.from({ length: localStorage.length }, (_, i) => localStorage.key(i) ?? '').filter((k) => k.startsWith(prefix));

/** Keeps what was seen, never less than before: another tab may have seen more meanwhile. */
function remember(site: string, next: (held: Seen | null) => Seen | null): void {
  const before = localStorage.getItem(SEEN + site);
  const held = readSeen(before);
  const after = next(held);
  if (after === null) return;
  if (before === null) {
    const time = (k: string): number => readSeen(localStorage.getItem(k))?.log_time ?? 0;
    const all = keysOf(SEEN).sort((a, b) => time(a) - time(b));
    for (const k of all.slice(0, Math.max(0, all.length - SITES + 1))) localStorage.removeItem(k);
  }
  localStorage.setItem(SEEN + site, JSON.stringify(after));
}

/** The site that a name means in this browser, since it first saw the name. A terminal knows it itself. */
function pinned(name: string, shown: string): string {
  if (terminal.peek()) return (directory.peek() ? siteAt(name) : terminal.peek()?.site)?.id ?? '';
  const held = localStorage.getItem(PIN + name);
  if (held !== null && siteBytes(held) !== null) return held;
  const all = keysOf(PIN);
  if (all.length >= SITES) localStorage.removeItem(all[0] as string);
  localStorage.setItem(PIN + name, shown);
  return shown;
}

export class Proof {
  private readonly answer = signal<Proved>({ kind: 'asking' });
  /** By this browser's clock, whatever the door says: a view that stands still goes stale by itself. */
  readonly verdict = computed<Proved>(() => {
    const last = this.answer.value;
    return last.kind === 'verified' ? fresh(last.at, now.value) : last;
  });
  /** The door shows another past, or less than it must: nothing is signed over it. */
  readonly forbids = computed(() => this.answer.value.kind === 'split' || this.answer.value.kind === 'back');
  /** Whether the site has recovery keys; null before a proof stood. */
  readonly recoverable = signal<boolean | null>(null);
  /** The policy in the verified trust log; null before a proof stood, and while this door contradicts an earlier one. */
  readonly policy = signal<Policy | null>(null);
  /** That trust log itself. */
  readonly trust = signal<Attested['admins'] | null>(null);
  /** The head of the audit chain in the last valid checkpoint. */
  readonly chainHead = signal<string | null>(null);
  private verifier: Verifier | null = null;
  private voters: readonly string[] = [];
  private timer: ReturnType<typeof setTimeout> | undefined;
  private last = 0;
  private runs = false;
  private asking = false;

  constructor(
    private readonly name: string,
    private readonly base: string,
  ) {}

  /** Whether a key is that of a voter, by the last proof that stood. */
  stands(node: string): boolean {
    return this.voters.includes(node);
  }

  /** Asks while somebody looks; answers with what ends it. */
  run(site: string): () => void {
    if (this.verifier === null) this.verifier = new Verifier(pinned(this.name, site));
    this.runs = true;
    const seen = (): void => {
      if (!document.hidden) this.soon();
    };
    document.addEventListener('visibilitychange', seen);
    this.soon();
    return () => {
      this.runs = false;
      clearTimeout(this.timer);
      document.removeEventListener('visibilitychange', seen);
    };
  }

  /** Something happened: asks again, but not more often than the least pause allows. */
  soon(): void {
    if (this.runs) this.plan(Math.max(0, this.last + LEAST_MS - Date.now()));
  }

  private plan(pause: number): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => void this.update(), pause);
  }

  private async update(): Promise<void> {
    if (document.hidden || this.asking || !this.verifier) return;
    this.asking = true;
    this.last = Date.now();
    try {
      this.answer.value = await this.verifyNow(this.verifier);
      if (this.answer.value.kind === 'split') say('Split view: this door shows another history than before. This page signs nothing.');
    } finally {
      this.asking = false;
      if (this.runs) this.plan(CALM_MS);
    }
  }

  /** The voters' checkpoint, for an intent. Throws unless it is valid and agrees with what this browser saw before. */
  async checkpoint(site: string): Promise<Attested> {
    if (crypto.subtle === undefined) throw new Error('this page was opened over http, where browsers cannot verify signatures');
    this.verifier ??= new Verifier(pinned(this.name, site));
    const shown = await this.verifier.verify(await get<unknown>(`${this.base}/attestation`));
    if (!this.forbids.peek()) this.answer.value = this.record(shown);
    if (this.forbids.peek()) throw new Error('its checkpoint contradicts the one that this browser saw before');
    return shown;
  }

  private record(shown: Attested): Verdict {
    this.voters = shown.voters;
    this.recoverable.value = shown.admins.recoverable;
    let verdict: Verdict = fresh(shown.log_time, Date.now());
    remember(shown.site, (held) => {
      const judged = judge(held, shown, Date.now());
      verdict = judged.verdict;
      return judged.seen;
    });
    this.policy.value = ['split', 'back'].includes(verdict.kind) ? null : shown.admins.policy;
    this.trust.value = this.policy.peek() && shown.admins;
    this.chainHead.value = shown.chain_head;
    return verdict;
  }

  private async verifyNow(verifier: Verifier): Promise<Proved> {
    let document: unknown;
    try {
      document = await get<unknown>(`${this.base}/attestation`);
    } catch (e) {
      // What was verified once ages by itself. That a door does not answer is said elsewhere.
      return e instanceof ApiError && e.problem.status === 404 ? { kind: 'unverified', why: 'this door has no signed checkpoint' } : this.answer.value;
    }
    if (crypto.subtle === undefined) return { kind: 'unverified', why: 'this page was opened over http, where browsers cannot verify signatures' };
    try {
      const shown = await verifier.verify(document);
      return this.record(shown);
    } catch (e) {
      return { kind: 'unverified', why: visible(e instanceof Error ? e.message : String(e)) };
    }
  }
}

/** The verdict in words. `relay`: the page that says so came from the relay itself. */
export function proofWords(proved: Proved, at: number, relay: boolean): [tone: 'ok' | 'act' | 'bad' | 'idle', words: string] {
  switch (proved.kind) {
    case 'asking': return ['idle', 'not verified yet'];
    case 'verified': return relay ? ['idle', 'not independently verified'] : ['ok', `verified, ${Math.max(0, Math.floor((at - proved.at) / 1000))} s old`];
    case 'stale': return ['act', `stale since ${clock(proved.since, at)}`];
    case 'unverified': return ['act', `unverified: ${proved.why}`];
    case 'back': return ['bad', `ROLLED BACK: index ${proved.theirs}, this browser saw ${proved.ours}`];
    case 'split': return ['bad', `SPLIT VIEW: index ${proved.index} has two ${proved.what}`];
  }
}

/** The verdict as a sentence, at the time `at` of this browser's clock. */
export function proofSentence(proved: Proved, at: number): string {
  switch (proved.kind) {
    case 'asking': return "Checking the site's signatures.";
    case 'verified': return `The site signed its state ${age(at - proved.at)} ago.`;
    case 'stale': return `The site's newest signature is from ${clock(proved.since, at)}.`;
    case 'unverified': return `Not verified: ${proved.why}.`;
    default: return 'Not verified: this door contradicts what this browser saw before.';
  }
}
