// Bundles the tests for Node and runs them with its test runner.
import { build } from 'esbuild';
import { spawnSync } from 'node:child_process';
import { readdirSync, rmSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { define, moduleFile } from './built.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const which = process.argv[2] ?? '.test.ts';
const out = `${root}node_modules/.cache/test${which}`;
rmSync(out, { recursive: true, force: true });
const files = readdirSync(`${root}test`).filter((f) => f.endsWith(which));
await build({
  entryPoints: files.map((f) => `${root}test/${f}`),
  outdir: out,
  outExtension: { '.js': '.mjs' },
  define: { ...define, QB_MODULE_FILE: JSON.stringify(moduleFile) },
  inject: [`${root}test/module.ts`],
  bundle: true,
  platform: 'node',
  format: 'esm',
  target: 'node26',
  jsx: 'automatic',
  jsxImportSource: 'preact',
  external: ['playwright-core', 'axe-core', 'yaml'],
  logLevel: 'warning',
});
const env = { QB_VECTORS: `${root}../../../consensus/model/tests/golden/vectors.json`, ...process.env };
const run = spawnSync(process.execPath, ['--test', ...files.map((f) => `${out}/${f.replace('.ts', '.mjs')}`)], { stdio: 'inherit', env });
process.exit(run.status ?? 1);
