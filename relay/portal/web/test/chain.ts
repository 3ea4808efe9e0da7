// Signed audit chains for tests. The module verifies them like those of a real site, but nothing checks preconditions.

import { createHash, type KeyObject, sign } from 'node:crypto';
import { base64, base64url, type Bytes, concat, text, u64, unbase64url, utf8 } from '../src/signed/bytes.ts';
import { CHARTER, INTENT, pae } from '../src/signed/dsse.ts';
import { parseEnvelope, writeEnvelope } from '../src/signed/envelope.ts';
import type { Action } from '../src/signed/intent.ts';
import { call } from '../src/signed/module.ts';
import { SiteReader } from '../src/signed/reader.ts';
import { byKey, sorted } from '../src/signed/schema.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { type Cited, Trust } from '../src/signed/trust.ts';
import { keyFrom, publicOf } from './cluster/signed.ts';
import { toPayload } from './writers.ts';

export const [ACCEPTED, PENDING, REJECTED] = [1, 2, 3];
export const KINDS = ['intent', 'approval', 'node_command', 'tick'];
export const ZERO = 'A'.repeat(43);
export const [COMMAND, TICK] = ['application/vnd.qb.command.v1', 'application/vnd.qb.tick.v1'];

export const secretOf = (seed: number): KeyObject => keyFrom(new Uint8Array(32).fill(seed));
export const varint = (n: number): number[] => (n < 128 ? [n] : [(n % 128) | 128, ...varint(Math.floor(n / 128))]);
const hash = (...parts: Uint8Array[]): string => createHash('sha256').update(concat(...parts)).digest('base64url');
const raw = (digest: string): Bytes => unbase64url(digest, 32);
export const digestNow = (type: string, body: Uint8Array): string => hash(pae(type, body));

export interface Fields {
  index: number;
  logTime: number;
  digest: string;
  outcome: number;
  generation: number;
}

export const nextHead = (head: string, { index, logTime, digest, outcome, generation }: Fields): string =>
  hash(utf8('qb/chain/1\0'), raw(head), u64(index), u64(logTime), raw(digest), Uint8Array.of(outcome), u64(generation));

/** A record as doors send it. A pending one has 1 of 2 signatures, and a rejected one the first of all reasons. */
export function recordText({ index, logTime, digest, outcome, generation }: Fields, kind: string, body: Uint8Array, head: string): string {
  const said = [[0], [1, 0, ...varint(generation)], [1, 1, 1, 2], [1, 2, ...FIRST_REASON]][outcome] ?? [];
  return base64(concat(Uint8Array.from([...varint(index), ...varint(logTime), ...raw(digest), ...said, KINDS.indexOf(kind), ...varint(body.length)]), body, raw(head)));
}
const FIRST_REASON = [0, ...new Uint8Array(32)];

export const envelopeOf = (type: string, payload: Bytes, keys: KeyObject[]): Bytes =>
  writeEnvelope({ type, payload, signatures: keys.map((key) => ({ keyid: `ed25519:${publicOf(key)}`, sig: new Uint8Array(sign(null, pae(type, payload), key)) })) });

export const cliKey = (key: KeyObject) => ({ key: publicOf(key), class: 'cli' as const, expires_ms: null });

/** The charter of lyon, whose owner mira has these keys. */
export function charterOf(keys: KeyObject[], more: object = {}): string {
  const founders = [{ admin: 'mira', name: 'Mira', keys: sorted(keys.map(cliKey), byKey('key')) }];
  return text(envelopeOf(CHARTER, utf8(JSON.stringify({ v: 1, name: 'lyon', nonce: 'A'.repeat(22), founders, recovery: null, relays: [], issued_ms: 0, ...more })), keys));
}

/** `Trust.replay` without waiting. */
export const trustAfter = (charter: string, lines: readonly Cited[] = []): Trust => new Trust(call('trust.replay', [charter, lines]));

export interface Signing {
  by?: string;
  keys?: KeyObject[];
  note?: string;
  outcome?: number;
  /** The head of the trust log that it names; by default the first. */
  trust?: string | undefined;
}

export class TestChain {
  readonly records: string[] = [];
  /** The trust of the charter. */
  readonly first: Trust;
  head: string;

  /** Unless told otherwise, `by` signs with `key`, and everything happens at `time`. */
  constructor(readonly charter: string, private readonly key: KeyObject, private readonly by = 'mira', public time = 0) {
    this.first = trustAfter(charter);
    this.head = this.first.heads[0] ?? '';
  }

  /** The same order of the same author always has the same bytes. */
  payload(action: Action, { by = this.by, note, trust }: Signing = {}): Bytes {
    const hash = this.first.heads[0] ?? '';
    const [issued_ms, expires_ms] = [this.time, this.time + 3_600_000];
    return toPayload({ v: 1, site: this.first.site, id: '0'.repeat(26), by, issued_ms, expires_ms, anchor: { index: 0, hash }, expect: [{ object: 'trust', hash: trust ?? hash }], action, ...(note ? { note } : {}) });
  }

  /** Appends a record. The generation of an accepted one is its number. */
  record(kind: string, body: Uint8Array, digest: string, outcome: number): this {
    const index = this.records.length + 1;
    const fields = { index, logTime: this.time, digest, outcome, generation: outcome === ACCEPTED ? index : 0 };
    this.head = nextHead(this.head, fields);
    this.records.push(recordText(fields, kind, body, this.head));
    return this;
  }

  envelope(bytes: Bytes, outcome = ACCEPTED): this {
    return this.record('intent', bytes, digestNow(INTENT, parseEnvelope(bytes).payload), outcome);
  }

  order(action: Action, how: Signing = {}): this {
    return this.envelope(envelopeOf(INTENT, this.payload(action, how), how.keys ?? [this.key]), how.outcome);
  }

  /** Appends the result of a stage, which a node signs. */
  result(node: KeyObject, result: Uint8Array): this {
    const id = raw(publicOf(node));
    const body = concat(Uint8Array.of(1), raw(this.first.heads[0] ?? ''), Uint8Array.of(0), id, Uint8Array.of(0, 0), raw(ZERO), Uint8Array.of(0, ...varint(result.length)), result);
    return this.record('node_command', concat(Uint8Array.from(varint(body.length)), body, id, sign(null, pae(COMMAND, body), node)), digestNow(COMMAND, body), 0);
  }

  /** Verifies the records up to this number. Throws like the module. */
  reader(upTo = this.records.length): SiteReader {
    const reader = SiteReader.begin(this.first);
    reader.apply(this.records.slice(0, upTo), base64url(new Uint8Array(32)));
    return reader;
  }

  site(attested = 0): VerifiedSite {
    return this.reader().site(attested);
  }

  /** The site after what `add` appends. Those records are then dropped again. */
  trying(add: (chain: this) => unknown): VerifiedSite {
    const [length, head] = [this.records.length, this.head];
    try {
      add(this);
      return this.site();
    } finally {
      [this.records.length, this.head] = [length, head];
    }
  }
}
