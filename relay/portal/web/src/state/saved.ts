// The verified site that a browser stores, so that a later visit fetches only new records and notices another history.

import type { Attested } from '../signed/attest.ts';
import { base64url, sha256, utf8 } from '../signed/bytes.ts';
import { MODULE_PATH } from '../signed/module.ts';
import { type Anchor, SiteReader } from '../signed/reader.ts';
import type { SiteData } from './data.ts';
import { terminal } from './terminal.ts';

/** In localStorage, before the site's id. */
const STORED = 'qb.verified.4.';
/** Browsers give an origin about 5 MB. Checkpoints and pins must always fit. */
const STORED_CHARS = 2_000_000;

/** The chain up to the checkpoint with this epoch and log index. The first three members are as 0.3.0 wrote them. */
interface Stored {
  epoch: number;
  index: number;
  chain: { index: number; head: string };
  /** The module that wrote `site`. Another release may lay it out differently. */
  module?: string;
  site?: string;
}

export interface Saved {
  /** The log index of the checkpoint. */
  signedAt: number;
  anchor: Anchor;
  /** Null if another release stored it: the chain is then verified again, and must lead through the anchor. */
  reader: SiteReader | null;
}

/** The only store under `qb portal`: another program may have had its port, and written to its origin's storage. */
const inMemory = new WeakMap<SiteData, string>();

/** Stored in front of the JSON. Damage that leaves valid JSON would otherwise block signing, or be signed. */
const checksum = async (json: string): Promise<string> => base64url(await sha256(utf8(json)));

async function withChecksum(stored: Stored): Promise<string> {
  const json = JSON.stringify(stored);
  return `${await checksum(json)}\n${json}`;
}

/** Null if nothing or something damaged is stored, or if the site has begun another epoch, which can drop the end of the chain. */
export async function readSaved(d: SiteData, checkpoint: Attested): Promise<Saved | null> {
  const text = inMemory.get(d) ?? (terminal.peek() ? null : localStorage.getItem(STORED + checkpoint.site));
  const [sum, json = ''] = (text ?? '').split('\n');
  if (sum !== (await checksum(json))) return null;
  const { epoch, index, chain, module, site } = JSON.parse(json) as Stored;
  if (epoch !== checkpoint.epoch) return null;
  return { signedAt: index, anchor: { index: chain.index, hash: chain.head }, reader: site && module === MODULE_PATH ? SiteReader.resume(site) : null };
}

/** Stores a site that the checkpoint with the log index `signedAt` covers. If it does not fit, only its anchor outlasts the page. */
export async function save(d: SiteData, { site, epoch }: Attested, signedAt: number, reader: SiteReader): Promise<void> {
  const mark: Stored = { epoch, index: signedAt, chain: { index: reader.anchor.index, head: reader.anchor.hash } };
  const whole = await withChecksum({ ...mark, module: MODULE_PATH, site: reader.save() });
  inMemory.set(d, whole);
  if (terminal.peek()) return;
  const others = Object.keys(localStorage).filter((key) => key.startsWith(STORED) && key !== STORED + site);
  const fits = others.reduce((sum, key) => sum + (localStorage.getItem(key)?.length ?? 0), whole.length) <= STORED_CHARS;
  try {
    localStorage.setItem(STORED + site, fits ? whole : await withChecksum(mark));
  } catch {
    // The storage is full: the next visit verifies these records again.
  }
}
