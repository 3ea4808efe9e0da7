// The WebAssembly module as scripts/module.mjs has built it. QB_MODULE_DIR names another folder than target/wasm.
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const folder = process.env.QB_MODULE_DIR ?? fileURLToPath(new URL('../../../../target/wasm', import.meta.url));

export const moduleFile = join(folder, 'module.wasm');
if (!existsSync(moduleFile)) throw new Error(`${moduleFile} is missing: run .ci/wasm`);

/** Below `assets`. It is loaded on demand, and its name holds its hash. */
export const moduleName = `lazy.${createHash('sha256').update(readFileSync(moduleFile)).digest('hex').slice(0, 10)}.wasm`;

/** The constant of src/signed/module.ts, for esbuild. */
export const define = { QB_MODULE_PATH: JSON.stringify(`/assets/${moduleName}`) };
