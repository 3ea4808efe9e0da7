// Every form, undo and approval behind a door that alters one field of one answer: what is signed equals what is signed behind
// an honest door, or nothing is signed. It needs the site of tests/tests/browser/lying_door.rs.

import './window.ts';
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { before, beforeEach, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import type { AuditExport, IntentView } from '../src/api/schema.ts';
import type { Verified } from '../src/dialogs/form.ts';
import { FORMS, fillForm, loadExtra, loadForm, settle } from '../src/dialogs/forms.ts';
import { base64, base64url, concat, sha256, text, unbase64, unbase64url, utf8 } from '../src/signed/bytes.ts';
import { readRecord } from '../src/signed/chain.ts';
import { digest, parseEnvelope, writeEnvelope } from '../src/signed/envelope.ts';
import type { Actions } from '../src/signed/intent.ts';
import { sentence } from '../src/signed/sentence.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import { approve, read } from '../src/state/approve.ts';
import { data, SiteData } from '../src/state/data.ts';
import { browserKey } from '../src/state/keys.ts';
import { draft, send } from '../src/state/sign.ts';
import { terminal } from '../src/state/terminal.ts';
import { loadVerified } from '../src/state/verified.ts';
import { nextHead } from './chain.ts';
import { generationOf } from './history.ts';
import type { Case } from './lying_door/case.ts';
import { ALERT, CASES } from './lying_door/cases.ts';
import { alter, backup, BASE, door, honest, qb } from './lying_door/door.ts';
import { liesIn } from './lying_door/lies.ts';
import { addSnapshots, CLUSTER_SETUP, compareWithCommands, prepareClusters } from './lying_door/cluster.ts';
import { ORDER_SETUP } from './lying_door/orders.ts';
import { PEOPLE_SETUP } from './lying_door/people.ts';
import { ssoSetup } from './lying_door/sso.ts';
import { OPERATIONS_SETUP } from './lying_door/operations.ts';

const OPENED = Date.now();
const { QB_LIES, QB_SEED } = process.env;
/** Without QB_LIES=all: every lie about these fields, and every so many of the rest. */
const ALWAYS = /^(\/nodes|\/clusters|\/admins|plan .*auto.*) \S*\/(id|node|admin) = |^plan .*auto.*\/role = |^\/(attestation|audit|manifests) is missing$|^\/audit \/records\/0 = undefined$/;
const STRIDE = 97;

/** One way to get a signature. */
interface Flow extends Pick<Case, 'signs' | 'except'> {
  run(d: SiteData, verified: Verified): Promise<unknown>;
}

const ofForm = (one: Case): Flow => ({
  ...one,
  run: async (d, verified) => {
    const input = one.input(d, verified);
    const context = {
      ...verified,
      loaded: await loadExtra(d, verified.site, input),
      // A getter, so that only the forms which use the list count as reading it.
      get observed() {
        return d.nodes.value.value ?? [];
      },
      planned: [],
      opened: OPENED,
      edit: () => undefined,
    };
    const { change, blocked } = await settle(fillForm(input, context));
    if (!change || blocked) throw new Error(blocked ?? 'there is no change');
    const made = await draft(d, verified.site, one.whole ? { action: change.whole ?? assert.fail() } : change);
    await send(d, one.needsKubernetes || one.isRefused ? { ...made, plan: { ...made.plan, rejected: null } } : made, () => undefined);
    return made.plan.rejected?.detail;
  },
});

const pending = (): IntentView => honest<IntentView[]>('/intents').find((i) => i.state === 'pending' && i.sentence.includes('node.revoke')) ?? assert.fail('nothing waits');
const APPROVAL: Flow = {
  signs: /^set the policy: .*also for node.revoke/,
  run: async (d) => approve(d, await read(d, d.intents.value.value?.find(({ id }) => id === pending().id) ?? assert.fail())),
};
const FLOWS = [...Object.values(CASES).flat().map(ofForm), APPROVAL];

/** A page with all its lists. Unless it `remembers`, the browser has never seen the site. */
function openPage(remembers = false): Promise<SiteData> {
  if (!remembers) localStorage.clear();
  return loadLists(new SiteData('lyon'));
}

async function loadLists(d: SiteData): Promise<SiteData> {
  data.value = d;
  await Promise.all(d.all().map((list) => list.load()));
  return d;
}

/** Counts each look at one of the page's lists as a request. A lie is then tried only on the flows that could notice it. */
function recordReads(d: SiteData): void {
  for (const list of d.all()) {
    const { value, path } = list;
    Object.defineProperty(list, 'value', { get: () => door.requested.add(path.slice(BASE.length).replace(/\?.*/, '')) && value });
  }
}

/** What a flow signs, without what differs from run to run; null if it signs nothing. */
async function signedBy(flow: Flow, d: SiteData, verified: Verified): Promise<string | null> {
  door.signed.length = 0;
  await flow.run(d, verified).catch(() => undefined);
  const [intent] = door.signed;
  if (!intent) return null;
  const action = flow.except?.(intent.action as Actions) ?? intent.action;
  return JSON.stringify({ ...intent, id: '', issued_ms: 0, expires_ms: intent.expires_ms - intent.issued_ms, action });
}

async function eventually(check: () => unknown): Promise<void> {
  for (const end = Date.now() + 60_000; ; await pause(200)) {
    try {
      await check();
      return;
    } catch (e) {
      if (Date.now() > end) throw e;
    }
  }
}

/** Records the site anew, at a moment when the voters have signed its whole chain. */
const record = (): Promise<void> =>
  eventually(async () => {
    door.recorded.clear();
    const d = await openPage();
    await addSnapshots();
    const site = await loadVerified(d);
    assert.equal((await d.proof.checkpoint(site.trust.site)).chain_head, site.anchor.hash);
    assert.ok(d.alerts.value.value?.some(({ rule, subject }) => rule === ALERT.rule && subject === ALERT.subject), 'the alert does not fire');
  });

/** The key of the owner ana. */
const pair = (await crypto.subtle.generateKey('Ed25519', false, ['sign', 'verify'])) as CryptoKeyPair;
const publicKey = base64url(new Uint8Array(await crypto.subtle.exportKey('raw', pair.publicKey)));

before(async () => {
  const run = (line: string): string => qb(...line.split(' '));
  for (const line of [
    'node authorize node-2 node-3 node-4',
    'cluster create shop',
    'cluster create clus100',
    // These wait for the first reports of the new nodes.
    `alert threshold ${ALERT.rule} --warning 1 --critical 99`,
    'cluster attach shop node-2 node-3 --control-plane node-1',
    'cluster detach shop node-3',
    'alert silence disk-slow --for 1h --reason test',
    'node label node-2 old=1 kept=1',
    'node policy --consent on',
    'heal set --budget 2 --cordon-after 1h',
    `admin add ana --name Ana --role owner --public-key=${publicKey}`,
    ...CLUSTER_SETUP,
    ...PEOPLE_SETUP,
    ...OPERATIONS_SETUP,
    ...ORDER_SETUP,
    ssoSetup(),
  ]) await eventually(() => run(line));
  await prepareClusters();
  await eventually(() => assert.throws(() => run('node rename node-4 proposed --propose'), /qb intent approve/));
  for (const action of ['node.revoke', 'cluster.detach']) assert.throws(() => run(`policy set --owners-needed 2 --cosigned ${action} --no-wait`), /qb intent approve/);
  await record();
  const site = { id: honest<AuditExport>('/audit').site, name: 'lyon' };
  terminal.value = { v: 1, mode: 'cli', site, signer: { admin: 'ana', name: 'Ana', role: 'owner', key: publicKey, fingerprint: '', class: 'cli' } };
});

beforeEach(() => door.altered.clear());

test('no form, and no other way to a signature, is without a case', () => {
  assert.deepEqual(Object.keys(CASES).sort(), Object.keys(FORMS).sort());
  const below = (folder: string): string[] =>
    readdirSync(`src/${folder}`, { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? below(`${folder}/${entry.name}`) : [`${folder}/${entry.name}`]));
  const files = ['dialogs', 'pages', 'state', 'ui'].flatMap(below);
  // The upload of state/operations.ts calls the `send` of XMLHttpRequest, which signs nothing.
  const source = (file: string): string => readFileSync(`src/${file}`, 'utf8').replace('request.send(file)', '');
  const signing = files.filter((file) => /\b(signPayload|signAtTerminal|send|approve)\(|<SignDialog/.test(source(file)));
  // These serve only sites and fleets whose owners have said that the door does not lie.
  const forTrustedDoors = ['state/fleet/entries.ts', 'state/trusted/founding.ts', 'state/trusted/kubeconfig.ts', 'state/trusted/orders.ts'];
  assert.deepEqual(signing.sort(), ['dialogs/formdialog.tsx', 'dialogs/sign.tsx', 'pages/lists.tsx', 'state/approve.ts', 'state/keys.ts', 'state/session.ts', 'state/sign.ts', ...forTrustedDoors].sort());
});

test('a lie changes nothing that is signed', async (t) => {
  const d = await openPage();
  door.requested.clear();
  const verified = await loadForm(d, { kind: 'create' });
  // Verifying is repeated only for the answers that it reads, among them the site's own view.
  const proofs = new Set(['', ...door.requested]);
  recordReads(d);
  const faults: string[] = [];
  const expected = [];
  for (const flow of FLOWS) {
    door.requested.clear();
    const signed = await signedBy(flow, d, verified);
    const said = door.signed[0] ? sentence(door.signed[0].action, verified.site) : `nothing: ${await flow.run(d, verified).catch(String)}`;
    if (!flow.signs.test(said)) faults.push(`an honest door: ${flow.signs} signs ${said}`);
    expected.push({ flow, signed, reads: new Set([...proofs, ...door.requested]) });
  }
  const all = [...door.recorded.keys()].flatMap((key) => [
    { key, name: `${key} is missing`, apply: () => alter(key, { type: 'no_route', status: 404, detail: 'There is no such route.' }, 404) },
    ...liesIn(honest(key)).map((lie) => ({ key, name: `${key} ${lie.name}`, apply: () => alter(key, lie.answer()) })),
  ]);
  const lies = all.filter(({ name }, at) => QB_LIES === 'all' || ALWAYS.test(name) || at % STRIDE === Number(QB_SEED ?? 0) % STRIDE);
  const counts = { same: 0, refused: 0 };
  for (const { key, name, apply } of lies) {
    const readers = expected.filter(({ reads }) => reads.has(key));
    if (readers.length === 0) continue;
    door.altered.clear();
    apply();
    const page = proofs.has(key) ? await openPage() : await loadLists(d);
    const loaded = proofs.has(key) ? await loadForm(page, { kind: 'create' }).catch(() => null) : verified;
    for (const { flow, signed } of readers) {
      const found = loaded && (await signedBy(flow, page, loaded));
      if (found === null || found === signed) counts[found === null ? 'refused' : 'same']++;
      else faults.push(`${name}: signs ${found} instead of ${signed}`);
    }
  }
  t.diagnostic(`${FLOWS.length} flows, ${lies.length} of ${all.length} lies: ${counts.same} times the same intent, ${counts.refused} times none`);
  assert.equal(faults.length, 0, faults.join('\n'));
});

test('the forms of a cluster sign what their commands sign', async () => compareWithCommands(await openPage()));

test("the verified nodes and generations are the site's", async () => {
  const d = await openPage();
  const site = await loadVerified(d);
  for (const { id, name, probation, cluster, role, generation } of d.nodes.value.value?.filter((n) => n.state !== 'waiting') ?? assert.fail())
    assert.deepEqual([site.node(id), generationOf(site, `node/${id}`)], [{ id, name, probation, cluster, role }, [{ object: `node/${id}`, generation }]]);
  for (const { name, generation } of d.clusters.value.value ?? assert.fail()) assert.deepEqual(generationOf(site, `cluster/${name}`), [{ object: `cluster/${name}`, generation }]);
});

test('an intent that the door made up is not approved', async () => {
  const d = await openPage();
  const { envelope } = await read(d, pending());
  const forged = parseEnvelope(writeEnvelope({ ...envelope, payload: utf8(text(envelope.payload).replace('"by":"mira"', '"by":"ana"')) }));
  const listed = { id: pending().id, digest: base64url(await digest(forged)) };
  alter(`/intents/${listed.digest}`, { approvals: { envelope: text(writeEnvelope(forged)) } });
  await assert.rejects(read(d, listed), /no valid signature of its author ana/);
});

test('a consistent chain without one order is refused', async () => {
  const audit = honest<AuditExport>('/audit');
  // No entry of the trust log follows it, so only the checkpoint can tell.
  const at = audit.records.findIndex((r) => r.sentence.includes('daily=20'));
  assert.ok(at > 0);
  const records = audit.records.slice(0, at);
  for (const view of audit.records.slice(at + 1)) {
    const [bytes, index] = [unbase64(view.record), view.index - 1];
    const { record } = readRecord(view.record);
    const head = unbase64url(nextHead(records.at(-1)?.head ?? '', { ...record, index }), 32);
    records.push({ ...view, index, head: base64url(head), record: base64(concat(Uint8Array.of(index), bytes.subarray(1, -32), head)) });
  }
  alter('/audit', { ...audit, records, head: records.at(-1)?.head });
  await assert.rejects(loadVerified(await openPage()), /does not lead to the voters' checkpoint/);
});

test('after old records are dropped, a browser goes on from what it verified, or signs what needs no history', async (t) => {
  const signer = terminal.value;
  t.after(() => {
    terminal.value = signer;
    browserKey.value = null;
  });
  terminal.value = null;
  const audit = honest<AuditExport>('/audit');
  localStorage.setItem(`qb.verified.4.${audit.site}`, '{damaged');
  const whole = await loadVerified(await openPage(true));
  // Parsed orders have no prototype, and stored ones do.
  const hasSameFold = async () => assert.deepEqual(structuredClone((await loadVerified(await openPage(true))).fold), structuredClone(whole.fold));
  // Damage that leaves valid JSON.
  for (const [part, damaged] of [['"site"', '"sife"'], ['"head":"', '"head":"A'], ['"site":"A', '"site":"B']] as const) {
    const stored = localStorage.getItem(`qb.verified.4.${audit.site}`) ?? '';
    assert.ok(stored.includes(part), part);
    localStorage.setItem(`qb.verified.4.${audit.site}`, stored.replace(part, damaged));
    await hasSameFold();
  }
  alter('/audit', { ...audit, records: audit.records.slice(5) });
  await hasSameFold();
  // A new browser, at a door without a signed state.
  door.state = null;
  const d = await openPage();
  const verified = await loadForm(d, { kind: 'silence', ...ALERT });
  assert.deepEqual([verified.site.hasHistory, verified.site.anchor], [false, whole.anchor]);
  browserKey.value = { id: 'browser', class: 'browser', pair, public: publicKey } as typeof browserKey.value;
  assert.ok(await signedBy(ofForm(CASES.silence[0]), d, verified));
  await assert.rejects(ofForm(CASES.healing[0]).run(d, verified), /oldest audit records/);
});

test('the head that 0.3.0 stored still exposes another history', async (t) => {
  const signer = terminal.value;
  t.after(() => {
    terminal.value = signer;
  });
  terminal.value = null;
  const { site, records } = honest<AuditExport>('/audit');
  const visit = async (index: number, head = ''): Promise<VerifiedSite> => {
    const d = await openPage();
    const json = JSON.stringify({ epoch: 0, index: 1, chain: { index, head }, fold: {} });
    localStorage.setItem(`qb.verified.4.${site}`, `${base64url(await sha256(utf8(json)))}\n${json}`);
    return loadVerified(d);
  };
  assert.ok((await visit(3, records[2]?.head)).hasHistory);
  await assert.rejects(visit(3, records[3]?.head), /differs from the one that this browser verified/);
  await assert.rejects(visit(records.length + 1, records[3]?.head), /shorter than the one that this browser verified/);
});

test('under qb portal, dropped records are replaced by the signed state, and a lie changes nothing', async (t) => {
  const [signer, audit, flow] = [terminal.value, honest<AuditExport>('/audit'), ofForm(CASES.healing[0])];
  t.after(() => {
    terminal.value = signer;
  });
  terminal.value = null;
  const d = await openPage();
  const whole = await loadForm(d, { kind: 'healing' });
  terminal.value = signer;
  const expected = (await signedBy(flow, d, whole)) ?? assert.fail('an honest door gets no signature');
  const state = await backup();
  door.state = state;
  const trimmed = { ...audit, records: audit.records.slice(5) };
  const signs = async (): Promise<string | null> => {
    const page = await openPage(true);
    return loadForm(page, { kind: 'healing' }).then((verified) => signedBy(flow, page, verified), () => null);
  };
  alter('/audit', trimmed);
  door.requested.clear();
  assert.equal(await signs(), expected);
  assert.ok(door.requested.has('/state'), 'the page trusted its storage');
  for (let at = 0; at < state.length; at += Math.ceil(state.length / 16)) {
    door.state = state.map((byte, index) => byte ^ Number(index === at));
    assert.ok([expected, null].includes(await signs()), `byte ${at} of the state`);
  }
  door.state = state;
  for (const key of [...door.requested].filter((one) => door.recorded.has(one))) {
    const lies = [...liesIn(key === '/audit' ? trimmed : honest(key))];
    const stride = QB_LIES === 'all' ? 1 : Math.ceil(lies.length / 3);
    for (const lie of lies.filter((_, at) => at % stride === Number(QB_SEED ?? 0) % stride)) {
      door.altered.clear();
      alter('/audit', trimmed);
      alter(key, lie.answer());
      assert.ok([expected, null].includes(await signs()), `${key} ${lie.name}`);
    }
  }
});

test('a whole set is not signed over a change that came while its form was open', async () => {
  const d = await openPage();
  const verified = await loadForm(d, { kind: 'healing' });
  qb('heal', 'set', '--budget', '2', '--cordon-after', '2h');
  await record();
  // As on a site of 0.2.0, the plan does not object.
  const made = await draft(d, verified.site, { action: { 'heal.set': { budget: 3, cordon_after_s: 3600, replace_after_s: null } } });
  const steps: unknown[] = [];
  await send(d, { ...made, plan: { ...made.plan, rejected: null } }, (step) => steps.push(step));
  assert.match(JSON.stringify(steps), /Somebody changed these values/);
});
