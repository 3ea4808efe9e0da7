// Fetches a fleet's log and its sites' reports from the relay, and verifies them. The voters of each site are verified once and
// stored, so that a report costs one signature check.

import { effect, signal } from '@preact/signals';
import { asProblem, get, post, request } from '../../api/client.ts';
import type { FleetCheckpointView, FleetLogView, FleetProofView, FleetReportsView, FleetSiteView, Problem } from '../../api/schema.ts';
import type { ListedSite } from '../../signed/fleet/entry.ts';
import { FleetLog } from '../../signed/fleet/log.ts';
import { isOlder, mayReplace, readReport, type Reporters, type ReportMark, verifyReport, verifyReporters } from '../../signed/fleet/report.ts';
import { ensure } from '../../signed/intent.ts';
import { loadModule, NoModule } from '../../signed/module.ts';
import { visible } from '../../signed/strict.ts';
import { door } from '../session.ts';
import { terminal } from '../terminal.ts';
import { type SiteInput, summarize, type SiteSummary } from './summary.ts';

/** The most sites in one request for proofs. */
const BATCH = 200;
/** How many sites the first load verifies and shows before the others: more than fit on a screen. */
const FIRST_ROWS = 30;
/** How often all reports are fetched. In between, only the changes are. */
const FULL_MS = 60_000;
/** How long reports and proofs may take to arrive: thousands of sites have megabytes of them. */
const BULK_MS = 120_000;
/** In localStorage, before the fleet's id. */
const STORED = 'qb.fleet.1.';
/** Browsers give an origin about 5 MB, and the verified sites take up to 2. */
const STORED_CHARS = 2_000_000;

/** `proof` is the relay's digest of the proof that they were verified from, and `newest` their newest report. */
type Voters = Reporters & { proof: string | null; newest?: ReportMark };

export interface FleetSnapshot {
  log: FleetLog;
  /** Every site that the log lists. */
  sites: SiteInput[];
  /** When the relay answered, by this computer's clock. */
  at: number;
  /** The number of an entry that this browser has seen, and that the relay's log lacks. */
  lostEntry: number | null;
}

/** A request that runs while something else is verified. Its failure is thrown where it is awaited, if that is reached. */
function inAdvance<T>(answer: Promise<T>): Promise<T> {
  answer.catch(() => undefined);
  return answer;
}

export class FleetData {
  readonly snapshot = signal<FleetSnapshot | null>(null);
  readonly problem = signal<Problem | null>(null);
  /** How many sites the current load has verified, and how many there are. */
  readonly progress = signal<[number, number] | null>(null);
  /** The worst sites, verified, while the first load still verifies the others. */
  readonly firstRows = signal<SiteSummary[]>([]);
  private readonly base: string;
  private log: FleetLog;
  private head: { seq: number; digest: string } | null = null;
  private voters = new Map<string, Voters>();
  private readonly views = new Map<string, FleetSiteView>();
  /** Each site's last verified report, with its text. */
  private readonly reports = new Map<string, { signed: string; report: NonNullable<SiteInput['report']> }>();
  private since = 0;
  private lastFull = 0;
  private isChanged = false;
  private running: Promise<void> | null = null;

  constructor(readonly id: string) {
    this.base = `/v1/fleets/${encodeURIComponent(id)}`;
    this.log = new FleetLog(id);
    // Under `qb portal`, another program may have had the port, and written to its origin's storage.
    if (terminal.peek()) return;
    try {
      const { head = null, voters } = JSON.parse(localStorage.getItem(STORED + id) ?? '{}');
      [this.head, this.voters] = [head, new Map(voters)];
    } catch {
      // An unreadable copy is replaced by verifying all proofs.
    }
  }

  /** Never rejects: a failure is in `problem`. */
  load(): Promise<void> {
    this.running ??= this.update().then(() => null, asProblem).then((problem) => {
      this.problem.value = problem;
      this.firstRows.value = [];
      this.running = null;
    });
    return this.running;
  }

  /** Like `load`, but the result is newer than the call. */
  async refresh(): Promise<void> {
    await this.running;
    return this.load();
  }

  /** A site's last verified report, as its voter signed it. */
  signedReport(site: string): string | null {
    return this.reports.get(site)?.signed ?? null;
  }

  /** Forgets the entry that the relay's log lacks, for when a person knows why it is gone. */
  acceptLog(): Promise<void> {
    this.head = null;
    return this.load();
  }

  private async update(): Promise<void> {
    const isFull = Math.abs(Date.now() - this.lastFull) >= FULL_MS;
    const reports = inAdvance(request<FleetReportsView>('GET', `${this.base}/reports${isFull ? '' : `?since=${this.since}`}`, undefined, BULK_MS));
    if (!this.log.people) await this.beginLog();
    const [answer, at] = [await reports, Date.now()];
    if (isFull) {
      this.views.clear();
      this.lastFull = at;
    }
    // Among the changes, a site that has only lost its link comes without its report.
    for (const view of answer.sites) this.views.set(view.site, view.report ? view : { ...view, ...this.views.get(view.site), disconnected_ms: view.disconnected_ms });
    this.since = answer.now_ms;
    // A report may name an entry that was appended in the meantime.
    await this.followLog();
    const [listed, sites] = [[...this.log.sites.values()], [] as SiteInput[]];
    const idsByName = new Map<string, string | null>();
    for (const { name, site } of this.views.values()) idsByName.set(name, idsByName.has(name) ? null : site);
    const verified = (one: ListedSite, proof: string | undefined): SiteInput =>
      ({ ...one, address: idsByName.get(one.name) === one.site ? one.name : one.site, ...this.verifySite(one.site, proof) });
    if (!this.snapshot.peek() && this.views.size > BATCH) {
      const worst = this.claimedWorst(at);
      const proofs = await this.fetchProofs(worst.map(({ site }) => site));
      this.firstRows.value = summarize(this.log, worst.map((one) => verified(one, proofs.get(one.site))), at);
    }
    const proofsFrom = (from: number) => inAdvance(this.fetchProofs(listed.slice(from, from + BATCH).map(({ site }) => site)));
    for (let from = 0, next = proofsFrom(0); from < listed.length; from += BATCH) {
      this.progress.value = [from, listed.length];
      const batch = listed.slice(from, from + BATCH);
      // The module checks signatures on the page's thread, which must get time to draw.
      if (!this.snapshot.peek() && listed.length > BATCH && !document.hidden) await new Promise((resolve) => setTimeout(resolve));
      const proofs = await next;
      next = proofsFrom(from + BATCH);
      sites.push(...batch.map((one) => verified(one, proofs.get(one.site))));
    }
    const { log, head } = this;
    const lostEntry = head && !log.mayContain(head.seq, head.digest) ? head.seq : null;
    const digest = log.digests.at(-1) as string;
    if (lostEntry === null && digest !== head?.digest) [this.head, this.isChanged] = [{ seq: log.digests.length - 1, digest }, true];
    this.snapshot.value = { log, sites, at, lostEntry };
    this.save();
  }

  /** Reads the entries in force by the relay's newest checkpoint. Without one, it reads all. */
  private async beginLog(): Promise<void> {
    const read = (from: number) => get<FleetCheckpointView>(`${this.base}/checkpoint?from=${from}`);
    // A relay of release 0.3 lacks the route. Any other failure shows when the log is read.
    let page = await read(0).catch(() => null);
    const [checkpoint, log] = [page?.checkpoint, new FleetLog(this.id)];
    if (!checkpoint) return this.followLog();
    while (page) {
      await log.appendKept(page.entries);
      page = page.more && page.entries.length > 0 ? await read(log.digests.length) : null;
      if (page && page.checkpoint !== checkpoint) throw new Error("The fleet's checkpoint changed while it was read. The page tries again.");
    }
    const seq = log.digests.length - 1;
    // Its signer must still be among the people at the end of the log.
    await this.followLog(log);
    log.checkCheckpoint(checkpoint, seq, Date.now());
    this.log = log;
  }

  private async followLog(log = this.log): Promise<void> {
    await loadModule();
    for (;;) {
      const page = await get<FleetLogView>(`${this.base}/log?from=${log.digests.length}`);
      try {
        await log.append(...page.entries);
        // Another instance of the relay can be behind the one that answered before.
        if (log.people && log.digests.length >= page.length) return;
        ensure(page.entries.length > 0, `the relay does not return it, and says that the log has ${page.length} entries`);
      } catch (e) {
        [this.log, this.snapshot.value] = [new FleetLog(this.id), null];
        if (e instanceof NoModule) throw e;
        throw new Error(`Entry ${log.digests.length} of the fleet's log does not verify: ${asProblem(e).detail}. Check the log with qb fleet audit.`);
      }
    }
  }

  /** The sites that are worst by their unverified reports. These decide only what is verified first. */
  private claimedWorst(now: number): ListedSite[] {
    const claims = [...this.log.sites.values()].flatMap((one): SiteInput[] => {
      const view = this.views.get(one.site);
      if (!view?.report) return [];
      const site = { ...one, address: one.site, isConnected: view.disconnected_ms === null };
      try {
        return [{ ...site, report: readReport(JSON.parse(JSON.parse(view.report).payload)), refusal: null }];
      } catch {
        return [{ ...site, report: null, refusal: 'the report cannot be read' }];
      }
    });
    return summarize(this.log, claims, now).slice(0, FIRST_ROWS).flatMap(({ site }) => this.log.sites.get(site) ?? []);
  }

  private needsProof(id: string): boolean {
    const view = this.views.get(id);
    return Boolean(view?.report) && view?.proof !== this.voters.get(id)?.proof;
  }

  /** The proofs of those of these sites whose voters are unknown or have changed. */
  private async fetchProofs(ids: string[]): Promise<Map<string, string>> {
    const all = new Map<string, string>();
    for (let sites = ids.filter((id) => this.needsProof(id)); sites.length > 0; ) {
      const proofs = await post<FleetProofView[]>(`${this.base}/proofs`, { sites }, BULK_MS);
      for (const { site, proof } of proofs) all.set(site, proof);
      // The relay cuts a long answer short. Ask for the rest as long as that brings something.
      const rest = sites.filter((id) => !all.has(id));
      sites = rest.length < sites.length ? rest : [];
    }
    return all;
  }

  private verifySite(id: string, proof: string | undefined): Pick<SiteInput, 'isConnected' | 'report' | 'refusal'> {
    const view = this.views.get(id);
    const isConnected = view?.disconnected_ms === null;
    try {
      ensure(view?.report || !this.voters.has(id), 'the relay returns no report, although the site has reported before');
      if (!view?.report) return { isConnected, report: null, refusal: null };
      if (proof !== undefined) this.learnVoters(view, proof);
      const voters = this.voters.get(id);
      ensure(voters, "the relay returns no proof of the site's voters");
      const last = this.reports.get(id);
      const report = last && last.signed === view.report ? last.report : verifyReport(view.report, id, voters);
      ensure(!voters.newest || !isOlder(report, voters.newest), 'the relay shows an older report than this browser has verified');
      if (!voters.newest || isOlder(voters.newest, report)) [voters.newest, this.isChanged] = [{ index: report.index, at: report.at }, true];
      this.reports.set(id, { signed: view.report, report });
      return { isConnected, report, refusal: null };
    } catch (e) {
      if (e instanceof NoModule) throw e;
      return { isConnected, report: null, refusal: visible(asProblem(e).detail) };
    }
  }

  private learnVoters({ site, proof: digest }: FleetSiteView, proof: string): void {
    const [next, known] = [verifyReporters(site, proof), this.voters.get(site)];
    ensure(!known || mayReplace(next, known), 'the relay shows older voters than this browser has verified');
    // A former voter must not outrank the reports of the current ones.
    const isSame = next.epoch === known?.epoch && next.seq === known.seq;
    this.voters.set(site, { ...(isSame ? known : next), proof: digest });
    this.reports.delete(site);
    this.isChanged = true;
  }

  private save(): void {
    if (!this.isChanged || terminal.peek()) return;
    this.isChanged = false;
    const whole = JSON.stringify({ head: this.head, voters: [...this.voters].filter(([id]) => this.log.sites.has(id)) });
    try {
      localStorage.setItem(STORED + this.id, whole.length <= STORED_CHARS ? whole : JSON.stringify({ head: this.head }));
    } catch {
      // The storage is full: the next visit verifies the proofs again.
    }
  }
}

let current: FleetData | null = null;

/** The last fleet is kept while a site is open, so that coming back verifies only what has changed. */
export function fleetData(id: string): FleetData {
  if (current?.id !== id) current = new FleetData(id);
  return current;
}

effect(() => {
  if (door.value === 'out') current = null;
});
