// Builds the portal into ../dist: one page, and assets whose names hold their hash. Script and style
// are stored compressed: `NAME.gz` is served as `NAME` with `Content-Encoding: gzip`, and the module's `NAME.br` with `br`.
// QB_PAGES_DIR chooses another folder. `--watch` builds again on every change. Fails when a first visit is over its budget.
import { build, context } from 'esbuild';
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { define, moduleFile, moduleName } from './built.mjs';

const BUDGET = 200_000;
const root = fileURLToPath(new URL('..', import.meta.url));
const dist = process.env.QB_PAGES_DIR ?? fileURLToPath(new URL('../../dist', import.meta.url));
const fonts = {
  inter: `${root}node_modules/@fontsource-variable/inter/files/inter-latin-wght-normal.woff2`,
  mono: `${root}node_modules/@fontsource/jetbrains-mono/files/jetbrains-mono-latin-400-normal.woff2`,
};
// One line a licence: what is served must say whose work it holds.
const LICENCES = `/*! qb portal. preact and @preact/signals: MIT, (c) Jason Miller and contributors. uPlot: MIT, (c) Leon Sorokin. oauth4webapi: MIT, (c) Filip Skokan. yaml: ISC, (c) Eemeli Aro. Icons: Lucide, ISC. Fonts: Inter, (c) The Inter Project Authors, and JetBrains Mono, (c) The JetBrains Mono Project Authors: SIL OFL 1.1. Word list: BIP-39, MIT. WebAssembly module: curve25519-dalek and ed25519-dalek, BSD-3-Clause, (c) Isis Agora Lovecruft and Henry de Valence; the other Rust crates in it, as listed by cargo tree -p qb-wasm: MIT, Apache-2.0, BSD-3-Clause or CC0-1.0. */`;

const nameOf = (name, ext, bytes) => `${name}.${createHash('sha256').update(bytes).digest('hex').slice(0, 10)}.${ext}`;
const hashed = (name, ext, bytes, compress = false) => store(nameOf(name, ext, bytes), bytes, compress);

function store(file, bytes, compress) {
  if (compress) writeFileSync(`${dist}/assets/${file}.gz`, gzipSync(bytes, { level: 9 }));
  else writeFileSync(`${dist}/assets/${file}`, bytes);
  if (compress) console.log(`${String(bytes.length).padStart(7)}  ${file} before compression`);
  return file;
}

/** Writes the scripts. Those that only `import()` reaches are named `lazy`, and are not part of a first visit. */
function scripts({ metafile, outputFiles }) {
  const { outputs } = metafile;
  const main = Object.keys(outputs).find((path) => outputs[path].entryPoint?.endsWith('main.tsx'));
  const eager = new Set([main]);
  for (const path of eager) for (const used of outputs[path].imports) if (used.kind !== 'dynamic-import') eager.add(used.path);
  const textOf = (path) => outputFiles.find((file) => basename(file.path) === basename(path)).text;
  // Scripts can import each other in a circle, so a name holds the hash of all that its script reaches, before renaming.
  const fileOf = (path) => {
    const reached = new Set([path]);
    for (const each of reached) for (const used of outputs[each].imports) reached.add(used.path);
    return nameOf(eager.has(path) ? 'app' : 'lazy', 'js', [...reached].map((each) => `${eager.has(each)} ${textOf(each)}`).join(''));
  };
  for (const [path, { imports }] of Object.entries(outputs)) {
    const text = imports.reduce((renamed, used) => renamed.replaceAll(basename(used.path), fileOf(used.path)), textOf(path));
    store(fileOf(path), Buffer.from(text), true);
  }
  return { js: fileOf(main), preloads: [...eager].slice(1).map((path) => `<link rel="modulepreload" href="/assets/${fileOf(path)}">`).join('') };
}

async function write(result) {
  // The folder itself is in the tree, so that cargo can watch it.
  rmSync(`${dist}/assets`, { recursive: true, force: true });
  mkdirSync(`${dist}/assets`, { recursive: true });
  store(`${moduleName}.br`, readFileSync(`${moduleFile}.br`), false);
  const inter = hashed('inter', 'woff2', readFileSync(fonts.inter));
  const mono = hashed('mono', 'woff2', readFileSync(fonts.mono));
  const icon = hashed('icon', 'svg', readFileSync(`${root}src/icon.svg`));
  const areas = readdirSync(`${root}src/styles`).sort().map((file) => readFileSync(`${root}src/styles/${file}`, 'utf8'));
  const sheet = readFileSync(`${root}node_modules/uplot/dist/uPlot.min.css`, 'utf8') + readFileSync(`${root}src/app.css`, 'utf8').replace('{{inter}}', inter).replace('{{mono}}', mono);
  const minified = await build({ stdin: { contents: sheet + areas.join(''), loader: 'css' }, minify: true, write: false, external: ['*.woff2'], bundle: true });
  const css = hashed('app', 'css', minified.outputFiles[0].contents, true);
  const names = { inter, mono, icon, css, ...scripts(result) };
  const page = readFileSync(`${root}src/index.html`, 'utf8').replace(/\{\{(\w+)\}\}/g, (_, n) => names[n]).replace(/\n\s+/g, '\n');
  writeFileSync(`${dist}/index.html`, page);
  const files = ['index.html', ...readdirSync(`${dist}/assets`).map((f) => `assets/${f}`)];
  const sizes = files.map((f) => [f, statSync(`${dist}/${f}`).size]);
  const total = sizes.filter(([f]) => !f.startsWith('assets/lazy.')).reduce((sum, [, size]) => sum + size, 0);
  for (const [f, size] of sizes) console.log(`${String(size).padStart(7)}  ${f}`);
  console.log(`${String(total).padStart(7)}  at a first visit, of ${BUDGET}`);
  if (total > BUDGET && !process.argv.includes("--plain")) throw new Error(`dist has ${total} bytes, its budget is ${BUDGET}`);
}

/**
 * esbuild makes one script for each set of entry points that share a module, and each `import()` is an entry point. If all of them
 * also reach main.tsx, a first visit's own code is one script, which compresses better. Default exports are not passed on.
 */
const oneFirstScript = {
  name: 'one-first-script',
  setup(b) {
    b.onResolve({ filter: /^\./ }, ({ kind, path, resolveDir }) => (kind === 'dynamic-import' ? { path: relative(root, resolve(resolveDir, path)), namespace: 'lazy' } : null));
    b.onLoad({ filter: /./, namespace: 'lazy' }, ({ path }) => ({ contents: `import './src/main.tsx'; export * from ${JSON.stringify(`./${path}`)};`, resolveDir: root }));
  },
};

const options = {
  plugins: [oneFirstScript],
  entryPoints: [`${root}src/main.tsx`],
  define,
  bundle: true,
  splitting: true,
  outdir: dist,
  metafile: true,
  format: 'esm',
  target: 'es2022',
  jsx: 'transform',
  jsxFactory: 'jsxElement',
  jsxFragment: 'JsxFragment',
  inject: [`${root}src/jsx.ts`],
  // The type checker's setting for JSX is another one: it needs no import in each file.
  tsconfigRaw: '{}',
  minify: !process.argv.includes('--plain'),
  legalComments: 'none',
  banner: { js: LICENCES },
  write: false,
  logLevel: 'warning',
};

if (process.argv.includes('--watch')) {
  const watcher = { name: 'write', setup: (b) => b.onEnd((r) => (r.errors.length === 0 ? write(r).catch((e) => console.error(e.message)) : undefined)) };
  await (await context({ ...options, plugins: [oneFirstScript, watcher] })).watch();
} else await write(await build(options));
