// The audit log of a site that has archived its beginning, read backward one page at a time: the archive can hold gigabytes.
//
// Each page is linked by its hashes to the one after it, and the newest to the voters' checkpoint. That proves what the site
// recorded. The signatures of the orders are not verified again, because that needs the whole chain from the charter on.

import { signal } from '@preact/signals';
import { asProblem, get } from '../api/client.ts';
import type { AuditExport, AuditView, Head, Problem } from '../api/schema.ts';
import { base64url, type Bytes, text } from '../signed/bytes.ts';
import { type ChainRecord, type Entry, readRecord } from '../signed/chain.ts';
import { digestOf, FLEET_ENTRY, INTENT } from '../signed/dsse.ts';
import { parseEnvelope } from '../signed/envelope.ts';
import { siteBytes } from '../signed/names.ts';

/** Entries of a page. */
const PAGE = 400;
/** Pages that are read at most for one click, and on the way back to the checkpoint. */
const SEARCHED = 50;
const [COMMAND, TICK] = ['application/vnd.qb.command.v1', 'application/vnd.qb.tick.v1'];
/** Bytes of a key and a signature, which follow what a node has signed. */
const SIGNATURE_BYTES = 96;

/** A record and the head after it. */
interface Anchor {
  index: number;
  hash: string;
}

export interface Page {
  entries: Entry[];
  views: AuditView[];
  /** Its newest record. */
  end: Anchor;
  /** Where the page before it ends; null if the door has nothing older. */
  before: Anchor | null;
}

/** The type and the bytes of which a record's digest was made. */
function content(kind: ChainRecord['kind'], body: Bytes): { type: string; payload: Bytes } {
  if (kind === 'tick') return { type: TICK, payload: body };
  // The bytes follow their length, which is a varint.
  if (kind === 'command') return { type: COMMAND, payload: body.slice(body.findIndex((byte) => byte < 128) + 1, -SIGNATURE_BYTES) };
  return parseEnvelope(body);
}

/** Throws unless the body is the one that the chain has recorded. */
async function entryOf(record: ChainRecord, body: Bytes, previous: string): Promise<Entry> {
  if (!record.hasBody) return { record, previous };
  const { type, payload } = content(record.kind, body);
  if (base64url(await digestOf(type, payload)) !== record.digest) throw new Error(`entry ${record.index} is not what the audit chain has recorded`);
  if (type === COMMAND) return { record, previous, node: base64url(body.slice(-SIGNATURE_BYTES, -64)) };
  if (type !== INTENT && type !== FLEET_ENTRY) return { record, previous };
  const signed = { record, previous, payload: text(payload) };
  const said = JSON.parse(signed.payload);
  return type === INTENT ? { ...signed, intent: said } : { ...signed, fleet: { by: said.by, sentence: "change the fleet's people" } };
}

export class Archive {
  readonly page = signal<Page | null>(null);
  readonly problem = signal<Problem | null>(null);
  readonly running = signal(false);
  /** The ends of the pages that lead back to the newest one, which comes first. */
  readonly later = signal<Anchor[]>([]);

  /** `signedHead` returns the head of the audit chain in a verified checkpoint. */
  constructor(private readonly base: string, private readonly site: string, private readonly signedHead: () => Promise<string>) {}

  /** Shows the page that ends with the voters' checkpoint. */
  newest(): Promise<void> {
    return this.run(async () => {
      const hash = await this.signedHead();
      let { index } = await get<Head>(`${this.base}/head`);
      for (let read = 0; read < SEARCHED && index > 0; read++, index -= PAGE) {
        const signed = (await this.fetch(index)).map(({ record }) => readRecord(record).record).find(({ head }) => head === hash);
        if (signed) return this.show(await this.read({ index: signed.index, hash }), []);
      }
      throw new Error("this door's audit log does not lead to the voters' checkpoint");
    });
  }

  /** Goes back to the next page that `isWanted`, but not further than some thousand entries. */
  older(isWanted: (page: Page) => boolean): Promise<void> {
    return this.run(async () => {
      for (let read = 0, page = this.page.value; read < SEARCHED && page?.before; read++) {
        const later = [...this.later.value, page.end];
        page = await this.read(page.before);
        this.show(page, later);
        if (isWanted(page)) return;
      }
    });
  }

  newer(): Promise<void> {
    return this.run(async () => {
      const end = this.later.value.at(-1);
      if (end) this.show(await this.read(end), this.later.value.slice(0, -1));
    });
  }

  private show(page: Page, later: Anchor[]): void {
    this.page.value = page;
    this.later.value = later;
  }

  private async run(work: () => Promise<void>): Promise<void> {
    if (this.running.value) return;
    this.running.value = true;
    this.problem.value = null;
    await work().catch((e: unknown) => (this.problem.value = asProblem(e)));
    this.running.value = false;
  }

  /** The records of the page that ends with this one, and the record before them. Nothing is verified. */
  private async fetch(last: number): Promise<AuditView[]> {
    const views: AuditView[] = [];
    // A door ends a part early at the end of an archived segment, and begins it late if records are gone.
    for (let from = Math.max(1, last - PAGE); from <= last; ) {
      const { records } = await get<AuditExport>(`${this.base}/audit?from=${from}&limit=${last - from + 1}&archive=true`);
      const part = records.filter(({ number }) => number >= from && number <= last);
      if (part.length === 0) break;
      views.push(...part);
      from = Math.max(...part.map(({ number }) => number)) + 1;
    }
    return views;
  }

  /** The page that ends with a proved head. Throws if a record does not lead to it. */
  private async read(end: Anchor): Promise<Page> {
    const all = await this.fetch(end.index);
    const page: Page = { entries: [], views: [], end, before: null };
    let next = end;
    for (let view = all.pop(); view?.number === next.index; view = all.pop()) {
      // Of the oldest record that a door has, nothing but its head can be proved, unless it is the first of all.
      const previous = next.index === 1 ? base64url(siteBytes(this.site) ?? new Uint8Array()) : all.at(-1)?.number === next.index - 1 ? all.at(-1)?.head : undefined;
      if (previous === undefined) break;
      const { record, body, follows } = readRecord(view.record, previous);
      if (!follows || record.head !== next.hash) throw new Error(`entry ${next.index} does not lead to the voters' checkpoint`);
      page.entries.unshift(await entryOf(record, body, previous));
      page.views.unshift(view);
      next = { index: record.index - 1, hash: previous };
    }
    return { ...page, before: next.index > 0 && page.entries.length === PAGE ? next : null };
  }
}
