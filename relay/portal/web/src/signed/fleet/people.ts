// A fleet's people after the last entry of its log.

import type { Label, Recovery, Role } from '../actions.ts';
import { type Admin, type AdminsView, readAdmins } from '../members.ts';
import { call, type Handle } from '../module.ts';
import type { Binding } from './entry.ts';

export interface PeopleView {
  admins: AdminsView;
  roles: [string, Binding[]][];
  ownersNeeded: number;
  trustsPortal: boolean;
  peopleHead: string;
}

export class People {
  /** Each has the role that they have at all sites. */
  readonly admins: ReadonlyMap<string, Admin>;
  readonly ownersNeeded: number;
  /** Whether the passkeys of the owners of all sites may sign entries. */
  readonly trustsPortal: boolean;
  /** The digest of the last people entry. */
  readonly head: string;
  private readonly roles: ReadonlyMap<string, Binding[]>;

  constructor(private readonly log: Handle, view: PeopleView) {
    this.admins = readAdmins(view.admins, () => view.trustsPortal);
    this.trustsPortal = view.trustsPortal;
    this.ownersNeeded = view.ownersNeeded;
    this.head = view.peopleHead;
    this.roles = new Map(view.roles);
  }

  rolesOf(person: string): Binding[] {
    return this.roles.get(person) ?? [];
  }

  /** A person's role at a site with these labels, before that site's limits. */
  roleAt(person: string, labels: readonly Label[]): Role | null {
    return call('fleet.role_at', [this.log, person, labels]);
  }

  /** The recovery keys that are in force at this time. */
  recoveryAt(time: number): Recovery | null {
    return call('fleet.recovery', [this.log, time]);
  }
}
