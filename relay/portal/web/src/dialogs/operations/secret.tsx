// What the forms for channels and backup targets share: who can decrypt the secret, and when it is sealed.
//
// A plan request carries the sealed secret, so its recipients can read it even if nothing is signed. A secret is therefore
// sealed only after a click, for exactly the address and recipients that were shown then.

import type { Action, Holder } from '../../signed/actions.ts';
import { byteLength } from '../../signed/bytes.ts';
import { keyText } from '../../signed/keytext.ts';
import { type Channel, hasSecret, holdersOf, named, type Stored, type Target } from '../../signed/operations.ts';
import { byKey, sorted } from '../../signed/schema.ts';
import { sealSecret } from '../../signed/seal.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { byName } from '../../state/format.ts';
import type { SecretInput } from '../../state/forminput.ts';
import { terminal } from '../../state/terminal.ts';
import { Picker } from '../controls.tsx';
import type { FormView } from '../form.ts';
import { FILE_BYTES, flags, refuse } from './typed.ts';

const MAX_HOLDERS = 8;

type Destination = Channel | Target;

/** Throws until a checkpoint covers the edited order, whose address and recipients the form takes over. */
export function requireCovered(site: VerifiedSite, list: readonly Stored<Destination>[], { existing }: SecretInput): undefined {
  const stored = named(list, existing);
  if (stored && !site.covered.destinations.includes(stored.digest))
    throw new Error(`The voters have not confirmed the last change of ${existing} yet. The form opens as soon as they have.`);
}

/** The order that is edited. Nothing is taken over from one that a compromised key signed. */
export function edited<T extends Destination>(site: VerifiedSite, list: readonly Stored<T>[], { existing }: SecretInput): T | undefined {
  const stored = named(list, existing);
  return site.isHeld(stored) ? undefined : stored?.order;
}

/** Refuses to add what exists, and to edit what does not. */
export function checkName(site: VerifiedSite, list: readonly Stored<Destination>[], name: string, { existing }: SecretInput): void {
  const stored = named(list, name);
  if (existing !== undefined && !stored) refuse(`The site's signed history does not have ${name}. Reload the page.`);
  if (existing === undefined && stored && !site.isHeld(stored)) refuse(`The name ${name} is taken. Choose another, or edit the existing one.`);
}

/** Everyone who may receive a secret: covered by the checkpoint, and not removed since. Relays and voters come first. */
function candidates(site: VerifiedSite, withRelays: boolean): { id: string; name: string; note: string }[] {
  const { nodes, voters, relays } = site.covered;
  const members = [...nodes].filter(([id, name]) => site.node(id)?.name === name);
  const machines = members.map(([id, name]) => ({ id, name: site.host(id) ?? name, note: voters.includes(id) ? 'voter' : '' }));
  const trusted = [...relays].filter(([id]) => withRelays && site.trust.relays.has(id)).map(([id, name]) => ({ id, name, note: 'relay' }));
  return [...trusted, ...machines.sort((a, b) => b.note.length - a.note.length || byName(a, b))];
}

/** The recipients of an order that still belong to the site; none if no machine is among them. */
function remainingHolders(site: VerifiedSite, before: Destination | undefined): string[] {
  const ids = before ? holdersOf(before).map(({ node }) => node) : [];
  return ids.some((id) => site.node(id)) ? ids.filter((id) => site.node(id) || site.trust.relays.has(id)) : [];
}

/** The chosen recipients. By default those of the edited order, or else the voters, as far as they still belong to the site. */
export function chosenHolders(site: VerifiedSite, input: SecretInput, before: Destination | undefined): string[] {
  const remaining = remainingHolders(site, before);
  return sorted(input.holders ?? (remaining.length > 0 ? remaining : site.covered.voters.filter((id) => site.node(id))), byKey());
}

/** Whether the stored secret stays. By default it does, unless no machine is left that can decrypt it. */
export const keepsSecret = (site: VerifiedSite, input: SecretInput, before: Destination | undefined): boolean =>
  before !== undefined && hasSecret(before) && (input.keep ?? remainingHolders(site, before).length > 0);

/** A checked channel or target without holders, and its secret; null keeps the stored one. */
export interface Described<T extends Destination> {
  order: T;
  secret: string | null;
}

const withHolders = (order: Destination, holders: Holder[]): Action =>
  'senders' in order ? { 'alert.channel.set': { ...order, senders: holders } } : { 'backup.target.set': { ...order, writers: holders } };

function keptHolders(order: Destination, before: Destination | undefined, ids: readonly string[]): Holder[] {
  const remedy = 'Clear "Keep the stored secret" and enter it again.';
  if (before?.url !== order.url || before.trust.join() !== order.trust.join()) refuse(`The stored secret cannot be used with another server. ${remedy}`);
  return ids.map((id) => holdersOf(before).find(({ node }) => node === id) ?? refuse(`The stored secret is not encrypted for all that you chose. ${remedy}`));
}

/** The parts of a view that make the change. Refuses recipients that the checkpoint does not cover. */
export function sealing(
  site: VerifiedSite,
  { order, secret }: Described<Destination>,
  before: Destination | undefined,
  input: SecretInput,
  edit: (typed: SecretInput) => void,
): Partial<FormView> {
  const [ids, allowed] = [chosenHolders(site, input, before), candidates(site, 'senders' in order)];
  const unconfirmed = 'The voters have not confirmed one of the chosen machines yet. Choose others, or open the form again.';
  const names = ids.map((id) => allowed.find((one) => one.id === id)?.name ?? refuse(unconfirmed)).sort();
  if (!ids.some((id) => site.node(id)) || ids.length > MAX_HOLDERS) refuse(`Choose 1 to ${MAX_HOLDERS} machines.`);
  if (byteLength(order.url) > 512) refuse('Shorten the address to 512 bytes.');
  if (secret === null) return { change: { action: withHolders(order, keptHolders(order, before, ids)) } };
  if (byteLength(secret) > FILE_BYTES) refuse('Shorten the secret to 12 KiB.');
  const consent = JSON.stringify([order.url, ids, secret]);
  if (secret === '' || input.consent === consent) {
    const seal = (id: string): Promise<Holder> => sealSecret(site.trust.site, order.url, id, secret);
    return { prepare: { key: JSON.stringify([consent, order]), run: async () => ({ action: withHolders(order, await Promise.all(ids.map(seal))) }) } };
  }
  const warn = (
    <div class="why busy">
      <div class="grow sealing">
        <p class="bottom">This browser encrypts the secret for <b>{names.join(', ')}</b>, to be used with <b>{order.url}</b>. They can decrypt it from then on, even if you do not sign.</p>
        <button type="button" class="btn p" onClick={() => edit({ consent })}>Encrypt and review</button>
      </div>
    </div>
  );
  return { warn, blocked: 'Choose "Encrypt and review" above the plan to continue.' };
}

/** A node as `qb` takes it: its name, or its fingerprint if the name is not unique. */
export const nodeArgument = (site: VerifiedSite, id: string): string => (site.host(id) === site.node(id)?.name ? site.host(id) : null) ?? keyText(id);

/** The flags of `qb` for files and recipients. They name placeholders, never a secret. */
export function secretFlags(site: VerifiedSite, { order, secret }: Described<Destination>, ids: readonly string[]): string {
  const from = ids.filter((id) => site.node(id)).map((id) => nodeArgument(site, id)).sort();
  return flags({ 'secret-file': secret !== '' && 'SECRET_FILE', trust: order.trust.length > 0 && 'TRUST_FILE', from: from.join(','), relay: from.length < ids.length });
}

/** Stands above the fields of a secret. */
export const SecretNotice = () =>
  terminal.value ? (
    <p class="muted bottom">This page is served by <code>qb portal</code> on your computer. Secrets leave it only encrypted.</p>
  ) : (
    <div class="why act">
      <p>Whoever serves this page could read a secret that you type here. <code>qb portal</code> avoids this: it serves the page from your own computer.</p>
    </div>
  );

interface HoldersProps {
  site: VerifiedSite;
  label: string;
  withRelays?: boolean;
  value: readonly string[];
  edit(typed: SecretInput): void;
}

export function HoldersField({ site, label, withRelays = false, value, edit }: HoldersProps) {
  const options = candidates(site, withRelays).map(({ id, name, note }) => ({ value: id, label: name, note }));
  const outage = options.some(({ note }) => note === 'relay') ? ' A site cannot report its own outage: add a relay for that.' : '';
  return <Picker many label={label} value={value} set={(holders) => edit({ holders })} options={options} help={`Only they and their successors get the secret.${outage}`} />;
}
