// The form for a chart starts with its present values.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { ChartFields } from '../src/pages/tasks/chart.tsx';
import * as yaml from '../src/state/cluster/chart.ts';
import { documents } from '../src/state/cluster/yaml.ts';

const SIGNED = new Map(Object.entries({ chart: 'shop', 'chart-version': '1.2.0', namespace: 'sales', inputs: 'ab' }));
const MEMORY: yaml.ChartMemory = { chart: 'oci://registry.example/shop', repo: null, allow_unverified_images: false, values: { replicas: 3 }, withheld: [], flags: [] };

const form = (memory: yaml.ChartMemory | null, signed = SIGNED): string =>
  render(createElement(ChartFields, { site: { id: 'qb1', name: 'lyon' }, preset: { cluster: 'prod', addon: 'shop' }, present: { yaml, signed, memory } }));

test('the form has the source, version, namespace and values', () => {
  assert.match(form(MEMORY), /value="oci:\/\/registry.example\/shop".*value="1.2.0".*value="sales".*replicas: 3/s);
  assert.doesNotMatch(form(MEMORY), /Go on without/);
});

test('values that the form lacks are not dropped unasked', () => {
  assert.match(form({ ...MEMORY, withheld: ['db.password'] }), /not stored: db.password.*Go on without.*Give what this form lacks/s);
  assert.match(form({ ...MEMORY, flags: ['--set'] }), /set with --set.*Give what this form lacks/s);
  assert.match(form(null), /value="shop".*value="1.2.0".*does not know the present values.*Go on without/s);
  assert.doesNotMatch(form(null, new Map()), /Go on without/);
});

test('values keep their types as text', () => {
  const values = { on: 'on', mode: '0644', tag: '1.10', count: 2, none: null, list: [{ a: true }], lines: 'a\nb\n', empty: {} };
  assert.deepEqual(documents(yaml.valuesText(values), 'last').map(({ value }) => value), [values]);
  assert.match(yaml.valuesText(values), /^"on": "on"$/m);
  assert.equal(yaml.valuesText({}), '');
});

test('typed values follow those of the file', () => {
  assert.deepEqual([['a: 1', 'a: 2'], ['', 'a: 2'], ['a: 1\n', ' ']].map(([file = '', typed = '']) => yaml.joinValues(file, typed)), ['a: 1\n---\na: 2', 'a: 2', 'a: 1\n']);
  assert.deepEqual(['', '# none', 'a: 1', '- a', 'a: 1\nb: "x'].map(yaml.valuesFault), [null, null, null, 'Line 1 must have the form NAME: VALUE.', 'Line 2 is not valid YAML or JSON.']);
});
