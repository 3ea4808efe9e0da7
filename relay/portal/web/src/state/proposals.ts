// The site's proposals, verified from its audit log and kept current.

import { useEffect, useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import { type Proposal, proposalsOf } from '../signed/proposals.ts';
import { sentence } from '../signed/sentence.ts';
import type { VerifiedSite } from '../signed/site.ts';
import { visible } from '../signed/strict.ts';
import { type SiteData, useLive } from './data.ts';

/** A door lists so many intents. An open proposal can be older than all of them. */
const LISTED = 100;
/** A door can be a moment behind its checkpoint. */
const RETRY_MS = 3_000;

export interface Proposals {
  /** Null until the log is verified, and where the door lists no proposal. */
  site: VerifiedSite | null;
  all: (Proposal & { sentence: string })[];
  /** Why they cannot be verified. */
  failure: string | null;
}

const NONE: Proposals = { site: null, all: [], failure: null };

/** Throws if the door fails, or its answers do not verify. */
async function loadProposals(d: SiteData): Promise<Proposals> {
  const site = await (await import('./verified.ts')).verifySite(d);
  const all = proposalsOf(site, Date.now()).map((one) => ({ ...one, sentence: visible(sentence(one.order, site)) }));
  return { site, all, failure: site.hasHistory ? null : 'the site has dropped the beginning of its audit log' };
}

/** Verifies again after each new checkpoint or list of intents, one run at a time. */
export function useProposals(d: SiteData | null): Proposals {
  const list = useLive(d?.intents) ?? [];
  const mayHaveSome = list.length >= LISTED || list.some(({ action }) => action === 'proposal.open');
  const turn = d && mayHaveSome ? `${d.name} ${d.proof.chainHead.value} ${d.intents.at.value}` : null;
  const [known, setKnown] = useState<{ d: SiteData; turn: string; proposals: Proposals } | null>(null);
  const isDue = turn !== null && turn !== known?.turn;
  useEffect(() => {
    if (!d || !isDue) return;
    void loadProposals(d)
      .catch((e: unknown) => ({ ...(known?.d === d ? known.proposals : NONE), failure: asProblem(e).detail }))
      .then((proposals) => setKnown({ d, turn, proposals }));
  }, [isDue, known]);
  useEffect(() => {
    if (!known?.proposals.failure || known.proposals.site?.hasHistory === false || isDue) return undefined;
    const timer = setTimeout(() => setKnown({ ...known, turn: '' }), RETRY_MS);
    return () => clearTimeout(timer);
  }, [isDue, known]);
  return known?.d === d && !d?.proof.forbids.value ? known.proposals : NONE;
}
