// Builds a verified site: from the charter, from what this browser stored, or from a state that the voters signed; then record by record.

import type { Attested } from './attest.ts';
import { utf8 } from './bytes.ts';
import { type FoldView, readFold } from './fold.ts';
import type { Intent } from './intent.ts';
import { call, Handle } from './module.ts';
import type { Covered } from './operations.ts';
import { VerifiedSite } from './site.ts';
import { Trust, type TrustView } from './trust.ts';

export type Anchor = Intent['anchor'];
type Opened = { handle: number; anchor: Anchor };

/** The code of the `Refusal` that says that the site has dropped a record. */
export const TRIMMED = 'trimmed';

export class SiteReader {
  /** The last record that was applied. */
  anchor: Anchor;
  private readonly handle: Handle;

  private constructor({ handle, anchor }: Opened) {
    this.handle = new Handle(handle);
    this.anchor = anchor;
  }

  /** The site of this trust log, before its first record. */
  static begin(trust: Trust): SiteReader {
    return new SiteReader(call('site.begin', [trust.handle, false]));
  }

  /** Goes on from the text of `save`, which is not verified. Only the module that wrote it can read it. */
  static resume(saved: string): SiteReader {
    return new SiteReader(call('site.resume', [], utf8(saved)));
  }

  /** Verifies a signed state. `signedAt` compares with the index of a checkpoint. */
  static fromState(checkpoint: Attested, bytes: Uint8Array): { reader: SiteReader; signedAt: number } {
    const opened = call<Opened & { signedAt: number }>('site.from_state', [checkpoint.handle], bytes);
    return { reader: new SiteReader(opened), signedAt: opened.signedAt };
  }

  /** A site of which only the trust log and an anchor are known. */
  static withoutHistory(trust: Trust, anchor: Anchor): VerifiedSite {
    const { handle } = new SiteReader(call('site.begin', [trust.handle, true]));
    const view = SiteReader.view(handle);
    return new VerifiedSite(handle, view.trust, anchor, view.fold, false);
  }

  private static view(handle: Handle) {
    const { trust, ...view } = call<FoldView & { trust: TrustView }>('site.view', [handle]);
    return { trust: new Trust(trust), fold: readFold(view) };
  }

  /** Verifies and applies records (base64), but none after the head `stop`. Throws if the chain differs from `known`. */
  apply(records: readonly string[], stop: string, known: Anchor | null = null): void {
    this.anchor = call('site.apply', [this.handle, records, stop, known]);
  }

  save(): string {
    return call('site.save', [this.handle]);
  }

  /** The machines, relays and destinations as of now. */
  covered(voters: readonly string[]): Covered {
    const { nodes, relays, destinations } = call<Record<'nodes' | 'relays', [string, string][]> & { destinations: string[] }>('site.covered', [this.handle]);
    return { nodes: new Map(nodes), relays: new Map(relays), destinations, voters };
  }

  /** Ends the reading. `attested` is the number of the last record that a checkpoint covers, and `covered` is of that moment. */
  site(attested = 0, covered?: Covered): VerifiedSite {
    const { trust, fold } = SiteReader.view(this.handle);
    return new VerifiedSite(this.handle, trust, this.anchor, fold, true, attested, covered);
  }
}
