// Bytes and their text forms. Every reader is strict: a text that another encoder would write
// differently is refused.

export type Bytes = Uint8Array<ArrayBuffer>;

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export const utf8 = (text: string): Bytes => encoder.encode(text);
/** The length of a text in UTF-8. */
export const byteLength = (text: string): number => (/^[ -~]*$/.test(text) ? text.length : utf8(text).length);
export const text = (bytes: Uint8Array): string => decoder.decode(bytes);

export function concat(...parts: Uint8Array[]): Bytes {
  const out = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    out.set(part, at);
    at += part.length;
  }
  return out;
}

export function compare(a: Uint8Array, b: Uint8Array): number {
  for (let i = 0; i < a.length && i < b.length; i++) {
    const d = (a[i] as number) - (b[i] as number);
    if (d !== 0) return d;
  }
  return a.length - b.length;
}

export function base64(bytes: Uint8Array): string {
  let out = '';
  // Spreading would go through an iterator, which is slow.
  for (let i = 0; i < bytes.length; i += 0x8000) out += Reflect.apply(String.fromCharCode, null, bytes.subarray(i, i + 0x8000));
  return btoa(out);
}

const LETTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789';
/** The value of each ASCII character in an alphabet of base64, or -1. */
const digitsOf = (last: string): Int8Array => Int8Array.from({ length: 128 }, (_, code) => (LETTERS + last).indexOf(String.fromCharCode(code)));
const [STANDARD, URL_SAFE] = [digitsOf('+/'), digitsOf('-_')];

/** Decodes base64 without padding; null if it is not canonical. One pass, since a fleet's page decodes megabytes. */
function decode(input: string, digits: Int8Array): Bytes | null {
  const out = new Uint8Array((input.length * 3) >> 2);
  let value = 0;
  let bits = 0;
  for (let from = 0, to = 0; from < input.length; from++) {
    const digit = digits[input.charCodeAt(from)] ?? -1;
    if (digit < 0) return null;
    value = (value << 6) | digit;
    bits += 6;
    if (bits < 8) continue;
    bits -= 8;
    out[to++] = value >> bits;
    value &= (1 << bits) - 1;
  }
  return bits < 6 && value === 0 ? out : null;
}

/** Standard alphabet, padded, no trailing bits. */
export function unbase64(input: string): Bytes {
  const padding = input.endsWith('==') ? 2 : Number(input.endsWith('='));
  const out = input.length % 4 === 0 && decode(input.slice(0, input.length - padding), STANDARD);
  if (!out) throw new Error('not canonical base64');
  return out;
}

export const base64url = (bytes: Uint8Array): string =>
  base64(bytes).replace(/\+/g, '-').replace(/\//g, '_').replace(/=+$/, '');

/** base64url without padding, of exactly `size` bytes. */
export function unbase64url(input: string, size: number): Bytes {
  const out = decode(input, URL_SAFE);
  if (!out) throw new Error('not base64url');
  if (out.length !== size) throw new Error(`not ${size} bytes`);
  return out;
}

export const hex = (bytes: Uint8Array): string =>
  Array.from(bytes, (b) => b.toString(16).padStart(2, '0')).join('');

/** `count` groups of `width` bits, highest bit first. */
export function groups(bytes: Uint8Array, width: number, count: number): number[] {
  const out = [];
  for (let at = 0; at < count; at++) {
    let value = 0;
    for (let bit = at * width; bit < (at + 1) * width; bit++)
      value = (value << 1) | (((bytes[bit >> 3] ?? 0) >> (7 - (bit & 7))) & 1);
    out.push(value);
  }
  return out;
}

export async function sha256(...parts: Uint8Array[]): Promise<Bytes> {
  return new Uint8Array(await crypto.subtle.digest('SHA-256', concat(...parts)));
}

export function u64(value: number): Bytes {
  const out = new Uint8Array(8);
  new DataView(out.buffer).setBigUint64(0, BigInt(value));
  return out;
}

export const random = (length: number): Bytes => crypto.getRandomValues(new Uint8Array(length));
