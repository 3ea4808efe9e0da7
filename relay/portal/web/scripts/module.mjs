// Builds the WebAssembly module of relay/portal/wasm, as OUT/module.wasm and compressed as OUT/module.wasm.br.
//   node scripts/module.mjs WORKSPACE OUT
// `.ci/wasm` calls it, and under `cargo install` so does the portal's build script, on any system.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { brotliCompressSync } from 'node:zlib';

/** Bytes that a browser downloads. */
const BUDGET = 625_000;
const TARGET = 'wasm32-unknown-unknown';

function fail(sentence) {
  console.error(sentence);
  process.exit(1);
}

const [workspace, out] = process.argv.slice(2);
if (!out) fail('usage: node scripts/module.mjs WORKSPACE OUT');

// Settings for other builds, such as those of `.ci/env` or of the cargo that runs this, must not change what is shipped.
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(RUSTC|RUSTFLAGS|CARGO_(PROFILE|TARGET|BUILD|INCREMENTAL|ENCODED))/.test(name)));
const sysroot = execFileSync('rustc', ['--print', 'sysroot'], { env, encoding: 'utf8' }).trim();
if (!existsSync(join(sysroot, 'lib/rustlib', TARGET)))
  fail(`The portal's pages need Rust's library for WebAssembly. Run \`rustup target add ${TARGET}\` and repeat the command, or set QB_WITHOUT_PAGES=1 to do without the portal.`);

// Messages of panics name source files, and must not name folders of this machine.
const folders = [[workspace, '.'], [env.CARGO_HOME ?? join(homedir(), '.cargo'), '/cargo'], [sysroot, '/rust']];
// Small stack frames make functions alike, and vector instructions shorten copies: together a seventh less after compression.
const SMALL = ['-Cllvm-args=-inline-max-stacksize=16', '-Ctarget-feature=+simd128'];
const flags = [...folders.map(([from, to]) => `--remap-path-prefix=${from}=${to}`), ...SMALL];

console.error('pages: building the WebAssembly module');
// Without rustup, `.ci/setup wasm` finds only an older compiler.
const args = ['rustc', '--quiet', '--locked', '--ignore-rust-version', '--package', 'qb-wasm', '--crate-type', 'cdylib', '--profile', 'wasm', '--target', TARGET, '--target-dir', out];
// Calls are linked with numbers of five bytes unless the linker is told otherwise.
const cargo = spawnSync('cargo', [...args, '--', '-Clink-arg=--compress-relocations'], { cwd: workspace, env: { ...env, CARGO_ENCODED_RUSTFLAGS: flags.join('\x1f') }, stdio: ['ignore', 2, 2] });
if (cargo.status !== 0) fail('Cargo could not build the WebAssembly module: see its output.');

const bytes = readFileSync(join(out, TARGET, 'wasm/qb_wasm.wasm'));
const [plain, packed] = [join(out, 'module.wasm'), join(out, 'module.wasm.br')];
// Compressing takes seconds.
if (!existsSync(packed) || !existsSync(plain) || !bytes.equals(readFileSync(plain))) writeFileSync(packed, brotliCompressSync(bytes));
writeFileSync(plain, bytes);
const size = readFileSync(packed).length;
console.error(`pages: the module has ${size} bytes compressed, of ${BUDGET}`);
// Each compiler gives another size, and nobody's build should fail for that.
if (size > BUDGET && process.env.QB_WASM_PINNED) fail(`The module is ${size - BUDGET} bytes over its budget. See "The module" in docs/design/portal.md for what makes it large.`);
