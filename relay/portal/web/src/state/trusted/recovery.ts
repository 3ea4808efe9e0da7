// A new recovery key as 24 words of BIP-39, which `qb key from-paper` reads. The page keeps no copy.

import { type Bytes, concat, groups, sha256, unbase64url } from '../../signed/bytes.ts';
import { generateKeyPair } from '../../signed/keypair.ts';
import { WORDS } from '../../signed/wordlist.ts';

export interface RecoveryWords {
  /** The public key. */
  key: string;
  words: string[];
}

/** The words of a seed of 32 bytes. The last one contains a checksum. */
export const wordsOfSeed = async (seed: Bytes): Promise<string[]> => groups(concat(seed, await sha256(seed)), 11, 24).map((at) => WORDS[at] as string);

/** Makes a key. Rejects with WebCrypto's error. */
export async function newRecoveryWords(): Promise<RecoveryWords> {
  const { privateKey } = await generateKeyPair('Ed25519', { extractable: true });
  const { d = '', x: key = '' } = await crypto.subtle.exportKey('jwk', privateKey);
  return { key, words: await wordsOfSeed(unbase64url(d, 32)) };
}
