// Bytes and their text forms. Every reader is strict: a text that another encoder would write
// differently is refused.

export type Bytes = Uint8Array<ArrayBuffer>;

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export const utf8 = (text: string): Bytes => encoder.encode(text);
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

export const equal = (a: Uint8Array, b: Uint8Array): boolean => compare(a, b) === 0;

export function base64(bytes: Uint8Array): string {
  let out = '';
  // Spreading would go through an iterator, which is slow.
  for (let i = 0; i < bytes.length; i += 0x8000) out += Reflect.apply(String.fromCharCode, null, bytes.subarray(i, i + 0x8000));
  return btoa(out);
}

/** Standard alphabet, padded, no trailing bits. */
export function unbase64(input: string): Bytes {
  if (input.length % 4 !== 0 || !/^[A-Za-z0-9+/]*={0,2}$/.test(input)) throw new Error('not canonical base64');
  const raw = atob(input);
  const out = new Uint8Array(raw.length);
  for (let i = 0; i < raw.length; i++) out[i] = raw.charCodeAt(i);
  if (base64(out) !== input) throw new Error('not canonical base64');
  return out;
}

export const base64url = (bytes: Uint8Array): string =>
  base64(bytes).replace(/\+/g, '-').replace(/\//g, '_').replace(/=+$/, '');

/** base64url without padding, of exactly `size` bytes. */
export function unbase64url(input: string, size: number): Bytes {
  if (!/^[A-Za-z0-9_-]*$/.test(input)) throw new Error('not base64url');
  const padded = input.replace(/-/g, '+').replace(/_/g, '/') + '='.repeat((4 - (input.length % 4)) % 4);
  const out = unbase64(padded);
  if (out.length !== size) throw new Error(`not ${size} bytes`);
  return out;
}

export const hex = (bytes: Uint8Array): string =>
  Array.from(bytes, (b) => b.toString(16).padStart(2, '0')).join('');

/** `count` groups of `width` bits, highest bit first. */
export function groups(bytes: Uint8Array, width: number, count: number): number[] {
  return Array.from({ length: count }, (_, at) => {
    let value = 0;
    for (let bit = at * width; bit < (at + 1) * width; bit++)
      value = (value << 1) | (((bytes[bit >> 3] ?? 0) >> (7 - (bit & 7))) & 1);
    return value;
  });
}

export async function sha256(...parts: Uint8Array[]): Promise<Bytes> {
  return new Uint8Array(await crypto.subtle.digest('SHA-256', concat(...parts)));
}

export function u64(value: number): Bytes {
  const out = new Uint8Array(8);
  new DataView(out.buffer).setBigUint64(0, BigInt(value));
  return out;
}
