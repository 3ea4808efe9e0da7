// The decisions of a new site's checklist. Its state is never stored: it follows from what the site and the relay show.

import type { ClusterView, NodeView } from '../api/schema.ts';
import { byteLength } from '../signed/bytes.ts';
import { isName } from '../signed/names.ts';
import { visible } from '../signed/strict.ts';

export const NAME_RULE = 'Use 1 to 63 lower case letters, digits and inner hyphens.';

export interface NewSite {
  name: string;
  admin: string;
  person: string | null;
  /** The name of a key of this computer; null for a new one. */
  key: string | null;
  seeds: string[];
  relay: { url: string; key: string } | null;
}

/** What the terminal has stored about a site. */
export interface Setup {
  id: string;
  name: string;
  words: string;
  /** The owner's public key. */
  key: string;
  relay: string | null;
  seeds: string[];
  /** The text of the enrolment file. */
  enrolment: string;
}

export type SiteFields = Record<'name' | 'admin' | 'person' | 'key' | 'seeds' | 'url' | 'relayKey', string>;

const isAddress = (text: string): boolean =>
  text.includes(':') ? URL.canParse(`http://[${text}]`) : /^((25[0-5]|(2[0-4]|1\d|[1-9]?)\d)\.){4}$/.test(`${text}.`);

const RESERVED = ['v1', 'assets', 'enroll', 'healthz', 'readyz', 'join', 'packages'];

export type Names = Record<'name' | 'admin' | 'person', string>;

/** The names of a new site and of its owner, whose full name is by default the id; null if a field has an error. */
export function readNames(typed: Names): { names: Names | null; errors: Partial<Names> } {
  const [name, admin] = [typed.name.trim(), typed.admin.trim()];
  const person = typed.person.trim().replace(/\s+/g, ' ') || admin;
  const errors: Partial<Names> = {};
  if (!isName(name)) errors.name = NAME_RULE;
  if (RESERVED.includes(name)) errors.name = 'The portal uses this name for itself. Choose another.';
  if (!isName(admin)) errors.admin = NAME_RULE;
  if (byteLength(person) > 128 || visible(person) !== person) errors.person = 'Use at most 128 bytes, and no invisible characters.';
  return { names: Object.keys(errors).length === 0 ? { name, admin, person } : null, errors };
}

/** The request for what was typed; null if a field has an error. */
export function readSite(typed: SiteFields, usesRelay: boolean): { site: NewSite | null; errors: Partial<SiteFields> } {
  const [name, admin, url, key] = [typed.name.trim(), typed.admin.trim(), typed.url.trim(), typed.relayKey.trim()];
  const seeds = [...new Set(typed.seeds.split(/[\s,]+/).filter(Boolean))];
  const errors: Partial<SiteFields> = readNames(typed).errors;
  if (!seeds.every(isAddress) || (!usesRelay && seeds.length === 0)) errors.seeds = 'Give IP addresses without a port, such as 10.20.1.11.';
  if (usesRelay && !/^https?:\/\/[^\s/]+\/?$/i.test(url)) errors.url = 'Give an address such as https://relay.example.';
  if (usesRelay && !/^[\w-]{43}$/.test(key)) errors.relayKey = 'A public key has 43 characters.';
  const site = { name, admin, person: typed.person.trim() || null, key: typed.key || null, seeds, relay: usesRelay ? { url, key } : null };
  return { site: Object.keys(errors).length === 0 ? site : null, errors };
}

export type Step = 'register' | 'install' | 'authorize' | 'cluster' | 'attach';

interface Seen {
  needsRegistration: boolean;
  isFounded: boolean;
  nodes: readonly Pick<NodeView, 'state'>[];
  clusters: readonly Pick<ClusterView, 'state'>[];
}

/** The steps that are not done, in their order. */
export function openSteps({ needsRegistration, isFounded, nodes, clusters }: Seen): Step[] {
  const steps: [Step, boolean][] = [
    ['register', !needsRegistration],
    ['install', nodes.length > 0],
    ['authorize', isFounded],
    ['cluster', clusters.length > 0],
    ['attach', clusters.some(({ state }) => state === 'ready')],
  ];
  return steps.filter(([, isDone]) => !isDone).map(([step]) => step);
}
