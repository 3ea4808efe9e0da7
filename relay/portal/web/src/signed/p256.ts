// The curve P-256, as far as converting an authenticator's answers needs it.

import { modulo, power } from './field.ts';

/** The prime of the field. */
export const P = 2n ** 256n - 2n ** 224n + 2n ** 192n + 2n ** 96n - 1n;
/** The order of the group. */
export const N = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
const B = 0x5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604bn;

/** The y of the point with this x and parity; null if there is no such point. */
export function yOf(x: bigint, isOdd: boolean): bigint | null {
  const square = modulo(x ** 3n - 3n * x + B, P);
  const y = power(square, (P + 1n) / 4n, P);
  if (x >= P || (y * y) % P !== square) return null;
  return Boolean(y & 1n) === isOdd ? y : P - y;
}
