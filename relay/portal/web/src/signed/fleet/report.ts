// A site's signed report to its fleet: see consensus/model/src/fleet/report.rs.
//
// `readReport` makes a report fit to be drawn, verified or not, so that one site cannot break the page of the whole fleet.

import { utf8 } from '../bytes.ts';
import { call } from '../module.ts';
import { isName } from '../names.ts';
import { visible } from '../strict.ts';

/** The latest time that a `Date` can hold. */
const MAX_NUMBER = 8.64e15;

type Reader<T> = (value: unknown) => T;

function refuse(): never {
  throw new Error('the report cannot be read');
}

const text: Reader<string> = (v) => (typeof v === 'string' ? visible(v) : refuse());
/** It may become part of a command. */
const name: Reader<string> = (v) => (isName(text(v)) ? text(v) : refuse());
const number: Reader<number> = (v) => (typeof v === 'number' && v >= 0 && v <= MAX_NUMBER ? v : refuse());
const object: Reader<Record<string, unknown>> = (v) => (typeof v === 'object' && v !== null ? (v as Record<string, unknown>) : refuse());
const optional = <T>(read: Reader<T>): Reader<T | null> => (v) => (v === undefined || v === null ? null : read(v));
const list = <T>(read: Reader<T>): Reader<T[]> => (v = []) => (Array.isArray(v) ? v.map(read) : refuse());
const map = <T>(read: Reader<T>): Reader<{ key: string; value: T }[]> => (v = {}) => Object.entries(object(v)).map(([key, value]) => ({ key: text(key), value: read(value) }));
const struct = <T>(fields: { [K in keyof T]: Reader<T[K]> }): Reader<T> => (v) => {
  const out = {} as T;
  for (const key in fields) out[key] = fields[key](object(v)[key]);
  return out;
};

const cluster = struct({
  name,
  driver: text,
  version: text,
  state: text,
  end_of_support: optional(text),
  backup: optional(number),
  certificate_expires: optional(number),
  addons: map(struct({ version: optional(text), digest: text })),
});

export const readReport = struct({
  v: number,
  site: text,
  at: number,
  epoch: number,
  index: number,
  fleet: optional(struct({ id: text, seq: number, head: text, people: text, labels: map(text), orders: list(struct({ seq: number, state: text, detail: optional(text) })) })),
  node_count: number,
  nodes_down: number,
  has_waiting: optional(Boolean),
  trusts_portal: optional(Boolean),
  agents: map(number),
  systems: map(number),
  systems_end_of_support: map(text),
  clusters: list(cluster),
  alerts: list(struct({ rule: text, critical: Boolean, subject: text, text })),
});

export type SiteReport = ReturnType<typeof readReport>;

/** The nodes that may sign a site's reports. `seq` counts the sets of voters within an epoch. */
export interface Reporters {
  epoch: number;
  seq: number;
  voters: string[];
}

/** Verifies a site's proof of its voters, from its charter. */
export const verifyReporters = (site: string, proof: string): Reporters => call('fleet.reporters', [site], utf8(proof));

/** Verifies that one of `reporters` signed the report for this site, and reads it. */
export function verifyReport(signed: string, site: string, { epoch, voters }: Reporters): SiteReport {
  call('fleet.report', [site, epoch, voters], utf8(signed));
  return readReport(JSON.parse(JSON.parse(signed).payload));
}

export type ReportMark = Pick<SiteReport, 'index' | 'at'>;

/** For reports of one epoch. The time decides last, since a site's clock can be set back. */
export const isOlder = (a: ReportMark, b: ReportMark): boolean => (a.index - b.index || a.at - b.at) < 0;

/** Whether voters may replace those that were verified before. Otherwise former voters could report again. */
export function mayReplace(next: Reporters, known: Reporters): boolean {
  const order = next.epoch - known.epoch || next.seq - known.seq;
  return order > 0 || (order === 0 && next.voters.join() === known.voters.join());
}
