// The site as the door shows it. Each list is asked for while a page shows it, and again when an event
// speaks of it; each knows its age.

import { batch, effect, signal, type Signal } from '@preact/signals';
import { useLayoutEffect, useMemo } from 'preact/hooks';
import { asProblem, getText } from '../api/client.ts';
import { visibleIn } from '../signed/strict.ts';
import { byName } from './format.ts';
import { Memory } from './memory.ts';
import { Proof } from './proof.ts';
import type { AdminView, AlertRulesView, AlertView, BundleView, ClusterView, Event, FleetView, IntentView, NodeView, PackagesView, PreflightRun, PreflightView, Problem, SiteView } from '../api/schema.ts';

/** A list or object of the API, with its age and its last error. */
export class Resource<T> {
  readonly value: Signal<T | undefined> = signal(undefined);
  /** When it was fetched, by this machine's clock. */
  readonly at = signal(0);
  readonly problem: Signal<Problem | null> = signal(null);
  users = 0;
  private running: Promise<void> | null = null;
  private again = false;
  /** Whether the answer that is on its way was forgotten in advance. */
  private isUnwanted = false;
  /** The answer that `value` was made of. */
  private text: string | null = null;
  private readonly parse: (text: string) => T;

  /** `arrange` puts an answer in the order in which pages show it. */
  constructor(readonly path: string, readonly every: number, arrange: (answer: T) => T = (answer) => answer) {
    this.parse = (text) => arrange(visibleIn(JSON.parse(text) as T));
  }

  /** Asks the door. Whoever calls while it answers gets an answer that is newer than the call. */
  load(): Promise<void> {
    this.again = this.running !== null;
    return (this.running ??= this.fetch());
  }

  /** Asks unless a request is under way or the last answer is at most `maxAge` milliseconds old, so that users share requests. */
  refresh(maxAge = 1_000): Promise<void> {
    // A clock that was set back makes the age negative.
    return (!this.isUnwanted && this.running) || (Math.abs(Date.now() - this.at.peek()) > maxAge ? this.load() : Promise.resolve());
  }

  /** Drops the answer, and one that is on its way. */
  forget(): void {
    [this.text, this.again, this.isUnwanted] = [null, false, true];
    [this.value.value, this.at.value, this.problem.value] = [undefined, 0, null];
  }

  private async fetch(): Promise<void> {
    do {
      this.again = this.isUnwanted = false;
      try {
        const text = await getText(this.path);
        if (this.isUnwanted) continue;
        batch(() => {
          // The same answer redraws nothing.
          if (text !== this.text) this.value.value = this.parse(text);
          this.text = text;
          this.at.value = Date.now();
          this.problem.value = null;
        });
      } catch (e) {
        if (!this.isUnwanted) this.problem.value = asProblem(e);
      }
    } while (this.again);
    this.running = null;
  }
}

export class SiteData {
  readonly site: Resource<SiteView>;
  readonly nodes: Resource<NodeView[]>;
  readonly clusters: Resource<ClusterView[]>;
  readonly admins: Resource<AdminView[]>;
  readonly bundles: Resource<BundleView[]>;
  readonly intents: Resource<IntentView[]>;
  readonly alerts: Resource<AlertView[]>;
  readonly rules: Resource<AlertRulesView>;
  readonly packages: Resource<PackagesView>;
  /** Runs of preflight, newest first, and the one that is looked at. */
  readonly preflights: Resource<PreflightRun[]>;
  readonly preflight: Signal<PreflightView | null> = signal(null);
  /** Newest first. */
  readonly events: Signal<Event[]> = signal([]);
  readonly memory = new Memory();
  readonly proof: Proof;

  constructor(readonly name: string) {
    const base = `/v1/sites/${encodeURIComponent(name)}`;
    this.site = new Resource(base, 3_000);
    this.nodes = new Resource(`${base}/nodes`, 3_000, (list) => list.sort(byName));
    this.clusters = new Resource(`${base}/clusters`, 3_000, (list) => list.sort(byName));
    this.admins = new Resource(`${base}/admins`, 60_000);
    this.bundles = new Resource(`${base}/bundles`, 30_000);
    this.intents = new Resource(`${base}/intents`, 10_000);
    this.alerts = new Resource(`${base}/alerts`, 5_000);
    this.rules = new Resource(`${base}/alerts/rules`, 15_000);
    this.packages = new Resource(`${base}/packages`, 30_000);
    this.preflights = new Resource(`${base}/preflight`, 5_000);
    this.proof = new Proof(name, base);
    effect(() => {
      if (this.site.value.value) this.memory.remember(this.site.value.value);
    });
  }

  get base(): string {
    return this.site.path;
  }

  all(): Resource<unknown>[] {
    return [this.site, this.nodes, this.clusters, this.admins, this.bundles, this.intents, this.alerts, this.rules, this.packages, this.preflights] as Resource<unknown>[];
  }

  private dirty = new Set<Resource<unknown>>();
  private timer: ReturnType<typeof setTimeout> | undefined;

  /** Asks again for what an event speaks of, at most once in 500 ms. */
  touched(kind: string): void {
    this.proof.soon();
    const { site, nodes, clusters, admins, bundles, intents, alerts } = this;
    const lists: Record<string, Resource<never>[]> = {
      node: [site, nodes] as never[],
      cluster: [site, clusters, nodes] as never[],
      step: [clusters, nodes] as never[],
      // An order may be to accept a publisher, without whom a bundle is of no use.
      intent: [site, intents, admins, bundles, nodes, clusters, alerts, this.rules] as never[],
      bundle: [bundles] as never[],
      raft: [site] as never[],
      mesh: [site, nodes] as never[],
      alert: [alerts, site] as never[],
    };
    for (const r of lists[kind] ?? [site]) this.dirty.add(r as unknown as Resource<unknown>);
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      for (const r of this.dirty) if (r.users > 0) void r.load();
      this.dirty.clear();
    }, 500);
  }
}

/** The site that the page is on. */
export const data: Signal<SiteData | null> = signal(null);
export const sites = new Resource<SiteView[]>('/v1/sites', 5_000);
export const fleets = new Resource<FleetView[]>('/v1/fleets', 30_000);

/** Keeps a list fresh while a component shows it. */
export function useLive<T>(resource: Resource<T> | undefined, fast = false): T | undefined {
  // `useEffect` would hold the request back until the page has been painted.
  useLayoutEffect(() => {
    if (!resource) return undefined;
    resource.users++;
    void resource.refresh();
    const timer = setInterval(() => {
      if (!document.hidden) void resource.refresh(0);
    }, fast ? 1_000 : resource.every);
    return () => {
      resource.users--;
      clearInterval(timer);
    };
  }, [resource, fast]);
  return resource?.value.value;
}

/** A document of this site that only one page needs, kept current while that is open. */
export function usePart<T>(leaf: string, every: number, d = data.value): [T | undefined, Resource<unknown>] {
  const path = `${d?.base ?? ''}/${leaf}`;
  const resource = useMemo(() => new Resource<T>(path, every), [path, every]);
  return [useLive(resource), resource as Resource<unknown>];
}
