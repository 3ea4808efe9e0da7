// What voters signed of a site's state, verified from the pinned site alone: see consensus/model/src/proofs/attest.

import { utf8 } from './bytes.ts';
import { call, Handle, loadModule } from './module.ts';
import { is32 } from './names.ts';
import { Trust, type TrustView } from './trust.ts';

/** An attestation older than this is stale; a time further ahead is not believed. */
const STALE_MS = 90_000;

/** What a reader keeps of an attested state. */
export interface Seen {
  epoch: number;
  index: number;
  chain_head: string;
  trust_head: string;
  state_hash: string;
  log_time: number;
}

/** A state that a majority of voters signed. Only `Verifier` makes one. */
export interface Attested extends Seen {
  site: string;
  term: number;
  seq: number;
  voters: string[];
  signed: string[];
  /** The trust log that was shown with it. */
  admins: Trust;
  handle: Handle;
}

/** Verifies documents of one site. Trust log and voters are verified again only when they have changed. */
export class Verifier {
  private kept: { of: string; trust: Trust; voters: Handle } | null = null;

  constructor(readonly site: string) {}

  async verify(value: unknown): Promise<Attested> {
    await loadModule();
    const { checkpoint, why, ...history } = Object(value) as Record<string, unknown>;
    const of = JSON.stringify(history);
    if (this.kept?.of !== of) {
      const read = call<{ trust: TrustView; voters: number }>('attest.voters', [this.site], utf8(JSON.stringify(value)));
      this.kept = { of, trust: new Trust(read.trust), voters: new Handle(read.voters) };
    }
    const { trust, voters } = this.kept;
    const rest = utf8(JSON.stringify({ ...history, trust: [], roster: [], voters: [], checkpoint, why }));
    const shown = call<Omit<Attested, 'admins' | 'handle'> & { handle: number }>('attest.checkpoint', [trust.handle, voters], rest);
    return { ...shown, admins: trust, handle: new Handle(shown.handle) };
  }
}

/** What is to be thought of a view. */
export type Verdict =
  | { kind: 'verified'; at: number }
  | { kind: 'stale'; since: number }
  | { kind: 'back'; ours: number; theirs: number }
  | { kind: 'split'; index: number; what: string; ours: string; theirs: string }
  | { kind: 'unverified'; why: string };

/** How an attested time stands at `now` by the reader's own clock, whatever the server says of it. */
export function fresh(logTime: number, now: number): Verdict {
  if (logTime - now > STALE_MS) return { kind: 'unverified', why: `voters signed a time ${Math.floor((logTime - now) / 1000)} s ahead of this computer's clock: one of them is wrong` };
  return now - logTime > STALE_MS ? { kind: 'stale', since: logTime } : { kind: 'verified', at: logTime };
}

/** Judges what is shown against what is remembered. `seen` is what to remember now: never less, and nothing that contradicts it. */
export const judge = (held: Seen | null, shown: Attested, now: number): { verdict: Verdict; seen: Seen | null } => call('attest.judge', [shown.handle, held, now]);

/** The remembered view; null for anything that was not written here. */
export function readSeen(text: string | null): Seen | null {
  try {
    const { epoch, index, chain_head, trust_head, state_hash, log_time } = JSON.parse(text ?? '') as Seen;
    const isValid = [epoch, index, log_time].every((n) => Number.isSafeInteger(n) && n >= 0) && [chain_head, trust_head, state_hash].every((hash) => typeof hash === 'string' && is32(hash));
    return isValid ? { epoch, index, chain_head, trust_head, state_hash, log_time } : null;
  } catch {
    return null;
  }
}
