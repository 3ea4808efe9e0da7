// Generates the page's key pairs.

/** At WebKit's rate of failures, all of them fail once in 2^56 calls. */
const ATTEMPTS = 8;
const USAGES = { Ed25519: ['sign', 'verify'], X25519: ['deriveBits'] } as const;

/**
 * Generates a key pair, or rejects with WebCrypto's error. Use it in place of `crypto.subtle.generateKey`: WebKit on Linux
 * throws an OperationError whenever the random key begins with a zero byte, for Ed25519 once in 128 calls (WebKit bug 307095).
 */
export async function generateKeyPair(algorithm: keyof typeof USAGES, { extractable = false } = {}): Promise<CryptoKeyPair> {
  for (let attempt = 1; ; attempt++) {
    try {
      return (await crypto.subtle.generateKey(algorithm, extractable, [...USAGES[algorithm]])) as CryptoKeyPair;
    } catch (error) {
      if (attempt === ATTEMPTS || !(error instanceof DOMException && error.name === 'OperationError')) throw error;
    }
  }
}

/** Whether this browser can make keys that sign. */
export const hasEd25519 = (): Promise<boolean> => (crypto.subtle === undefined ? Promise.resolve(false) : generateKeyPair('Ed25519').then(() => true, () => false));
