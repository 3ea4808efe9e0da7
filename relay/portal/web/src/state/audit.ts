// The audit chain as the page proves it: fetched in parts, checked record by record, and what may be
// said of it by now.

import { computed, signal } from '@preact/signals';
import { asProblem, get } from '../api/client.ts';
import type { AuditExport, AuditView, Head, Problem } from '../api/schema.ts';
import { Chain, type Entry, readRecord } from '../signed/chain.ts';
import { Archive } from './archive.ts';
import type { SiteData } from './data.ts';

const PART = 500;

/** `unproved`: nobody looked yet, or something was in the way. It is never told as good news. */
export type ChainState = 'broken' | 'busy' | 'unproved' | 'ok';

export class ChainProof {
  readonly views = signal<AuditView[]>([]);
  readonly entries = signal<readonly Entry[]>([]);
  readonly broken = signal<{ at: number; why: string } | null>(null);
  readonly problem = signal<Problem | null>(null);
  readonly took = signal(0);
  readonly running = signal(false);
  readonly head = signal<string | null>(null);
  /** Set if the site has archived the beginning of the chain. The page then reads backward instead. */
  readonly archive = signal<Archive | null>(null);
  /** Whether the whole chain was walked at least once. */
  private readonly walked = signal(false);
  readonly state = computed<ChainState>(() => {
    if (this.broken.value) return 'broken';
    if (this.running.value) return 'busy';
    return this.problem.value || this.archive.value || !this.walked.value ? 'unproved' : 'ok';
  });
  chain: Chain | null = null;
  charter = '';
  private again = false;

  constructor(readonly d: Pick<SiteData, 'base' | 'site' | 'proof'>) {}

  /** Asks for the records that are new, and checks them. Who calls while it runs has it look once more. */
  async go(): Promise<void> {
    const archive = this.archive.value;
    // Whoever has gone back keeps their page.
    if (archive) return archive.later.value.length === 0 ? archive.newest() : undefined;
    this.again = true;
    if (this.running.value || this.broken.value) return;
    this.running.value = true;
    this.problem.value = null;
    const began = performance.now();
    try {
      while (this.again && !this.broken.value && !this.archive.value) {
        this.again = false;
        await this.walk();
      }
      this.walked.value = true;
    } catch (e) {
      this.problem.value = asProblem(e);
    }
    this.took.value += performance.now() - began;
    this.running.value = false;
  }

  private async walk(): Promise<void> {
    for (;;) {
      const from = this.views.value.length + 1;
      const part = await get<AuditExport>(`${this.d.base}/audit?from=${from}&limit=${PART}`);
      this.head.value = part.head;
      this.charter = part.charter;
      const site = this.d.site.value.value?.id;
      if (site !== undefined && site !== part.site) throw new Error(`this audit log belongs to site ${part.site}`);
      this.chain ??= await Chain.begin(part.site, part.charter);
      const oldest = from === 1 && part.records[0] ? readRecord(part.records[0].record).record : null;
      if (oldest && (oldest.index > 1 || !oldest.hasBody)) {
        this.archive.value = new Archive(this.d.base, part.site, async () => (await this.d.proof.checkpoint(part.site)).chain_head);
        return this.archive.value.newest();
      }
      const why = this.chain.append(part.records.map(({ record }) => record));
      if (why !== null) this.broken.value = { at: this.chain.index + 1, why };
      this.views.value = [...this.views.value, ...part.records];
      this.entries.value = [...this.chain.entries];
      if (this.broken.value) return;
      // A door also ends a part early when its records are large.
      if (part.records.length === 0 || part.head === this.chain.head) break;
    }
    // The head is of the moment of the answer: what is proved must reach it.
    const head = await get<Head>(`${this.d.base}/head`);
    if (head.index === this.chain.index && head.hash !== this.chain.head)
      this.broken.value = { at: head.index, why: 'the head at this door does not match the end of the audit log' };
  }
}
