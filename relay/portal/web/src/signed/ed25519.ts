// Ed25519 signatures, checked by WebCrypto with the rules that browsers leave out: canonical keys and points,
// none of small order, S below the group's order. A check in a browser convinces its reader; the
// replicas of the site are the authority.

import type { Bytes } from './bytes.ts';
import { inverse, modulo, power, toBytes } from './field.ts';
import { generateKeyPair } from './keypair.ts';

const P = (1n << 255n) - 19n;
const L = (1n << 252n) + 27742317777372353535851937790883648493n;
const D = 37095705934669439343138083508754565189542113879843219016388785533085940283555n;
const ROOT = 19681161376707505956807079304988542015446066515923890162744021073123829784752n;

type Point = [bigint, bigint, bigint, bigint];

const mod = (a: bigint): bigint => modulo(a, P);

/** Coordinates may be negative: that saves half of the divisions, which take most of the time. */
function add(a: Point, b: Point): Point {
  const x = ((a[1] - a[0]) * (b[1] - b[0])) % P;
  const y = ((a[1] + a[0]) * (b[1] + b[0])) % P;
  const t = (2n * a[3] * b[3] * D) % P;
  const z = (2n * a[2] * b[2]) % P;
  const [e, f, g, h] = [y - x, z - t, z + t, y + x];
  return [(e * f) % P, (g * h) % P, (f * g) % P, (e * h) % P];
}

function times(n: bigint, point: Point): Point {
  let out: Point = [0n, 1n, 1n, 0n];
  for (let p = point, k = n; k > 0n; k >>= 1n, p = add(p, p)) if (k & 1n) out = add(out, p);
  return out;
}

const isIdentity = (p: Point): boolean => mod(p[0]) === 0n && mod(p[1] - p[2]) === 0n;

const scratch = new Uint8Array(32);
const limbs = new DataView(scratch.buffer);

/** The number in 32 bytes, lowest first. */
function little(bytes: Uint8Array): bigint {
  scratch.fill(0).set(bytes);
  return [24, 16, 8, 0].reduce((sum, at) => (sum << 64n) | limbs.getBigUint64(at, true), 0n);
}

/** A point, or null for an encoding that is of none or not the canonical one. */
function decompress(encoded: Uint8Array): Point | null {
  const value = little(encoded);
  const sign = value >> 255n;
  const y = value & ((1n << 255n) - 1n);
  if (y >= P) return null;
  const [u, v] = [mod(y * y - 1n), mod(D * y * y + 1n)];
  // The candidate for the root of u / v in RFC 8032, 5.1.3.
  let x = mod(u * v ** 3n * power(u * v ** 7n, (P - 5n) / 8n, P));
  if (mod(x * x * v - u) !== 0n) x = mod(x * ROOT);
  if (mod(x * x * v - u) !== 0n || (x === 0n && sign === 1n)) return null;
  if ((x & 1n) !== sign) x = P - x;
  return [x, y, 1n, mod(x * y)];
}

/** The encoding of eight times a point, which is in the prime-order group; null if `encoded` is not a point. */
export function clearCofactor(encoded: Uint8Array): Bytes | null {
  const point = decompress(encoded);
  if (!point) return null;
  const [x, y, z] = times(8n, point);
  const byZ = inverse(z, P);
  return toBytes(mod(y * byZ) | ((mod(x * byZ) & 1n) << 255n)).reverse();
}

const known = new Map<string, boolean>();

/** Whether a key is canonical, not weak, and free of torsion. */
export function isGoodKey(key: Uint8Array): boolean {
  const id = key.join();
  let good = known.get(id);
  if (good === undefined) {
    const point = decompress(key);
    good = point !== null && !isIdentity(times(8n, point)) && isIdentity(times(L, point));
    known.set(id, good);
  }
  return good;
}

export const hasEd25519 = (): Promise<boolean> =>
  crypto.subtle === undefined
    ? Promise.resolve(false)
    : generateKeyPair('Ed25519').then(() => true, () => false);

/** Whether an encoding is canonical and not that of a point of small order. WebCrypto checks that it is on the curve. */
export function isStrongPoint(encoded: Uint8Array): boolean {
  const y = little(encoded) & ((1n << 255n) - 1n);
  const square = (y * y) % P;
  // The orders 1, 2 and 4 have y = 1, -1 and 0. A point of order 8 doubles to y = 0, so d y^4 + 2 y^2 = 1.
  return y < P && square > 1n && (D * square * square + 2n * square) % P !== 1n;
}

/**
 * How a key is checked. `isGoodKey` takes milliseconds for each new key. `isStrongPoint` takes microseconds and also accepts a key
 * with torsion, with which still only its holder can sign. It is for the reports of thousands of sites, on which no intent rests.
 */
export type KeyCheck = (key: Uint8Array) => boolean;

/** Verifies a signature strictly. The caller checks the key. */
export async function verifyBytes(key: Bytes, message: Bytes, sig: Bytes): Promise<boolean> {
  if (sig.length !== 64 || !isStrongPoint(sig.slice(0, 32)) || little(sig.slice(32)) >= L) return false;
  const imported = await crypto.subtle.importKey('raw', key, 'Ed25519', false, ['verify']);
  return crypto.subtle.verify('Ed25519', imported, sig, message);
}
