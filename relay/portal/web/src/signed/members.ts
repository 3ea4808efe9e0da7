// The people of a site or a fleet and their keys, as the module describes them.

import type { KeyClass, NewKey, Role } from './actions.ts';

export const HOUR = 3_600_000;
export const LEVEL: Record<Role, number> = { viewer: 0, operator: 1, owner: 2 };

/** The class of a signer. An owner's passkey is `trusted-passkey` while the site trusts its portal. */
export type SignerClass = KeyClass | 'trusted-passkey';

/** Whether a web page that nobody trusts chooses what keys of this class sign. The policy's `browser_actions` limit them. */
export const isBrowserClass = (keyClass: SignerClass): boolean => keyClass === 'browser' || keyClass === 'passkey';

export interface Admin {
  /** The person's name, as it was signed. */
  name: string;
  /** Counts the changes of this id, as the site does. It has no meaning for the people of a fleet. */
  generation: number;
  role: Role;
  keys: Map<string, NewKey>;
  /** Whether the site trusts its portal; for a person of a fleet, whether the fleet does. */
  trustsPortal?: boolean;
}

export interface Signer {
  key: string;
  admin: string;
  role: Role;
  class: SignerClass;
  /** Only for a person who logs in by single sign-on. */
  username?: string;
}

/** Whether keys of this class sign everything that the role allows. */
export const isFull = (keyClass: SignerClass): boolean => !isBrowserClass(keyClass) && keyClass !== 'automation';

/** The class that one of an admin's keys has now. */
export const classOf = ({ role, trustsPortal }: Admin, held: NewKey): SignerClass => (trustsPortal && role === 'owner' && held.class === 'passkey' ? 'trusted-passkey' : held.class);

/** The admin with this key, unless it has expired at the time `at`. */
export function signatory(admins: ReadonlyMap<string, Admin>, key: string, at: number): Signer | null {
  for (const [admin, person] of admins) {
    const held = person.keys.get(key);
    if (held && at < (held.expires_ms ?? Infinity)) return { admin, role: person.role, key, class: classOf(person, held) };
  }
  return null;
}

export type AdminsView = [id: string, Omit<Admin, 'keys'> & { keys: NewKey[] }][];

export const readAdmins = (view: AdminsView, trustsPortal: (id: string) => boolean = () => false): Map<string, Admin> =>
  new Map(view.map(([id, admin]) => [id, { ...admin, keys: new Map(admin.keys.map((held) => [held.key, held])), trustsPortal: trustsPortal(id) }]));
