// The form and the checklist of a new site.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { NewTrustedSite } from '../src/pages/trusted/newsite.tsx';
import { route } from '../src/state/app.ts';
import { openSteps, readNames, readSite } from '../src/state/newsite.ts';
import { manifestFault, sparePublisher } from '../src/state/trusted/download.ts';
import { wordsOfSeed } from '../src/state/trusted/recovery.ts';

const TYPED = { name: 'lyon', admin: 'mira', person: '', key: '', seeds: '10.0.0.1, fd00::1 10.0.0.1', url: 'https://relay.example', relayKey: 'A'.repeat(43) };

test('a site needs addresses or a relay, and trusts no relay that was deselected', () => {
  assert.deepEqual(readSite(TYPED, false).site, { name: 'lyon', admin: 'mira', person: null, key: null, seeds: ['10.0.0.1', 'fd00::1'], relay: null });
  assert.equal(readSite({ ...TYPED, seeds: '' }, false).site, null);
  assert.equal(readSite({ ...TYPED, seeds: '' }, true).site?.relay?.url, TYPED.url);
  for (const wrong of [{ name: 'Lyon' }, { name: 'v1' }, { admin: '' }, { seeds: '10.0.0.1:7444' }, { seeds: '10.0.0.256' }, { url: 'relay' }, { relayKey: 'x' }])
    assert.deepEqual(Object.keys(readSite({ ...TYPED, ...wrong }, true).errors), Object.keys(wrong));
});

test('the checklist ends only with a ready cluster', () => {
  const seen = { needsRegistration: false, isFounded: true, nodes: [{ state: 'pool' as const }] };
  assert.deepEqual(openSteps({ ...seen, needsRegistration: true, isFounded: false, clusters: [] }), ['register', 'authorize', 'cluster', 'attach']);
  assert.deepEqual(openSteps({ ...seen, clusters: [{ state: 'initializing' }] }), ['attach']);
  assert.deepEqual(openSteps({ ...seen, clusters: [{ state: 'ready' }] }), []);
});

test('a relay asks whether to trust it, says what that means, and preselects no answer', () => {
  route.value = { ...route.value, site: null };
  const html = render(createElement(NewTrustedSite, { invitation: 'qbi_token' }));
  assert.match(html, /could\s+then become root on your machines.*Trust this portal.*Do not trust it/s);
  assert.doesNotMatch(html, /checked|Create the site/);
});

test('names are trimmed, and those that a relay or a charter would refuse have an error', () => {
  assert.deepEqual(readNames({ name: ' lyon ', admin: 'mira', person: '' }).names, { name: 'lyon', admin: 'mira', person: 'mira' });
  const { errors } = readNames({ name: 'join', admin: 'Mira', person: 'é'.repeat(65) });
  assert.deepEqual(Object.keys(errors), ['name', 'admin', 'person']);
});

test('recovery words are those of BIP-39', async () => {
  // The reference vectors for 32 bytes of 0x00 and of 0xff.
  assert.equal((await wordsOfSeed(new Uint8Array(32))).join(' '), `${'abandon '.repeat(23)}art`);
  assert.equal((await wordsOfSeed(new Uint8Array(32).fill(255))).join(' '), `${'zoo '.repeat(23)}vote`);
});

test('a browser signs only the manifest of the release that was chosen, with verified images', () => {
  const wanted = { release: { version: '1.36.4', end_of_support: '', default: true, architectures: [], entry: '' }, arch: 'amd64' };
  const fault = (other: object) => manifestFault(JSON.stringify({ driver: 'kubeadm', version: '1.36.4', arch: 'x86_64', artifacts: [{ kind: 'tar' }], ...other }), wanted);
  assert.equal(fault({}), null);
  for (const other of [{ driver: 'qb-agent' }, { version: '1.36.3' }, { arch: 'aarch64' }]) assert.match(fault(other) ?? '', /something other/);
  assert.match(fault({ artifacts: [{ kind: { file: { path: 'unverified-images' } } }] }) ?? '', /could not verify/);
});

test('only the publisher of a download that no cluster needs makes room for another', () => {
  const publishers = new Map([['a', 'builder'], ['b', 'download-1-34-1'], ['c', 'download-1-35-2'], ['d', 'download-1-36-4']]);
  assert.equal(sparePublisher(publishers, [{ versions: ['1.34.1', '1.35.2', '1.36.4'] }]), 'b');
  assert.equal(sparePublisher(publishers, [{ versions: ['1.34.1'] }, { versions: ['1.36.4'] }]), 'c');
  assert.equal(sparePublisher(publishers, [{ versions: ['1.34.1'] }, { versions: ['1.35.2', '1.36.4'] }]), undefined);
});
