// Proposals, as the verified audit records describe them. It follows consensus/model/src/judgement/proposals.rs.

import { base64url } from './bytes.ts';
import type { Entry } from './chain.ts';
import { type Action, type Actions, baseName } from './intent.ts';
import { HOUR, type Signer, signatory } from './members.ts';
import type { VerifiedSite } from './site.ts';
import type { SignerClass } from './verify.ts';

/** Milliseconds for which a proposal can be approved, and for which it is listed. */
export const OPEN_MS = 7 * 24 * HOUR;
const KEPT_MS = 2 * OPEN_MS;
const [ACCEPTED, PENDING] = [1, 2];

/** The note by which an intent cites the proposal that it approves. */
export const approvalNote = (digest: string): string => `approves proposal ${digest}`;

/** Whether `proposal.open` can carry an action. */
export const isProposable = (action: Action): boolean =>
  !/^(proposal\.|time\.|site\.(found|recover|restore)$|fleet\.join$|relay\.register$)/.test(baseName(action));

export interface StoredProposal {
  digest: string;
  id: string;
  by: string;
  key: string;
  /** For a person who logged in by single sign-on, whom the trust log does not list. */
  login?: Pick<Signer, 'username' | 'role' | 'class'>;
  /** By the site's time, in milliseconds since 1970. */
  since: number;
  order: Action;
  /** Digests of its approvals that wait for more signatures. */
  pending: string[];
  /** The intent that ended it, with the number of its audit record. A signed state has neither. */
  decided: { state: 'approved' | 'declined' | 'withdrawn'; by: string; digest?: string; index?: number } | null;
}

export interface Proposal extends StoredProposal {
  /** `void`: its key is no longer valid. */
  state: 'open' | 'approved' | 'declined' | 'withdrawn' | 'expired' | 'void';
  keyClass: SignerClass | undefined;
}

/** The proposals after the next verified record. It may change the elements of `before`. */
export function applyToProposals(before: StoredProposal[], { record, intent, signers }: Entry): StoredProposal[] {
  const [digest, at] = [base64url(record.digest), record.logTime];
  const all = before.filter(({ since }) => since <= at && at < since + KEPT_MS);
  for (const one of all) one.pending = one.pending.filter((other) => other !== digest);
  if (!intent) return all;
  const { id, by } = intent;
  const order: Partial<Actions> = intent.action;
  const cited = all.find((one) => intent.note === approvalNote(one.digest));
  if (record.outcome === PENDING) cited?.pending.push(digest);
  if (record.outcome !== ACCEPTED) return all;
  if (order['site.recover'] || order['site.restore'] || order['time.reset']) return [];
  const closed = all.find((one) => one.digest === order['proposal.close']?.proposal);
  if (closed) closed.decided = { state: closed.by === by ? 'withdrawn' : 'declined', by, digest, index: record.index };
  else if (cited) cited.decided = { state: 'approved', by, digest, index: record.index };
  if (!order['proposal.open']) return all;
  const { key = '', username, role, class: keyClass } = signers.find(({ admin }) => admin === by) ?? {};
  const login = username && role && keyClass ? { login: { username, role, class: keyClass } } : {};
  return [...all, { digest, id, by, key, ...login, since: at, order: order['proposal.open'].order, pending: [], decided: null }];
}

/** The recent proposals with their states at `now` (milliseconds since 1970), newest first. */
export function proposalsOf({ fold, trust }: VerifiedSite, now: number): Proposal[] {
  const withState = (one: StoredProposal): Proposal => {
    const who = signatory(trust.admins, one.key, now);
    const undecided = now >= one.since + OPEN_MS ? 'expired' : who?.admin === one.by || trust.sso?.standsBy(one.by, one.key, one.since) ? 'open' : 'void';
    return { ...one, state: one.decided?.state ?? undecided, keyClass: who?.class ?? one.login?.class };
  };
  return fold.proposals.map(withState).reverse();
}
