// How long the first page takes in Chromium to show a verified fleet: `npm run build && npm run bench`.
// The relay is a mock on loopback with signed documents, so the times are those of the browser alone.

import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import test from 'node:test';
import { chromium } from 'playwright-core';
import { NOW, TestFleet, ZERO } from './fleet/documents.ts';

const ARGS = ['--no-sandbox', '--disable-gpu', '--disable-background-networking', '--disable-component-update'];

/** Shops of three machines. Some are dark or have an alert. */
async function shops(count: number): Promise<TestFleet> {
  const fleet = await TestFleet.of(...Array.from({ length: count }, (_, n) => `shop-${n}`));
  const nodes = [1, 2, 3].map((n) => ({ id: ZERO, name: `box-${n}`, voter: true, cluster: 'shop', role: 'control-plane' }));
  const addons = { traefik: { version: '3.6.0', digest: ZERO } };
  const clusters = [{ name: 'shop', driver: 'kubeadm', version: '1.36.2', state: 'ready', backup: NOW - 2e6, certificate_expires: NOW + 2e10, addons }];
  for (let n = 0; n < count; n++) {
    const alerts = n % 70 === 1 ? [{ rule: 'disk', critical: n % 3 === 1, subject: 'box-2', text: 'has 4 % of its disk left' }] : [];
    fleet.report(`shop-${n}`, { nodes, clusters, alerts, systems: { 'Debian GNU/Linux 13 (trixie)': 3 } }, { labels: { region: 'south' } }).disconnected_ms = n % 100 === 7 ? NOW : null;
  }
  return fleet;
}

const relay = (fleet: TestFleet) =>
  createServer(async (request, response) => {
    const path = request.url ?? '';
    if (path === '/v1/fleets') return response.end(JSON.stringify([{ id: fleet.id, name: 'acme' }]));
    if (path.startsWith('/v1/fleets/')) return response.end(JSON.stringify(fleet.answer(path, await text(request))));
    if (path.startsWith('/v1/')) return response.writeHead(404).end('{"type":"no_login","status":404,"detail":""}');
    const [asset = '/index.html', extension] = /^\/assets\/\w+\.\w+\.(\w+)$/.exec(path) ?? [];
    const isPacked = extension === 'js' || extension === 'css';
    if (isPacked) response.writeHead(200, { 'Content-Encoding': 'gzip', 'Content-Type': extension === 'js' ? 'text/javascript' : 'text/css' });
    return response.end(readFileSync(`../dist${asset}${isPacked ? '.gz' : ''}`));
  }).listen(0, '127.0.0.1');

for (const count of [200, 2_000])
  test(`the first page at ${count} sites`, async (t) => {
    const server = relay(await shops(count));
    t.after(() => server.close());
    const browser = await chromium.launch({ executablePath: process.env['CHROMIUM'] ?? '/usr/bin/chromium', args: ARGS });
    t.after(() => browser.close());
    const page = await browser.newPage();
    for (const visit of ['first', 'second', 'third']) {
      await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
      const shown = await page.waitForFunction(() => document.querySelector('[data-row] .t-ok') && performance.now(), null, { timeout: 120_000 });
      t.diagnostic(`${count} sites, ${visit} visit: ${Math.round(Number(await shown.jsonValue()))} ms`);
    }
  });
