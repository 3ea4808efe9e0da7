// Starts the WebAssembly module before any test: scripts/test.mjs puts this into each of them. It must not await, because esbuild
// would then make every file's initialization asynchronous, which hangs where imports form a circle.

import { readFileSync } from 'node:fs';
import { useModule } from '../src/signed/module.ts';

declare const QB_MODULE_FILE: string;

useModule(new WebAssembly.Instance(new WebAssembly.Module(new Uint8Array(readFileSync(QB_MODULE_FILE)))));
