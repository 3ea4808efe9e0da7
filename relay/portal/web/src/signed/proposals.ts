// The proposals of a verified site: see consensus/model/src/judgement/proposals.rs.

import type { Action, Role } from './actions.ts';
import { HOUR, type SignerClass } from './members.ts';
import { call } from './module.ts';
import type { VerifiedSite } from './site.ts';

/** Milliseconds for which a proposal can be approved. */
export const OPEN_MS = 7 * 24 * HOUR;

/** The note by which an intent cites the proposal that it approves. */
export const approvalNote = (digest: string): string => `approves proposal ${digest}`;

export interface Proposal {
  digest: string;
  id: string;
  by: string;
  key: string;
  keyClass: SignerClass | null;
  /** For a person who logged in by single sign-on, whom the trust log does not list. */
  login: { username: string; role: Role | null } | null;
  /** By the site's time, in milliseconds since 1970. */
  since: number;
  /** The number of its audit record. */
  index: number;
  order: Action;
  /** `void`: its key is no longer valid. */
  state: 'open' | 'approved' | 'declined' | 'withdrawn' | 'expired' | 'void';
  /** Digests of its approvals that wait for more signatures. */
  pending: string[];
  /** The intent that ended it, with the number of its audit record. A signed state has neither. */
  decided: { by: string; digest: string | null; index: number | null } | null;
}

/** The recent proposals with their states at `now` (milliseconds since 1970), newest first. */
export const proposalsOf = (site: VerifiedSite, now: number): Proposal[] => call<Proposal[]>('site.proposals', [site.handle, now]).sort((a, b) => b.index - a.index);
