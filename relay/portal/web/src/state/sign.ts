// From what was chosen to what is signed: draft, plan, sign, send, outcome.

import { post, request, asProblem } from '../api/client.ts';
import type { IntentView, PlanView, Problem } from '../api/schema.ts';
import { base64url, text, type Bytes } from '../signed/bytes.ts';
import { digestOf, INTENT } from '../signed/dsse.ts';
import { objectChange } from '../signed/objects.ts';
import { isFull } from '../signed/members.ts';
import { named } from '../signed/operations.ts';
import { attachRequest, type Change, draftIntent, requireChange } from '../signed/orders.ts';
import { RS256 } from '../signed/passkey.ts';
import { isProposable, whyNotSign } from '../signed/rights.ts';
import type { VerifiedSite } from '../signed/site.ts';
import { baseAction, baseName, parseIntent, type Action, type Actions, type Intent, type PlacedNode } from '../signed/intent.ts';
import { loginSigner } from '../signed/sso/credential.ts';
import { visibleIn } from '../signed/strict.ts';
import type { SiteData } from './data.ts';
import { browserKey, signPayload } from './keys.ts';
import { ownSigner, signingKey } from './session.ts';
import { ssoLogin } from './sso/login.ts';
import { loadVerified } from './verified.ts';
import { signAtTerminal, terminal } from './terminal.ts';

/** The codes with which sites and relays refuse an order of a later release. */
export const UNKNOWN_ORDER = ['bad_field', 'feature_level', 'malformed'];

/** 32 zero bytes. The door's digest of a join request cannot be verified, and has no effect. */
export const NO_KNOCK = 'A'.repeat(43);
/** The site may be below that level, and the door's plan does not know who will sign. */
const RS256_LINE = '! passkey  uses RS256, so the site rises to feature level 4 if it is below: no node can return to 0.3 afterwards';

/** A change as it would be signed, and what it would do. */
export interface Draft {
  payload: Bytes;
  /** Read back from the payload: what the dialog shows. */
  intent: Intent;
  digest: string;
  /** The order that was chosen: the intent's action, or the one that it proposes. The plan is this order's. */
  order: Action;
  /** Why this key may not sign the order, as a sentence; null if it may. */
  obstacle: string | null;
  /** Whether the intent is a proposal of the order. With an obstacle and no proposal, nothing can be signed. */
  isProposal: boolean;
  /** What it was built from. */
  site: VerifiedSite;
  /** The door's preview, which is not verified. */
  plan: PlanView;
  at: number;
}

/** The whole set in place of `with.fields`. Null if the site is known to need none, or if it would repeat what a compromised key set. */
export function wholeSet(site: VerifiedSite, { whole }: Change): Change | null {
  if (!whole || site.fold.acceptsFields) return null;
  const stored = site.fold.objects[objectChange(whole)?.key ?? ''];
  return stored?.hasHeldOrder ? null : { action: whole };
}

/** The bytes of the intent for a change, by this page's key and as of now. */
export function payloadOf(site: VerifiedSite, change: Change): Bytes {
  // Without a key here the plan is still shown; it is then never signed.
  const by = ownSigner(site.trust)?.admin ?? site.adminOf(signingKey()) ?? [...site.trust.admins.keys()][0] ?? 'nobody';
  return draftIntent(site, change, by);
}

/** Why the site accepts no signature of this page's login by single sign-on; null if it does, or there is no such login. */
function whyNoLogin({ trust }: VerifiedSite): string | null {
  const who = ssoLogin.value && loginSigner(trust, ssoLogin.value.credential, Date.now());
  return typeof who === 'string' ? who : null;
}

const planOf = (d: SiteData, payload: Bytes): Promise<PlanView> =>
  // A plan may wait for the first reports of new machines, and then for the cluster's API.
  post<PlanView>(`${d.base}/plan`, { payload: text(payload) }, 60_000).then(visibleIn);

/** How many of these new members become control plane nodes, as in consensus/model/src/plan/place.rs. */
function missingControlPlanes(site: VerifiedSite, cluster: string, added: readonly PlacedNode[]): number {
  const members = site.nodes.filter((n) => n.cluster === cluster);
  const have = members.filter((n) => n.role === 'control-plane').length;
  const total = members.length + added.length;
  const fit = added.filter(({ node }) => !site.node(node)?.probation).length;
  const missing = Math.min(Math.max(0, (total < 3 ? 1 : total < 10 ? 3 : 5) - have), fit);
  return (have + missing) % 2 === 1 ? missing : missing > 0 ? missing - 1 : Math.min(fit, 1);
}

/** The nodes that a plan chose. Only the door knows their zones, but it may choose among the verified pool alone. */
function plannedNodes(site: VerifiedSite, cluster: string, count: number, plan: PlanView): PlacedNode[] {
  const refuse = (what: string): never => {
    throw new Error(`This door's plan ${what}. Plan again, or choose the nodes yourself under Manual.`);
  };
  const placed = plan.nodes.map(({ node, role }) => (site.node(node)?.cluster === null && role !== null ? { node, role } : refuse('takes a node that is not in the pool')));
  if (placed.length !== count) refuse(`has ${placed.length} nodes instead of ${count}`);
  const [planned, needed] = [placed.filter((n) => n.role === 'control-plane').length, missingControlPlanes(site, cluster, placed)];
  if (planned !== needed) refuse(`has ${planned} control plane nodes instead of ${needed}`);
  return placed;
}

async function readBack(payload: Bytes): Promise<Pick<Draft, 'payload' | 'intent' | 'digest'>> {
  return { payload, intent: parseIntent(payload), digest: base64url(await digestOf(INTENT, payload)) };
}

/** The proposal of a draft that this key may not sign; or the draft with the reason why the site takes no proposal. */
async function asProposal(d: SiteData, direct: Draft, expect: string[]): Promise<Draft> {
  const payload = payloadOf(direct.site, { action: { 'proposal.open': { order: direct.order } }, expect });
  const refused = (why: string): Draft => ({ ...direct, obstacle: `${direct.obstacle} It cannot be proposed: ${why}.` });
  const plan = await planOf(d, payload).catch((e: unknown) => (UNKNOWN_ORDER.includes(asProblem(e).type) ? null : Promise.reject(e)));
  if (!plan) return refused('proposals need release 0.3 on all agents and on the relay');
  if (plan.rejected) return refused(plan.rejected.detail.replace(/\.$/, ''));
  // The proposal itself can raise the site's feature level.
  const warnings = plan.changes.filter((line) => line.startsWith('!') && !direct.plan.changes.includes(line));
  return { ...direct, ...(await readBack(payload)), isProposal: true, plan: { ...direct.plan, changes: [...direct.plan.changes, ...warnings] } };
}

/**
 * Drafts a change and asks what it would do. An automatic placement is resolved to nodes first. What this key may not sign
 * becomes a proposal; with `needsFullKey`, so does whatever a browser's or a pipeline's key would sign.
 */
export async function draft(d: SiteData, site: VerifiedSite, change: Change, needsFullKey = false): Promise<Draft> {
  const payload = payloadOf(site, change);
  const plan = await planOf(d, payload);
  const attach = 'cluster.attach' in change.action ? change.action['cluster.attach'] : null;
  if (attach && 'auto' in attach.placement && !plan.rejected && !change.note) {
    const nodes = plannedNodes(site, attach.cluster, attach.placement.auto.count, plan);
    return draft(d, site, requireChange(site, attachRequest(attach.cluster, nodes, attach.ignore)));
  }
  const [read, who] = [await readBack(payload), ownSigner(site.trust)];
  const order = read.intent.action;
  const tooWeak = needsFullKey && who && !isFull(who.class) ? `This has no effect with a key of class ${who.class}.` : null;
  const obstacle = whyNoLogin(site) ?? whyNotSign(site.trust, signingKey(), order, ssoLogin.value?.credential) ?? tooWeak;
  const held = browserKey.value;
  if (who?.class === 'passkey' && held?.id === 'passkey' && held.candidates[0]?.[0] === RS256) plan.changes.push(RS256_LINE);
  const direct = { ...read, order, obstacle, isProposal: false, site, plan, at: Date.now() };
  return who && obstacle && !change.note && isProposable(order) ? asProposal(d, direct, change.expect ?? []) : direct;
}

async function checkSignable(d: SiteData, { site, intent, plan }: Draft): Promise<void> {
  if (plan.rejected) throw new Error(plan.rejected.detail);
  const ended = whyNoLogin(site);
  if (ended) throw new Error(ended);
  if ((ownSigner(site.trust)?.admin ?? site.adminOf(signingKey())) !== intent.by) throw new Error("The site's signed history does not have this key. Add it with qb, then plan again.");
  // Sites of 0.2.0 do not refuse a whole set that overwrites a change after its anchor.
  if (['policy.set', 'fleet.limit'].includes(baseName(intent.action)) && (await loadVerified(d)).trust.heads.at(-1) !== site.trust.heads.at(-1))
    throw new Error('Somebody changed the people or the policy while this form was open. Plan again to see the change.');
  const order: Partial<Actions> = baseAction(intent.action);
  const [channel, target, work] = [order['alert.channel.set'], order['backup.target.set'], order['node.maintain']];
  const stored = ({ fold: { operations: all } }: VerifiedSite): string | undefined =>
    (named(all.channels, channel?.name) ?? named(all.targets, target?.name) ?? named(all.maintenance, work?.name))?.digest;
  if ((channel ?? target ?? work) && stored(await loadVerified(d)) !== stored(site))
    throw new Error('Somebody changed an order of this name while this form was open. Plan again to see it.');
  const change = objectChange(intent.action);
  if (change?.fields !== null) return;
  const fresh = await loadVerified(d);
  if (fresh.hasHistory !== site.hasHistory || fresh.fold.objects[change.key]?.digest !== site.fold.objects[change.key]?.digest)
    throw new Error('Somebody changed these values while this form was open. Plan again to see them.');
}

export type Progress =
  | { step: 'signing' }
  | { step: 'sent'; at: number }
  | { step: 'answered'; at: number; sent: number; view: IntentView }
  | { step: 'failed'; problem: Problem };

const settled = (view: IntentView): boolean => view.state === 'doing' || view.state === 'done' || view.state === 'rejected';

/** Signs and sends a draft, and tells what became of it. */
export const send = (d: SiteData, made: Draft, report: (progress: Progress) => void): Promise<void> => deliver(d, made.intent.site, made.payload, report, () => checkSignable(d, made));

/** Signs and sends an intent for the site with this id, unless `check` rejects. The same bytes sent twice are one intent. */
export async function deliver(d: SiteData, site: string, payload: Bytes, report: (progress: Progress) => void, check?: () => Promise<void>): Promise<void> {
  report({ step: 'signing' });
  try {
    await check?.();
    const { digest } = await readBack(payload);
    const envelope = terminal.value ? await signAtTerminal(site, payload) : await signPayload(INTENT, payload);
    const sent = Date.now();
    report({ step: 'sent', at: sent });
    let view = await request<IntentView>('POST', `${d.base}/intents?wait=10s`, envelope, 30_000);
    if (view.digest !== digest) throw new Error('the door answered with another intent');
    report({ step: 'answered', at: Date.now(), sent, view });
    for (let tries = 0; !settled(view) && tries < 6; tries++) {
      // A door keeps no intent that is held: the same bytes are sent again, and are one intent.
      const held = view.state === 'held';
      if (held) await new Promise((resolve) => setTimeout(resolve, 3_000));
      view = held
        ? await request<IntentView>('POST', `${d.base}/intents?wait=10s`, envelope, 30_000)
        : await request<IntentView>('GET', `${d.base}/intents/${digest}?wait=10s`, undefined, 30_000);
      report({ step: 'answered', at: Date.now(), sent, view });
    }
  } catch (e) {
    report({ step: 'failed', problem: asProblem(e) });
  }
  for (const r of d.all()) if (r.users > 0) void r.load();
}
