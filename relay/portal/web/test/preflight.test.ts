// Preflight: what a cell says, which names stay, where a key leads, what changed; and the page of a run.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import type { Finding, PortWord, PreflightPair, PreflightPort, PreflightRun, PreflightView } from '../src/api/schema.ts';
import { PreflightPage } from '../src/pages/preflight.tsx';
import { route } from '../src/state/app.ts';
import { data, SiteData } from '../src/state/data.ts';
import { cells, changes, clockOf, hostNames, move, named, order, portName, requestFor, roundTrip, spoken, subjectOf, worstPorts } from '../src/state/preflight.ts';

const PORTS: PreflightPort[] = [{ proto: 'tcp', port: 6443, service: 'API server' }, { proto: 'udp', port: 8472, service: 'pod network' }];
type Heard = number | PortWord | null;

/** A run of `n` hosts; `heard` tells what is not 300 microseconds. */
function run(n: number, heard: (from: number, to: number, port: number) => Heard | undefined = () => undefined, more: Partial<PreflightView> = {}): PreflightView {
  const nodes = Array.from({ length: n }, (_, i) => ({ node: `${i}`.padStart(43, 'A'), host: `dc-${String(i).padStart(3, '0')}`, zone: `hall-${i % 2}`, role: 'control-plane' as const, serving: false, answered: true, busy: [] }));
  const matrix: PreflightPair[] = [];
  for (let from = 0; from < n; from++)
    for (let to = 0; to < n; to++) {
      if (from === to) continue;
      const ports = PORTS.map((_, p) => heard(from, to, p) ?? (heard(from, to, p) === null ? null : 300));
      const word = ports.find((p) => typeof p === 'string') ?? null;
      matrix.push({ from, to, ports, word: word as PortWord | null, rtt_us: ports.some((p) => typeof p === 'number') ? 300 : null, lost: 0, mtu: 1500, ahead_ms: to === 1 ? 40 : 0 });
    }
  return { findings: [], hosts: n, pairs: n * (n - 1), probes: n * (n - 1) * 2, ms: 900, run: 'r2', running: false, answered: 0, began: Date.now(), cause: 'asked', driver: 'rehearsal', cluster: null, nodes, ports: PORTS, matrix, missing: [], since_clean: null, ...more };
}

const finding = (subject: string, code = 'NET-CLOCK', severity: Finding['severity'] = 'warning'): Finding => ({ code, severity, subject, text: 'is 40 ms ahead', found: '40 ms', wanted: 'less than 20 ms', remedy: 'on dc-001: systemctl enable --now chronyd' });

test('a cell: the round trip when all ports pass, else the word; never green without an answer', () => {
  const words: [PortWord, string, string][] = [['busy', 'busy', 'bad'], ['refused', 'refuse', 'bad'], ['dropped', 'drop', 'bad'], ['one-way', 'one way', 'bad'], ['mtu', 'MTU', 'act'], ['wrong-host', 'wrong host', 'bad'], ['silent', 'silent', 'idle']];
  for (const [word, text, tone] of words) {
    const cell = cells(run(2, (from, _, p) => (from === 0 && p === 1 ? word : undefined)), null)[0]?.[1];
    assert.deepEqual([cell?.text, cell?.tone], [text, tone]);
    assert.match(cell?.description ?? '', /^8472\/udp /);
  }
  const clean = cells(run(2), null)[0]?.[1];
  assert.deepEqual(clean, { tone: 'ok', text: '0.3', description: 'all ports pass, 0.3 ms' });
  const gone = { ...run(2), matrix: [] };
  assert.equal(cells(gone, null)[0]?.[1]?.tone, 'idle', 'a pair that nobody told');
  assert.equal(cells({ ...gone, running: true }, null)[0]?.[1]?.tone, 'wait', 'not yet');
  const half = run(2, (_, __, p) => (p === 1 ? null : undefined));
  assert.equal(cells({ ...half, running: true }, null)[0]?.[1]?.tone, 'wait', 'a port may yet fail');
  assert.equal(cells(half, null)[0]?.[1]?.tone, 'ok', 'the role has no such port');
  assert.equal(cells(half, 1)[0]?.[1]?.description, 'not checked');
  assert.equal(cells(run(2, () => 'new-word' as PortWord), null)[0]?.[1]?.text, 'new-word', 'a word of a newer door');
});

test('what is wrong between two hosts but not with a port has a word too', () => {
  const cell = cells(run(2, undefined, { findings: [finding('dc-000 > dc-001'), finding('dc-001')] }), null)[0]?.[1];
  assert.deepEqual(cell, { tone: 'act', text: 'clock', description: 'is 40 ms ahead' });
  assert.equal(spoken(cell as never), 'clock: is 40 ms ahead');
  const worse = run(2, undefined, { findings: [finding('dc-000 > dc-001', 'NET-LOSS', 'error'), finding('dc-000 > dc-001')] });
  assert.equal(cells(worse, null)[0]?.[1]?.text, 'loss', 'errors come first');
});

test('a large matrix names the closed machine, not all who knocked', () => {
  const closed = named(cells(run(30, (_, to) => (to === 7 ? 'dropped' : undefined)), null));
  assert.deepEqual([[...closed.from], [...closed.to]], [[], [7]]);
  const mute = named(cells(run(30, (from) => (from === 7 ? 'silent' : undefined)), null));
  assert.deepEqual([[...mute.from], [...mute.to]], [[7], []]);
  const one = named(cells(run(30, (from, to) => (to === 7 || (from === 2 && to === 9) ? 'dropped' : undefined)), null));
  assert.deepEqual([[...one.from], [...one.to].sort()], [[2], [7, 9]]);
  const many = named(cells(run(30, (from, to) => (to < 20 || from === 25 ? 'dropped' : undefined)), null));
  assert.deepEqual([[...many.from], many.to.size], [[25], 20], 'closed columns do not name all rows');
  assert.equal(named(cells({ ...run(30), matrix: [], running: true }, null)).from.size, 0, 'what is not known yet is no findings');
});

test('order: as it comes, by zone where cells have no text', () => {
  assert.deepEqual(order(run(4).nodes), [0, 1, 2, 3]);
  const places = order(run(26).nodes);
  assert.deepEqual(places.slice(0, 3), [0, 2, 4]);
  assert.deepEqual(places.slice(13, 15), [1, 3]);
});

test('keys lead over the diagonal and never out', () => {
  const table: [number, number, string, [number, number] | null][] = [
    [0, 1, 'ArrowRight', [0, 2]],
    [0, 1, 'ArrowLeft', [0, 1]],
    [0, 1, 'ArrowUp', [0, 1]],
    [0, 1, 'ArrowDown', [2, 1]],
    [1, 0, 'ArrowRight', [1, 2]],
    [3, 2, 'ArrowRight', [3, 2]],
    [0, 3, 'Home', [0, 1]],
    [1, 3, 'Home', [1, 0]],
    [3, 0, 'End', [3, 2]],
    [0, 1, 'r', null],
  ];
  for (const [row, column, key, to] of table) assert.deepEqual(move(row, column, key, 4), to, `${row},${column} ${key}`);
});

test('numbers, names and ports', () => {
  assert.deepEqual([40, 96, 300, 9_940, 21_400].map(roundTrip), ['0.04', '0.1', '0.3', '9.9', '21']);
  assert.deepEqual(PORTS.map(portName), ['6443', '8472/udp']);
  assert.deepEqual(worstPorts(run(3, (_, __, p) => (p === 1 ? 'dropped' : undefined))), [1, 0]);
  const twins = run(3).nodes.map((n, i) => ({ ...n, node: `${i}bcdefghijk`, host: i === 2 ? 'b' : 'a' }));
  assert.deepEqual(hostNames(twins), ['a (0bcdefgh)', 'a (1bcdefgh)', 'b']);
  assert.equal(clockOf(run(5), 1), 40);
  assert.equal(clockOf(run(5), 2), 0, 'one wrong clock is one host');
  assert.equal(clockOf(run(1), 0), null);
});

test('what a run is about, and how the next one is asked for', () => {
  assert.equal(subjectOf({ driver: 'kubeadm', cluster: null }), 'pool:kubeadm');
  assert.equal(subjectOf({ driver: 'kubeadm', cluster: 'clus100' }), 'clus100');
  assert.deepEqual(requestFor('pool:kubeadm', []), { nodes: [], driver: 'kubeadm' });
  assert.deepEqual(requestFor('clus100', [{ name: 'clus100', driver: 'kubeadm' }]), { nodes: [], driver: 'kubeadm', cluster: 'clus100' });
});

test('changes: one line for what became of many in one way', () => {
  const change = (subject: string, what: string, before: string, now: string) => ({ subject, what, before, now });
  const lines = changes({ run: 'r1', at: 0, changes: [...['a', 'b', 'c', 'd'].map((s) => change(s, 'kernel', '6.11', '6.12')), change('a', 'kernel', '6.12', '6.13'), change('a', 'swap', '', '8 GiB'), change('b', 'swap', '8 GiB', '')] });
  assert.deepEqual(lines, [
    { sign: '~', who: 'a, b, c and 1 more', what: 'kernel: 6.11 → 6.12' },
    { sign: '~', who: 'a', what: 'kernel: 6.12 → 6.13' },
    { sign: '+', who: 'a', what: 'swap: 8 GiB' },
    { sign: '-', who: 'b', what: 'swap: 8 GiB' },
  ]);
});

/** The page of a site whose newest run is this one. */
function page(view: PreflightView | null, query = ''): string {
  const d = new SiteData('lyon');
  d.nodes.value.value = [];
  d.preflight.value = view;
  const brief = (v: PreflightView): PreflightRun => ({ run: 'r2', running: v.running ?? false, began: 1, ms: v.ms, cause: 'asked', driver: 'rehearsal', cluster: null, hosts: v.hosts, errors: 0, warnings: 0 });
  d.preflights.value.value = view ? [brief(view)] : [];
  data.value = d;
  route.value = { ...route.value, site: 'lyon', page: 'preflight', query: new URLSearchParams(query) };
  const html = render(createElement(PreflightPage, {}));
  data.value = null;
  return html.replace(/\u00a0/g, ' ');
}

test('the page: never run, clean, running, with parts that are not known', () => {
  assert.match(page(null), /It takes about a second and changes nothing/);
  assert.match(page(run(7)), /No findings\. 7 hosts, 42 pairs, 84 probes in 0\.9 s\./);
  assert.match(page({ ...run(7), hosts: 0 }), /There were no machines to check\./);
  const half = page({ ...run(7), running: true, answered: 41, matrix: run(7).matrix.slice(0, 20) });
  assert.match(half, /41 of 84 probes/);
  assert.doesNotMatch(half, /no findings/i);
  assert.match(page({ ...run(7), findings: [finding('dc-001')] }), /systemctl enable --now chronyd/);
  const unsure = page({ ...run(7), missing: [{ subject: 'dc-003', text: 'swap: nobody answers' }] });
  assert.match(unsure, /t-idle.*1 not known.*among the known results/s);
  assert.doesNotMatch(unsure, /class="t-ok"/);
});

test('the page: a pair with its ports, one port, and what changed', () => {
  const view = run(7, (from, to, p) => (from === 2 && to === 5 && p === 1 ? 'one-way' : undefined), { since_clean: { run: 'r1', at: 1, changes: [{ subject: 'dc-005', what: 'firewall', before: 'off', now: 'on' }] } });
  assert.match(page(view), /aria-label="dc-002 to dc-005, one way: 8472\/udp closed, but open in the other direction"/);
  const pair = page(view, 'pair=dc-002:dc-005&diff=1');
  assert.match(pair, /dc-002 to dc-005<\/b>/);
  assert.match(pair, /8472\/udp one way/);
  assert.match(pair, /firewall: off → on/);
  assert.equal(page(view, 'port=6443').match(/class="bad"/g), null);
  assert.equal(pair.match(/tabindex="0"/g)?.length, 1, 'one stop of the Tab key');
});

test('a hundred hosts: a cell for every pair, without text', () => {
  const view = run(100, (_, to) => (to === 7 ? 'dropped' : undefined));
  const html = page(view);
  assert.equal(html.match(/<td class="(ok|bad)/g)?.length, 9_900);
  assert.doesNotMatch(html, />drop</);
  assert.equal(html.match(/<th[^>]*class="nm[^>]*><span>/g)?.length, 1);
});
