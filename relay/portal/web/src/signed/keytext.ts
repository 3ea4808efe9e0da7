// The fingerprint of a key without waiting for the browser's cryptography, which answers later only:
// sentences are made while a page is drawn. No signature is verified with this SHA-256.

import { unbase64url } from './bytes.ts';
import { fingerprintOf, wordsOf } from './names.ts';

/** The first bits of the fraction of a prime's root, which SHA-256 takes its constants from. */
const fraction = (root: number): number => Math.floor((root % 1) * 2 ** 32) | 0;
const primes: number[] = [];
for (let n = 2; primes.length < 64; n++) if (primes.every((p) => n % p !== 0)) primes.push(n);
const ROUNDS = primes.map((p) => fraction(Math.cbrt(p)));
const START = primes.slice(0, 8).map((p) => fraction(Math.sqrt(p)));

const turn = (x: number, by: number): number => (x >>> by) | (x << (32 - by));

/** SHA-256 of 32 bytes, which fill one block. */
function sha256Of32(bytes: Uint8Array): Uint8Array {
  const block = new DataView(new ArrayBuffer(64));
  for (const [at, b] of bytes.entries()) block.setUint8(at, b);
  block.setUint8(32, 0x80);
  block.setUint32(60, 256);
  const w: number[] = [];
  let s = [...START];
  for (let i = 0; i < 64; i++) {
    const [w2, w7, w15, w16] = [w[i - 2] ?? 0, w[i - 7] ?? 0, w[i - 15] ?? 0, w[i - 16] ?? 0];
    const word = i < 16 ? block.getInt32(i * 4) : ((turn(w2, 17) ^ turn(w2, 19) ^ (w2 >>> 10)) + w7 + (turn(w15, 7) ^ turn(w15, 18) ^ (w15 >>> 3)) + w16) | 0;
    w.push(word);
    const [a, b, c, d, e, f, g, h] = s as [number, number, number, number, number, number, number, number];
    const t1 = h + (turn(e, 6) ^ turn(e, 11) ^ turn(e, 25)) + ((e & f) ^ (~e & g)) + (ROUNDS[i] as number) + word;
    const t2 = (turn(a, 2) ^ turn(a, 13) ^ turn(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
    s = [(t1 + t2) | 0, a, b, c, (d + t1) | 0, e, f, g];
  }
  const out = new DataView(new ArrayBuffer(32));
  for (const [at, word] of s.entries()) out.setInt32(at * 4, word + (START[at] as number));
  return new Uint8Array(out.buffer);
}

/** The six words of a key that is written as base64url. */
export const keyWords = (key: string): string[] => wordsOf(sha256Of32(unbase64url(key, 32)));

/** The fingerprint of a key that is written as base64url. */
export const keyText = (key: string): string => fingerprintOf(sha256Of32(unbase64url(key, 32)));

/** Whether these are the last two words of a machine's key. */
export const areLastWords = (id: string, typed: string): boolean =>
  typed.trim().toLowerCase().split(/\s+/).join(' ') === keyWords(id).slice(4).join(' ');
