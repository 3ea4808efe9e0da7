// A whole fleet log, verified from its first entry: see consensus/model/src/fleet/log.rs.

import { type Bytes, text, utf8 } from '../bytes.ts';
import { parseEnvelope } from '../envelope.ts';
import { call, Handle, loadModule } from '../module.ts';
import type { Body, ListedSite, Order } from './entry.ts';
import { People, type PeopleView } from './people.ts';

/** An order, with what later entries have changed. */
export interface LoggedOrder {
  seq: number;
  by: string;
  /** In milliseconds since 1970. */
  issued: number;
  order: Order;
  isPaused: boolean;
  /** How many sites of a rollout may fail now. */
  maxFailures: number;
}

/** What decides whether an order is a problem at a site: see `OrderFacts` in consensus/model/src/fleet/summary.rs. */
export interface OrderFacts {
  seq: number;
  changes: string | null;
  isWanted: boolean;
  /** Both in milliseconds since 1970. */
  signed: number;
  due: number;
}

interface LogView extends PeopleView {
  name: string;
  sites: ListedSite[];
  orders: (LoggedOrder & { isWithdrawn: boolean })[];
  removals: FleetLog['removals'];
  facts: OrderFacts[];
}

export class FleetLog {
  name = '';
  people: People | null = null;
  /** The digest of each entry, by sequence number. */
  readonly digests: string[] = [];
  /** By id, in the order of their names. */
  sites: ReadonlyMap<string, ListedSite> = new Map();
  /** The orders that are not withdrawn, by sequence number. */
  orders: ReadonlyMap<number, LoggedOrder> = new Map();
  withdrawn: ReadonlyMap<number, LoggedOrder> = new Map();
  /** Of the orders that are not withdrawn, oldest first. */
  facts: ReadonlyMap<number, OrderFacts> = new Map();
  /** The entries that may take rights away. */
  removals: readonly { seq: number; text: string }[] = [];
  /** The log in the module; null before its first entry. */
  handle: Handle | null = null;
  private readonly envelopes: Bytes[] = [];

  constructor(readonly id: string) {}

  /** Verifies and appends the envelopes of the next entries. After an error, the log must not be used any more. */
  async append(...envelopes: string[]): Promise<void> {
    await loadModule();
    for (const envelope of envelopes.map(utf8)) {
      if (this.handle) this.digests.push(call('fleet.append', [this.handle], envelope));
      else {
        this.handle = new Handle(call('fleet.begin', [this.id], envelope));
        this.digests.push(this.id);
      }
      this.envelopes.push(envelope);
    }
    if (this.handle && envelopes.length > 0) this.read(this.handle);
  }

  /** The entries that follow the one with this number. */
  entriesAfter(seq: number): { seq: number; by: string; body: Body }[] {
    return this.envelopes.slice(seq + 1).map((envelope) => JSON.parse(text(parseEnvelope(envelope).payload)));
  }

  private read(handle: Handle): void {
    const view = call<LogView>('fleet.view', [handle]);
    const orders = (areWithdrawn: boolean) => new Map(view.orders.filter(({ isWithdrawn }) => isWithdrawn === areWithdrawn).map((one) => [one.seq, one]));
    this.name = view.name;
    this.people = new People(handle, view);
    this.sites = new Map(view.sites.sort((a, b) => (a.name < b.name ? -1 : 1)).map((one) => [one.site, one]));
    this.orders = orders(false);
    this.withdrawn = orders(true);
    this.removals = view.removals;
    this.facts = new Map(view.facts.map((one) => [one.seq, one]));
  }
}
