// A fleet log, verified from its first entry or from a checkpoint: see consensus/model/src/fleet/log.rs.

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
  /** The digest of each entry, by sequence number. Archived entries leave holes. */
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
  append(...envelopes: string[]): Promise<void> {
    return this.add(envelopes, false);
  }

  /** The same for the entries that a checkpoint names. The log must not be used before `checkCheckpoint`. */
  appendKept(envelopes: string[]): Promise<void> {
    return this.add(envelopes, true);
  }

  /** Throws unless one of the present people has signed this checkpoint for the entries up to number `seq`. */
  checkCheckpoint(envelope: string, seq: number, now: number): void {
    call('fleet.check_checkpoint', [this.handle, now, seq], utf8(envelope));
  }

  /** Whether the fleet has an entry with this number that this log does not hold. */
  isArchived(seq: number): boolean {
    return seq < this.digests.length && this.digests[seq] === undefined;
  }

  /** Whether this is or was the head, or is too old to tell. */
  mayContain(seq: number, digest: string): boolean {
    return this.digests[seq] === digest || this.isArchived(seq);
  }

  /** The entries that follow the one with this number. */
  entriesAfter(seq: number): { seq: number; by: string; body: Body }[] {
    return this.envelopes.slice(seq + 1).flatMap((envelope) => [JSON.parse(text(parseEnvelope(envelope).payload))]);
  }

  private async add(envelopes: string[], areKept: boolean): Promise<void> {
    await loadModule();
    for (const envelope of envelopes.map(utf8)) {
      let head = { seq: 0, digest: this.id };
      if (this.handle) head = call('fleet.append', [this.handle, areKept], envelope);
      else this.handle = new Handle(call('fleet.begin', [this.id], envelope));
      [this.digests[head.seq], this.envelopes[head.seq]] = [head.digest, envelope];
    }
    if (this.handle && envelopes.length > 0) this.read(this.handle);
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
