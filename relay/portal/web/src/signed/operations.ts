// The channels, backup targets and maintenance orders in the verified audit chain, and who may receive a secret.

import type { Actions } from './intent.ts';
import type { Origin } from './origin.ts';

export type Channel = Actions['alert.channel.set'];
export type Target = Actions['backup.target.set'];
export type Maintenance = Actions['node.maintain'];

/** An accepted order that has not been removed. */
export interface Stored<T> extends Origin {
  order: T;
  /** When it was accepted, in milliseconds by the site's time. */
  at: number;
}

export interface Operations {
  channels: Stored<Channel>[];
  /** For each channel, the last order that made the site send a test message. */
  tests: Stored<{ name: string }>[];
  targets: Stored<Target>[];
  /** May include orders that have expired since the last record. */
  maintenance: Stored<Maintenance>[];
}

/**
 * The machines and relays as of the voters' checkpoint. A door can present a refused admission as accepted after it. The
 * site then refuses the intent, but a secret that is sealed inside would already be disclosed.
 */
export interface Covered {
  /** Names by id. */
  nodes: ReadonlyMap<string, string>;
  voters: readonly string[];
  /** Addresses by key. */
  relays: ReadonlyMap<string, string>;
  /** The digests of the intents behind channels and targets, from which a form takes over recipients. */
  destinations: readonly string[];
}

export const NOTHING_COVERED: Covered = { nodes: new Map(), voters: [], relays: new Map(), destinations: [] };

export const named = <T extends { name: string }>(list: readonly Stored<T>[], name: string | undefined): Stored<T> | undefined =>
  list.find(({ order }) => order.name === name);

export type Destination = Channel | Target;

export const holdersOf = (order: Destination): Channel['senders'] => ('senders' in order ? order.senders : order.writers);

/** A sealed empty text is 48 bytes in base64: the encapsulated key and the tag. */
export const hasSecret = (order: Destination): boolean => holdersOf(order).some(({ sealed }) => sealed.join('').length > 64);
