// The dialog that creates a cluster: which fields it has for which driver, and what is left alone.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { preferred } from '../src/dialogs/create.tsx';
import { base64url, text } from '../src/signed/bytes.ts';
import type { Intent } from '../src/signed/intent.ts';
import { chosen, readSettings } from '../src/signed/settings.ts';
import { filled, siteAfter } from './history.ts';
import { siteText, toPayload } from './writers.ts';

const digest = base64url(new Uint8Array(32).fill(4));

const shown = (driver: string): string => {
  const { left, command } = filled(siteAfter(), { kind: 'create' }, [{ digest, driver, version: '1.36.2', publisher: 'acme' }]);
  return render(createElement('div', {}, left, command));
};

test('networks and endpoint are asked for where there are any, folded', () => {
  const html = shown('kubeadm');
  assert.match(html, /<details class="fld"><summary>Networks and endpoint<\/summary>/);
  for (const field of ['pods', 'services', 'endpoints']) assert.match(html, new RegExp(`<input name="${field}" value`));
  assert.ok(html.includes(`qb cluster create clus100 --driver kubeadm --bundle ${digest}`), 'the command makes what is signed');
  assert.doesNotMatch(html, /--pods/);
  assert.doesNotMatch(shown('rehearsal'), /Networks and endpoint/);
});

test('what is left alone, or typed as it is, is not signed', () => {
  const create = (typed: { pods: string; services: string; endpoints: string }): string => {
    const read = readSettings(typed);
    if (typeof read === 'string') return read;
    const settings = chosen(read);
    const made: Intent = {
      v: 1,
      site: siteText(new Uint8Array(32).fill(7)),
      id: '01JD0000000000000000000000',
      by: 'mira',
      issued_ms: 1,
      expires_ms: 2,
      anchor: { index: 4, hash: digest },
      expect: [],
      action: { 'cluster.create': { cluster: 'c', driver: 'kubeadm', version: '1.36.2', bundle: digest, ...(settings && { settings }) } },
    };
    return text(toPayload(made)).replace(/^.*"bundle":"[^"]*"/, '');
  };
  assert.equal(create({ pods: '', services: '', endpoints: '' }), '}}}');
  assert.equal(create({ pods: ' 10.244.0.0/16', services: '10.96.0.0/16 ', endpoints: ' ' }), '}}}');
  assert.equal(create({ pods: '', services: '', endpoints: 'a:6443' }), ',"settings":{"endpoints":["a"]}}}}');
  assert.equal(
    create({ pods: '10.8.0.0/20', services: '', endpoints: 'k8s.example.com:8443 203.0.113.9' }),
    ',"settings":{"pods":"10.8.0.0/20","endpoints":["k8s.example.com","203.0.113.9"],"port":8443}}}}',
  );
  assert.match(create({ pods: '10.8.0.1/20', services: '', endpoints: '' }), /write 10.8.0.0\/20$/);
});

test('Kubernetes comes first where a machine can run it', () => {
  const bundle = (name: string, version: string) => ({ digest: `${name}${version}`, driver: name, version, publisher: 'acme' });
  const all = [bundle('rehearsal', '1.36.2'), bundle('kubeadm', '1.9.8'), bundle('kubeadm', '1.35.10'), bundle('kubeadm', '1.35.8')];
  const of = (executor: string | null, state: 'pool' | 'waiting') => preferred(all, [{ executor, state }])?.digest;
  assert.equal(of('0.2.0', 'pool'), 'kubeadm1.35.10');
  assert.equal(of(null, 'pool'), 'rehearsal1.36.2');
  assert.equal(of('0.2.0', 'waiting'), 'rehearsal1.36.2');
  assert.equal(preferred(all.slice(1), [])?.digest, 'kubeadm1.9.8');
});
