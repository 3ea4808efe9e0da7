// The plain orders for alerts, backup targets, maintenance and intents.

import { get } from '../../api/client.ts';
import type { AlertView, AuditExport, IntentView } from '../../api/schema.ts';
import { type Actions, DEFAULT_THRESHOLDS } from '../../signed/actions.ts';
import { base64url, utf8 } from '../../signed/bytes.ts';
import { readRecord } from '../../signed/chain.ts';
import { digest, type Envelope, parseEnvelope } from '../../signed/envelope.ts';
import { parseIntent } from '../../signed/intent.ts';
import { sentence, utc } from '../../signed/sentence.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { visible, visibleIn } from '../../signed/strict.ts';
import type { SiteData } from '../../state/data.ts';
import { type Choice, flags, namesAsChoices, type OrderSpec, type OrderSpecs } from './spec.ts';

export const ruleChoices = (): Choice[] => namesAsChoices(Object.keys(DEFAULT_THRESHOLDS));

const alertArgs = (a: Actions['alert.unsilence']): string[] => [...(a.rule ? [a.rule] : []), ...flags('--on', a.subject)];

/** The rules and subjects of the silences that last. `*` stands for all. */
function silences(site: VerifiedSite, now: number): { rule: string; subject: string }[] {
  return site.stored('alert.silence').flatMap(({ order }) => (order.until_ms > now ? { rule: order.rule ?? '*', subject: order.subject ?? '*' } : []));
}

/** Nobody signs alerts, so their times are the door's claim. A time only selects an occurrence of the chosen alert. */
const acknowledge: OrderSpec<Actions['alert.acknowledge'], AlertView[]> = {
  withoutHistory: true,
  load: async (d) => visibleIn(await get<AlertView[]>(`${d.base}/alerts`)).filter(({ resolved }) => resolved === null),
  unavailable: ({ loaded }) => (loaded.length > 0 ? null : 'No alert is firing.'),
  fields: {
    rule: { label: 'Alert', choices: ({ loaded }) => namesAsChoices(loaded.map(({ rule }) => rule)) },
    subject: {
      label: 'Node or cluster',
      choices: ({ loaded }, { rule }) => namesAsChoices(loaded.filter((alert) => alert.rule === rule).map(({ subject }) => subject)),
      empty: 'Choose the alert first.',
    },
  },
  derived: { since_ms: ({ loaded }, a) => loaded.find(({ rule, subject }) => rule === a.rule && subject === a.subject)?.since ?? 0 },
  command: 'qb alert ack',
  args: alertArgs,
};

/** Both the digest and the words come from the bytes, so a door cannot offer one intent under the description of another. */
async function intentChoice(envelope: Envelope, site: VerifiedSite): Promise<Choice> {
  const { action, by, issued_ms } = parseIntent(envelope.payload);
  return { value: base64url(await digest(envelope)), label: visible(sentence(action, site)), note: `by ${by}, ${utc(issued_ms)}` };
}

async function loadPending(d: SiteData, site: VerifiedSite): Promise<Choice[]> {
  const listed = (await get<IntentView[]>(`${d.base}/intents`)).filter(({ state }) => state === 'pending');
  const views = await Promise.all(listed.map((each) => get<IntentView>(`${d.base}/intents/${encodeURIComponent(each.digest)}`)));
  return Promise.all(views.flatMap(({ approvals }) => (approvals?.envelope ? intentChoice(parseEnvelope(utf8(approvals.envelope)), site) : [])));
}

/** The accepted intents of compromised keys that nobody has released, newest first. The plan says if the site no longer holds one. */
async function loadHeld(d: SiteData, site: VerifiedSite): Promise<Choice[]> {
  const held: Choice[] = [];
  for (let from = 1; site.hasHistory && site.trust.gone.size > 0 && from <= site.anchor.index; ) {
    const { records } = await get<AuditExport>(`${d.base}/audit?from=${from}&limit=500`);
    if (records.length === 0) break;
    for (const view of records) {
      const { record: { kind, outcome, digest: of }, body } = readRecord(view.record);
      if (outcome !== 1 || (kind !== 'intent' && kind !== 'approval')) continue;
      const envelope = parseEnvelope(body);
      const keys = envelope.signatures.map(({ keyid }) => keyid.slice(keyid.indexOf(':') + 1));
      if (site.isHeld({ digest: of, keys })) held.unshift(await intentChoice(envelope, site));
    }
    from = Math.max(from, records.at(-1)?.index ?? 0) + 1;
  }
  return held;
}

const ofIntent = (command: string, load: typeof loadHeld, empty: string): OrderSpec<{ intent: string }> => ({
  load,
  fields: { intent: { choices: ({ loaded }) => loaded as Choice[], empty } },
  command,
  args: (a) => ['--', a.intent],
});

export const OPERATION_ORDERS: OrderSpecs = {
  'alert.silence': {
    withoutHistory: true,
    fields: {
      rule: { label: 'Alert', placeholder: 'All alerts', choices: ruleChoices },
      subject: { label: 'Node or cluster', help: 'Leave it empty for all of them.' },
      until_ms: { label: 'Duration', initial: '4h' },
    },
    command: 'qb alert silence',
    args: (a, { opened }) => [...alertArgs(a), '--for', `${Math.ceil((a.until_ms - opened) / 60_000)}m`, '--reason', a.reason],
  },
  'alert.unsilence': {
    unavailable: ({ site, opened }) => (silences(site, opened).length > 0 ? null : 'No alert is silenced.'),
    fields: {
      rule: {
        label: 'Alert',
        placeholder: 'All alerts',
        choices: ({ site, opened }) => namesAsChoices(silences(site, opened).map(({ rule }) => rule).filter((rule) => rule !== '*')),
      },
      subject: {
        label: 'Node or cluster',
        placeholder: 'All of them',
        choices: ({ site, opened }, { rule = '*' }) => namesAsChoices(silences(site, opened).flatMap((s) => (s.rule === rule && s.subject !== '*' ? s.subject : []))),
      },
    },
    check: (a, { site, opened }) =>
      silences(site, opened).some((s) => s.rule === (a.rule ?? '*') && s.subject === (a.subject ?? '*')) ? null : 'Choose the alert and the subject that the silence names.',
    command: 'qb alert unsilence',
    args: alertArgs,
  },
  'alert.acknowledge': acknowledge as OrderSpec<Actions['alert.acknowledge']>,
  'alert.channel.remove': {
    fields: {
      name: { label: 'Channel', choices: ({ site }) => site.fold.operations.channels.map(({ order }) => ({ value: order.name, note: order.kind })), empty: 'The site has no channel.' },
    },
    warning: (_, site) => (site.fold.operations.channels.length === 1 ? 'This is the last channel of the site.' : null),
    command: 'qb alert channel remove',
    args: (a) => [a.name],
  },
  'backup.target.remove': {
    fields: {
      name: { label: 'Target', choices: ({ site }) => site.fold.operations.targets.map(({ order }) => ({ value: order.name, note: order.url })), empty: 'The site has no backup target.' },
    },
    warning: (_, site) => (site.fold.operations.targets.length === 1 ? "This is the last target. New backups will exist only on the site's machines." : null),
    command: 'qb backup target remove',
    args: (a) => [a.name],
  },
  'node.maintain.stop': {
    fields: {
      name: { label: 'Maintenance', choices: ({ site }) => site.fold.operations.maintenance.map(({ order }) => ({ value: order.name, note: order.task })), empty: 'No maintenance is ordered.' },
    },
    command: 'qb node halt',
    args: (a) => [a.name],
  },
  'intent.cancel': { ...ofIntent('qb intent withdraw', loadPending, 'No intent waits for signatures or for its turn.'), withoutHistory: true },
  'intent.release': {
    ...ofIntent('qb intent release', loadHeld, 'No intent of a compromised key is on hold.'),
    warning: () => 'A key that is now compromised signed this. Release it only if you know that its owner ordered it.',
  },
};
