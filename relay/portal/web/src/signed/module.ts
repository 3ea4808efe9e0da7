// The WebAssembly module with qb-model (relay/portal/wasm). Everything that is signed is parsed and verified there.
// It is loaded on demand: await `loadModule` before the first `call`. Whoever holds a `Handle` has done so.

import { type Bytes, text, utf8 } from './bytes.ts';

/** The build sets it. The name holds a hash of the content. */
declare const QB_MODULE_PATH: string;
export const MODULE_PATH = QB_MODULE_PATH;
/** How long the download may take, in milliseconds: half a megabyte at 56 kbit/s. */
const DOWNLOAD_MS = 90_000;

interface Exports {
  memory: WebAssembly.Memory;
  qb_input(bytes: number): number;
  qb_call(): number;
  qb_output(): number;
}

/** The model refused something. Only some refusals have a code. */
export class Refusal extends Error {
  constructor(message: string, readonly code: string | null) {
    super(message);
  }
}

/** The module is not available, so nothing can be verified or signed. The message is a clause. */
export class NoModule extends Error {}

let loaded: Exports | null = null;
let loading: Promise<void> | null = null;

/** Tests call this in place of `loadModule`, and with null to unload it. */
export function useModule(instance: WebAssembly.Instance | null): void {
  loaded = instance && (instance.exports as unknown as Exports);
  loading = instance && Promise.resolve();
}

export const isModuleLoaded = (): boolean => loaded !== null;

async function download(): Promise<void> {
  if (typeof WebAssembly === 'undefined') throw new NoModule('this browser has WebAssembly turned off, which the page needs to verify signatures; allow it for this address');
  try {
    const response = await fetch(MODULE_PATH, { signal: AbortSignal.timeout(DOWNLOAD_MS) });
    if (!response.ok) throw new Error(`status ${response.status}`);
    useModule((await WebAssembly.instantiate(await response.arrayBuffer())).instance);
  } catch (e) {
    throw new NoModule(`the code that verifies signatures cannot be loaded (${e instanceof Error ? e.message : String(e)}); reload the page`);
  }
}

/** Rejects with `NoModule`. The next call then tries again. */
export function loadModule(): Promise<void> {
  loading ??= download().catch((e: unknown) => {
    loading = null;
    throw e;
  });
  return loading;
}

function exchange(module: Exports, line: Bytes, bytes: Uint8Array): string {
  // Addresses are unsigned, and each call can move the memory.
  const address = module.qb_input(line.length + bytes.length) >>> 0;
  const input = new Uint8Array(module.memory.buffer, address);
  input.set(line);
  input.set(bytes, line.length);
  const length = module.qb_call();
  return text(new Uint8Array(module.memory.buffer, module.qb_output() >>> 0, length));
}

/** Calls a function of relay/portal/wasm/src/lib.rs with arguments as JSON, and bytes. Throws a `Refusal`, or `NoModule`. */
export function call<T>(name: string, args: readonly unknown[] = [], bytes: Uint8Array = new Uint8Array()): T {
  if (!loaded) throw new NoModule('the code that verifies signatures is not running; reload the page');
  const line = utf8(`${JSON.stringify([name, ...args])}\n`);
  let json: string;
  try {
    json = exchange(loaded, line, bytes);
  } catch (e) {
    // After a trap, as for lack of memory, its state is unknown.
    loaded = null;
    throw new NoModule(`the code that verifies signatures has failed (${String(e)}); reload the page`);
  }
  const answer = JSON.parse(json) as { ok: T } | { error: string; code: string | null };
  if ('error' in answer) throw new Refusal(answer.error, answer.code);
  return answer.ok;
}

const unreachable = new FinalizationRegistry<number>((id) => loaded && call('free', [id]));

/** A value that stays in the module for as long as this object is reachable. Pass it as an argument of `call`. */
export class Handle {
  constructor(private readonly id: number) {
    unreachable.register(this, id);
  }

  toJSON(): number {
    return this.id;
  }
}
