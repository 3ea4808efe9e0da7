// Fetches and verifies what a form needs: the voters' checkpoint, the audit chain that leads to it, and bundles.
//
// Records after the checkpoint are used but not stored. Their signatures are verified, and the anchor of the intent commits
// to their order and outcomes, so a site with another history refuses the intent.

import { ApiError, asProblem, get, requestBytes } from '../api/client.ts';
import type { AuditExport } from '../api/schema.ts';
import type { Attested } from '../signed/attest.ts';
import { readRecord } from '../signed/chain.ts';
import { NoModule, Refusal } from '../signed/module.ts';
import { type Anchor, SiteReader, TRIMMED } from '../signed/reader.ts';
import type { VerifiedBundle, VerifiedSite } from '../signed/site.ts';
import { visible } from '../signed/strict.ts';
import type { SiteData } from './data.ts';
import { readSaved, type Saved, save } from './saved.ts';

const PAGE = 500;
/** How long the download of a site's signed state may take, in milliseconds. */
const STATE_MS = 180_000;
const OFF_CHAIN = "its audit log does not lead to the voters' checkpoint";

const fetchPage = (d: SiteData, from: number): Promise<AuditExport> => get(`${d.base}/audit?from=${from}&limit=${PAGE}`);

/** Reads to the end of the chain. `signedAt` is the index of the checkpoint that covers the reader so far, and `known` a record that the chain must have. */
async function readOn(d: SiteData, checkpoint: Attested, reader: SiteReader, signedAt: number, known: Anchor | null): Promise<VerifiedSite> {
  const attestedNow = () => ({ index: reader.anchor.index, covered: reader.covered(checkpoint.voters) });
  let attested = signedAt > checkpoint.index || reader.anchor.hash === checkpoint.chain_head ? attestedNow() : null;
  for (;;) {
    const page = await fetchPage(d, reader.anchor.index + 1);
    // A site drops only its oldest records.
    if (page.records.some(({ index }, at) => index !== (page.records[0]?.index ?? 0) + at)) throw new Error('its audit log has a gap');
    for (let records = page.records.map(({ record }) => record); records.length > 0; ) {
      const before = reader.anchor.index;
      reader.apply(records, checkpoint.chain_head, known);
      records = records.slice(reader.anchor.index - before);
      if (reader.anchor.hash !== checkpoint.chain_head) continue;
      attested = attestedNow();
      if (reader.anchor.index >= (known?.index ?? 0)) await save(d, checkpoint, checkpoint.index, reader);
    }
    if (page.records.length === 0 || page.head === reader.anchor.hash) break;
  }
  if (!attested) throw new Error(OFF_CHAIN);
  if (known && reader.anchor.index < known.index) throw new Error('its audit log is shorter than the one that this browser verified before');
  return reader.site(attested.index, attested.covered);
}

/** Only trust and an anchor. The checkpoint lacks the number of its record, which the record's hash proves. */
async function withoutHistory(d: SiteData, checkpoint: Attested, near: number): Promise<VerifiedSite> {
  const { records } = await fetchPage(d, Math.max(1, near - 40));
  const at = records.findIndex(({ head }) => head === checkpoint.chain_head);
  const [before, last] = [records[at - 1], records[at]];
  const read = before && last && readRecord(last.record, before.head);
  if (!read?.follows || read.record.head !== checkpoint.chain_head) throw new Error(OFF_CHAIN);
  return SiteReader.withoutHistory(checkpoint.admins, { index: read.record.index, hash: read.record.head });
}

/** For a site that has dropped records that this browser never saw. Null if the door has no signed state, as before 0.3.0. */
async function fromState(d: SiteData, checkpoint: Attested, saved: Saved | null): Promise<VerifiedSite | null> {
  const bytes = await requestBytes('GET', `${d.base}/state`, undefined, STATE_MS).catch((e: unknown) => (e instanceof ApiError ? null : Promise.reject(e)));
  if (!bytes) return null;
  const { reader, signedAt } = SiteReader.fromState(checkpoint, bytes);
  const known = saved?.anchor ?? null;
  const isOther = known?.index === reader.anchor.index && known.hash !== reader.anchor.hash;
  // A relay's copy of the state can be a week old, so an earlier one is no contradiction by itself.
  const isAhead = signedAt < (saved?.signedAt ?? 0) && reader.anchor.index > (known?.index ?? 0);
  if (isOther || isAhead) throw new Error('its signed state contradicts what this browser verified before');
  // An earlier state must first lead to the known record, or it would replace the only evidence of a fork.
  if (reader.anchor.index >= (known?.index ?? 0)) await save(d, checkpoint, signedAt, reader);
  return readOn(d, checkpoint, reader, signedAt, known);
}

/** The site as of now. Throws if the door fails or its answers do not verify. */
export async function verifySite(d: SiteData): Promise<VerifiedSite> {
  // A page asks for its lists at once, and any of them can arrive before the site's own view.
  if (!d.site.value.peek()) await d.site.refresh();
  const view = d.site.value.peek();
  if (!view) throw new ApiError(d.site.problem.peek() ?? asProblem('it has not described the site'));
  const checkpoint = await d.proof.checkpoint(view.id);
  const saved = await readSaved(d, checkpoint);
  try {
    return await readOn(d, checkpoint, saved?.reader ?? SiteReader.begin(checkpoint.admins), saved?.reader ? saved.signedAt : 0, saved?.anchor ?? null);
  } catch (e) {
    if (!(e instanceof Refusal && e.code === TRIMMED)) throw e;
  }
  // A relay can also lack the records that follow its copy of the state.
  const site = await fromState(d, checkpoint, saved).catch((e: unknown) => (e instanceof Refusal && e.code === TRIMMED ? null : Promise.reject(e)));
  return site ?? withoutHistory(d, checkpoint, view.head.index);
}

/** The same for a form. Throws an `ApiError` if the door fails or its answers do not verify: there is no fallback to its views. */
export async function loadVerified(d: SiteData): Promise<VerifiedSite> {
  try {
    return await verifySite(d);
  } catch (e) {
    if (e instanceof ApiError) throw e;
    const why = visible(asProblem(e).detail);
    const detail = e instanceof NoModule ? `Nothing can be signed, because ${why}.` : `This door's answers do not verify: ${why}. Use another door, or make the change with qb.`;
    throw new ApiError({ type: 'unverified', status: 0, title: 'This page cannot sign here', detail, remedy: 'qb site verify' });
  }
}

/** The site's bundles that its publishers signed. A door can leave one out, but cannot add or relabel one. */
export async function loadBundles(d: SiteData, site: VerifiedSite): Promise<VerifiedBundle[]> {
  try {
    const manifests = await get<{ head: string }[]>(`${d.base}/manifests`);
    return (await Promise.all(manifests.map(({ head }) => site.bundle(head)))).filter((bundle) => bundle !== null);
  } catch (e) {
    if (e instanceof ApiError && e.problem.status === 404) return site.orderedBundles();
    throw e;
  }
}
