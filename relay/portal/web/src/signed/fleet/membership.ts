// A site's membership in a fleet, and the admins that follow from it: see consensus/model/src/judgement/trust/membership.rs.

import { type Action, ActionForm, type Actions, type FleetLimits, type Label } from '../actions.ts';
import { base64url, sha256, utf8 } from '../bytes.ts';
import type { Founder } from '../charter.ts';
import { FLEET_ENTRY } from '../dsse.ts';
import type { Derivation, Envelope } from '../envelope.ts';
import { ensure } from '../intent.ts';
import { type Admin, LEVEL, type Members, signatory, type Signer } from '../members.ts';
import { checkDerived } from './derived.ts';
import { ADMIN_PREFIX, entrySigners, type FleetEntry, readFleetEntry } from './entry.ts';
import { People } from './people.ts';
import { matches } from './selector.ts';

/** Orders by which a fleet could lift its limits. */
const RESERVED = /^(admin|key|policy|portal|recovery|sso)\.|^fleet\.(join|limit)$|^site\.(recover|restore)$/;

/** The founder of a site that starts by itself, and what the charter lets it sign besides the founding. */
export interface Bootstrap {
  admin: string;
  /** The SHA-256 of the one `fleet.join`. */
  join: string;
  token: string;
}

export function bootstrapOf(founders: readonly Founder[]): Bootstrap | null {
  const admin = 'bootstrap';
  const [, join, token] = /^qb-bootstrap-1 ([\w-]{43}) ([\w-]{43})$/.exec(founders.find((founder) => founder.admin === admin)?.name ?? '') ?? [];
  return join && token ? { admin, join, token } : null;
}

export async function bootstrapPermits({ join, token }: Bootstrap, action: Action): Promise<boolean> {
  if ('token.mint' in action) return action['token.mint'].token === token;
  return 'site.found' in action || base64url(await sha256(utf8(ActionForm.write(action)))) === join;
}

export class Membership {
  labels: Label[];
  limits: FleetLimits;
  private people: People | null;
  /** Every key of the fleet that has ever had a role here. */
  private readonly keys: Set<string>;

  /** `own` are the site's own members. `before` is its membership so far, if it joins again. */
  constructor(readonly joined: Actions['fleet.join'], private readonly own: Members, before: Membership | null) {
    ensure(!before || before.joined.fleet === joined.fleet, 'the site is in another fleet');
    [this.labels, this.limits, this.keys] = [joined.labels, joined.limits, before?.keys ?? new Set()];
    // Known people are kept unless they are on a fork, so that joining again undoes no removal.
    const known = before?.people;
    this.people = known && (known.head.digest === joined.people || (known.applied.has(joined.people) && known.head.seq > joined.head.seq)) ? known : null;
  }

  /** The people, once the entry named at joining has arrived. */
  get active(): People | null {
    return this.people?.applied.has(this.joined.people) ? this.people : null;
  }

  get isUnlimited(): boolean {
    return this.limits.role === 'owner' && this.limits.refused.length === 0;
  }

  allows(order: string): boolean {
    return this.isUnlimited || !(RESERVED.test(order) || this.limits.refused.includes(order));
  }

  /** The people who have a role here, by their names at the site. Their keys are remembered. */
  admins(): Map<string, Admin> {
    const admins = new Map<string, Admin>();
    for (const [person, { name, generation, keys }] of this.active?.members.admins ?? []) {
      const role = this.active?.roleAt(person, this.labels);
      if (!role) continue;
      for (const key of keys.keys()) this.keys.add(key);
      admins.set(ADMIN_PREFIX + person, { name, generation, role: LEVEL[role] < LEVEL[this.limits.role] ? role : this.limits.role, keys: new Map([...keys].filter(([key]) => !this.own.gone.has(key))) });
    }
    return admins;
  }

  /** Verifies and applies the fleet's next people entry. */
  async apply(entry: FleetEntry): Promise<void> {
    ensure(entry.seq > this.joined.head.seq === (this.active !== null), 'it does not lead to the people that were named at joining');
    const earlier = new Set(this.people?.members.gone);
    if (this.people) await this.people.apply(entry);
    else this.people = await People.found(this.joined.fleet, entry);
    // A fleet can list any public key. That must not let it revoke those of the site's own admins.
    const isOwn = (key: string): boolean => this.own.has(key) || (this.own.former.has(key) && !this.isUnlimited);
    for (const key of this.people.members.gone) if (!earlier.has(key) && this.keys.has(key) && !isOwn(key)) this.own.gone.add(key);
  }

  /** Who signed the order in a derived intent's envelope. Throws unless the order is meant for `site`, and implies the intent. */
  async signers(site: string, { payload, signatures }: Envelope, derived: Derivation, at: number): Promise<Signer[]> {
    const entry = await readFleetEntry({ type: FLEET_ENTRY, payload: derived.order, signatures });
    const { order } = entry.body;
    const isKnown = entry.fleet === this.joined.fleet && entry.seq > this.joined.head.seq && this.active?.applied.has(entry.people);
    ensure(order && isKnown && matches(order.selector, this.labels), 'its fleet order is not meant for this site');
    await checkDerived(site, entry, order, payload, derived, this.own.policy);
    const admins = this.admins();
    const signers = await entrySigners(entry, (key) => signatory(admins, key, at));
    ensure(signers.some(({ coversPlace }) => coversPlace), 'its fleet order is not signed by anybody with a role at this site');
    return signers;
  }
}
