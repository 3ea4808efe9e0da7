// The audit chain, verified record by record as `qb audit verify` does. It proves who signed what, in which order, without a gap;
// completeness only up to a head that is remembered elsewhere.

import { base64url, type Bytes, unbase64 } from './bytes.ts';
import type { Intent } from './intent.ts';
import { call, Handle, loadModule } from './module.ts';
import { siteBytes } from './names.ts';

export interface ChainRecord {
  index: number;
  logTime: number;
  digest: string;
  /** 0 none, 1 accepted, 2 pending, 3 rejected. */
  outcome: number;
  generation: number;
  kind: 'intent' | 'approval' | 'command' | 'tick' | 'entry' | 'recovery' | 'fleet';
  /** Of old refused intents a site keeps only the digest. */
  hasBody: boolean;
  head: string;
}

/** Decodes a record (base64) and verifies no signature. `follows` says whether its head follows from the head `before`. */
export function readRecord(text: string, before: string | null = null): { record: ChainRecord; body: Bytes; follows: boolean } {
  const read = call<{ record: ChainRecord; body: string; follows: boolean }>('chain.record', [text, before]);
  return { ...read, body: unbase64(read.body) };
}

/** What a verified record says. */
export interface Entry {
  record: ChainRecord;
  previous: string;
  /** The signed JSON of an intent, or of an entry of the fleet's log. */
  payload?: string;
  intent?: Intent;
  /** The key with which the intent's author signed. */
  key?: string | null;
  /** The node that reported, or came in by a join token. */
  node?: string;
  /** For a change of the fleet's people. */
  fleet?: { by: string; sentence: string };
}

/** Walks a chain from its beginning. Goes on where it stopped when more records come. */
export class Chain {
  index = 0;
  head: string;
  readonly entries: Entry[] = [];
  /** The names of everybody who was an admin or has signed, by id. */
  readonly names = new Map<string, string>();

  private constructor(readonly site: string, private readonly handle: Handle) {
    this.head = base64url(siteBytes(site) ?? new Uint8Array());
  }

  /** Rejects unless the charter is valid, and that of this site. */
  static async begin(site: string, charter: string): Promise<Chain> {
    await loadModule();
    return new Chain(site, new Handle(call('chain.begin', [site, charter])));
  }

  /** Verifies the next records (base64). Returns why the first one that does not follow fails; the chain has ended then. */
  append(records: readonly string[]): string | null {
    const { entries, names, broken } = call<{ entries: Entry[]; names: [string, string][]; broken: string | null }>('chain.append', [this.handle, records]);
    for (const entry of entries) {
      this.entries.push(entry.payload && !entry.fleet ? { ...entry, intent: JSON.parse(entry.payload) } : entry);
      [this.index, this.head] = [entry.record.index, entry.record.head];
    }
    for (const [id, name] of names) this.names.set(id, name);
    return broken;
  }
}
