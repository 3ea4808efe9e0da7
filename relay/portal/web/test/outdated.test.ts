// What the pages of a site say when it cannot be reached, and which site their commands name.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import type { ClusterView, Event, NodeView, SiteView } from '../src/api/schema.ts';
import { now, route } from '../src/state/app.ts';
import { withSite } from '../src/state/commands.ts';
import { data, SiteData } from '../src/state/data.ts';
import { assess, survivesOneLoss, tolerance } from '../src/state/health.ts';
import { ActionsPage } from '../src/pages/actions.tsx';
import { AddPage } from '../src/pages/add.tsx';
import { PolicyPage } from '../src/pages/policy.tsx';
import { Page } from '../src/ui/page.tsx';
import { siteTone } from '../src/ui/sitetone.ts';

const KEY = 'A'.repeat(43);
const HOSTS = ['h1', 'h2', 'h3'];
const SILENT = { code: 'node.silent', text: 'does not report' };
const PATHS = ['site', 'site/mesh', 'nodes', 'nodes/h1', 'clusters', 'alerts', ...['overview', 'nodes', 'topology', 'access'].map((tab) => `clusters/prod/${tab}`)];

function cluster(silent: string[] = [], done = 'join'): ClusterView {
  const members = HOSTS.map((host) => ({ node: host, host, role: 'control-plane', done, unwell: [], work: null, waiting_on: silent.includes(host) ? SILENT : null }));
  return { name: 'prod', state: 'ready', since: 0, bundle: KEY, endpoint: 'h1:6443', members, version: '1.36.0', stages: [], addons: [], kubernetes: { troubles: [] }, waiting_on: null } as unknown as ClusterView;
}

/** A healthy site, as a door showed it `fetchedAgo` milliseconds ago. */
function show(fetchedAgo: number, waits: object[]): void {
  const d = new SiteData('lyon');
  const voters = HOSTS.map((host) => ({ node: host, host, connected: true, leader: host === 'h1' }));
  d.site.value.value = { id: KEY, name: 'lyon', founded: true, door: { host: 'h1' }, head: { index: 0, hash: KEY }, voters, leader: 'h1', may_fail: 1, relays: [], counts: {}, waiting_on: waits } as unknown as SiteView;
  d.site.at.value = now.value - fetchedAgo;
  const node = { state: 'attached', cluster: 'prod', role: 'control-plane', since: 0, words: '', fingerprint: '', roles: ['voter'], labels: [], quarantine: [], maintenance: [], facts: null, report_age_ms: 400, waiting_on: null };
  d.nodes.value.value = HOSTS.map((name) => ({ ...node, id: name, name }) as unknown as NodeView);
  d.clusters.value.value = [cluster()];
  d.alerts.value.value = [];
  d.bundles.value.value = [];
  d.admins.value.value = [];
  data.value = d;
}

function html(path: string): string {
  const [page = '', object = null, tab = null] = path.split('/');
  route.value = { ...route.value, page, object, tab };
  // The mesh's legend is the same in every state.
  return render(createElement(Page, {})).replace(/<span class="legend.*?<\/span>/, '');
}

test('no page shows a site that cannot be reached as healthy', () => {
  const healthy = (): string[] => PATHS.filter((path) => /t-ok|m-vote|3 of 3|3 <small>of 3|1 ready|survives the loss|Nothing (is firing|needs)|>connected<|<h2>Now</.test(html(path)));
  show(0, []);
  assert.deepEqual(healthy(), PATHS);
  show(0, [{ code: 'relay.stale', since: now.value - 180_000, clears: 'itself' }]);
  assert.deepEqual(healthy(), [], 'the relay has no connection to the site');
  show(180_000, []);
  assert.deepEqual(healthy(), [], 'the door does not answer');
});

test('a cluster survives a loss only if that was checked and nothing is down', () => {
  const verdict = (losses: object | null, silent: string[] = [], unreached = false): boolean | null => {
    const c = { ...cluster(silent), kubernetes: { troubles: [], losses } } as unknown as ClusterView;
    return survivesOneLoss(c, assess(c, [], unreached));
  };
  const none = { nodes: [] };
  assert.deepEqual([verdict(none), verdict({ nodes: [{}] }), verdict(null), verdict(none, ['h2']), verdict(none, [], true)], [true, false, null, null, null]);
});

test('a site opens on its clusters, and has voters and terms a level below', () => {
  show(0, []);
  assert.match(html('site'), /Needs your attention.*href="[^"]*clusters.prod"/);
  assert.doesNotMatch(html('site'), /Leader|term |class="mesh/);
  assert.match(html('site/mesh'), /Leader.*term .*class="mesh/);
});

test('fault tolerance counts the control plane nodes that work, and names the others', () => {
  assert.deepEqual([[], ['h2'], ['h2', 'h3']].map((silent) => tolerance(cluster(silent), false).tone), ['ok', 'act', 'bad']);
  assert.match(tolerance(cluster(['h2', 'h3']), false).text, /no healthy majority: h2, h3 are/);
  assert.equal(tolerance(cluster([], 'upgrade'), false).tone, 'ok');
  assert.equal(tolerance(cluster([], 'prepare'), false).tone, 'idle');
});

test('every command on a page names its site', () => {
  show(0, []);
  (data.value as SiteData).events.value = [{ seq: 1, at: 0, kind: 'intent', subject: 'fleet order 6', text: 'waits: qb node list' } as Event];
  route.value = { ...route.value, query: new URLSearchParams('show=site') };
  assert.match(html('events'), /fleet order 6 <.b>waits: qb --site lyon node list/);
  const pages = [...PATHS, 'clusters/prod/upkeep', 'events', 'bundles', 'keys'].map(html).join() + [ActionsPage, AddPage, PolicyPage].map((page) => render(createElement(page, {}))).join();
  assert.match(pages, /qb --site lyon kubectl prod -- get nodes/);
  assert.deepEqual(pages.match(/<code>qb (?!--site lyon |release |fleet )[^<]*/g), null);
});

test('the site is added to commands in sentences, once, and to nothing else', () => {
  for (const marked of [
    'qb @agent list, or qb @agent stop',
    "push the add-on's bundle (`qb @bundle push FILE`), or the site's",
    "qb @alert silence --reason 'see qb node list --site x'",
    'qb @node list, then qb node list --site nice',
    'qb --site nice node list; qb cluster list --all-sites; qb fleet status; qb site create NAME',
    'qb keeps retrying; restart the qb agent; qb-agent enroll FILE; du /var/lib/qb backup',
  ])
    assert.equal(withSite(marked.replaceAll('@', ''), 'lyon'), marked.replaceAll('@', '--site lyon '));
  assert.equal(withSite('qb site status', 'x; reboot'), 'qb --site SITE site status');
  assert.equal(withSite('qb site status', null), 'qb site status');
});

test('a leader without a majority is not shown as the leader', () => {
  const site = { founded: true, leader: 'h1', counts: {}, waiting_on: [{ code: 'site.leader' }] } as unknown as SiteView;
  assert.deepEqual(siteTone(site, false), ['bad', 'no leader']);
});
