// The browser's passkey prompts. Loaded on demand. Each function prompts once, and rejects with an `ApiError` that says why.

import { ApiError } from '../api/client.ts';
import { type Bytes, concat, random, sha256, unbase64url } from '../signed/bytes.ts';
import { digestOf } from '../signed/dsse.ts';
import { compress, fromDer, recoverKeys } from '../signed/es256.ts';
import { toNumber } from '../signed/field.ts';
import { EDDSA, passkeyKey, RS256, SIGNATURE_BYTES } from '../signed/passkey.ts';
import { verify } from '../signed/verify.ts';

/** COSE numbers of the algorithms. */
const [COSE_ES256, COSE_EDDSA, COSE_RS256] = [-7, -8, -257];
/** Bytes of an RS256 modulus. */
const RSA_BYTES = 256;
/** Shorter than the life of a login challenge. */
const PROMPT_MS = 100_000;

/** What is needed to sign with a passkey. None of it is secret. */
export interface Passkey {
  /** The credential id. */
  handle: Bytes;
  /** Its public key: 33 bytes, and for RS256 the modulus after them. There are two candidates until a passkey from another browser has signed here. */
  candidates: Bytes[];
}

const failure = (detail: string): ApiError => new ApiError({ type: 'passkey', status: 0, title: 'The passkey was not used', detail, remedy: null });

/** Browsers report most causes as `NotAllowedError`, so that a page cannot probe for credentials. */
function explain({ name, message }: Error): string {
  if (name === 'SecurityError' || /certificate/i.test(message))
    return 'Passkeys need a host name and a certificate that this browser trusts. Open the portal at such an address, or use a browser key.';
  if (name === 'NotAllowedError' || name === 'AbortError')
    return `The prompt was cancelled or timed out, or this device has no passkey for ${location.hostname}. Try again. A security key needs a PIN.`;
  return `The browser reported "${message}". Try another passkey or security key.`;
}

async function answerOf(prompt: Promise<Credential | null>): Promise<PublicKeyCredential> {
  const answer = await prompt.catch((error: Error) => Promise.reject(failure(explain(error))));
  if (!answer) throw failure('The browser returned no passkey. Try again.');
  return answer as PublicKeyCredential;
}

/** Creates a discoverable passkey for this host, labelled `name`. Returns its credential id and its public key. */
export async function create(name: string): Promise<{ handle: Bytes; credential: Bytes }> {
  const publicKey: PublicKeyCredentialCreationOptions = {
    rp: { name: 'qb' },
    // With a repeated id, the authenticator would overwrite a passkey that sites may know.
    user: { id: random(32), name, displayName: name },
    challenge: random(32),
    // ES256 comes first, because only its public key can be computed in another browser. The others need a link there.
    pubKeyCredParams: [COSE_ES256, COSE_EDDSA, COSE_RS256].map((alg) => ({ type: 'public-key', alg })),
    authenticatorSelection: { residentKey: 'required', requireResidentKey: true, userVerification: 'required' },
  };
  const answer = await answerOf(navigator.credentials.create({ publicKey }));
  const response = answer.response as AuthenticatorAttestationResponse;
  const [handle, algorithm] = [new Uint8Array(answer.rawId), response.getPublicKeyAlgorithm()];
  // A SubjectPublicKeyInfo has a fixed length for each algorithm, and ends with the key.
  const info = new Uint8Array(response.getPublicKey() ?? new ArrayBuffer(0));
  if (algorithm === COSE_EDDSA && info.length === 44) return { handle, credential: concat(Uint8Array.of(EDDSA), info.slice(-32)) };
  if (algorithm === COSE_ES256 && info.length === 91) return { handle, credential: compress(toNumber(info.slice(-64, -32)), toNumber(info.slice(-32))) };
  // With RSA it ends with the exponent, which must be 65,537.
  if (algorithm === COSE_RS256 && info.length === 294 && toNumber(info.slice(-3)) === 65_537n) {
    const modulus = info.slice(33, 33 + RSA_BYTES);
    return { handle, credential: concat(Uint8Array.of(RS256), await sha256(modulus), modulus) };
  }
  throw failure('The browser returned no public key for ES256, EdDSA, or RS256 with 2,048 bits. Try another passkey provider or security key.');
}

/** Asks for an assertion by one of `handles`, or by any passkey of this host if there are none. */
async function assertion(challenge: Bytes, handles: Bytes[]): Promise<Record<'handle' | 'signature' | 'authenticator' | 'client', Bytes>> {
  const allowCredentials = handles.map((id) => ({ type: 'public-key' as const, id }));
  const answer = await answerOf(navigator.credentials.get({ publicKey: { challenge, allowCredentials, userVerification: 'required', timeout: PROMPT_MS } }));
  const response = answer.response as AuthenticatorAssertionResponse;
  return {
    handle: new Uint8Array(answer.rawId),
    signature: new Uint8Array(response.signature),
    authenticator: new Uint8Array(response.authenticatorData),
    client: new Uint8Array(response.clientDataJSON),
  };
}

/** Lets the user choose an existing passkey. An assertion contains no public key, so it is computed from the signature. */
export async function discover(): Promise<Passkey> {
  const { handle, signature, authenticator, client } = await assertion(random(32), []);
  const sig = fromDer(signature);
  if (!sig) throw failure('This passkey needs its link in a new browser, because it does not use ES256. Open the link that you saved, or copy it from the login page of the browser that created the passkey.');
  return { handle, candidates: recoverKeys(sig, await sha256(authenticator, await sha256(client))) };
}

/** The passkey in the fragment of its link. A false link gains nothing: only a signature that fits its key makes it known here. */
export function fromLink(fragment: string): Passkey {
  const read = (part: string): Bytes => unbase64url(part, Math.floor((part.length * 3) / 4));
  try {
    const [handle, credential] = fragment.slice(fragment.indexOf('=') + 1).split('.').map(read);
    if (handle?.length && credential?.length === (credential?.[0] === RS256 ? 33 + RSA_BYTES : 33)) return { handle, candidates: [credential as Bytes] };
  } catch {
    // It is not base64url.
  }
  throw failure('The link for this passkey is incomplete. Copy all of it again.');
}

/** Signs a document's digest, and verifies the result as a site will. `credential` is the candidate that signed. */
export async function sign({ handle, candidates }: Passkey, type: string, payload: Bytes): Promise<{ credential: Bytes; key: string; sig: Bytes }> {
  const { signature, authenticator, client } = await assertion(await digestOf(type, payload), [handle]);
  for (const credential of candidates) {
    const raw = credential[0] === EDDSA || credential[0] === RS256 ? signature : fromDer(signature);
    if (!raw) break;
    const sig = concat(credential, raw, Uint8Array.of(authenticator.length), authenticator, client);
    const most = credential[0] === RS256 ? 2 * SIGNATURE_BYTES : SIGNATURE_BYTES;
    if (sig.length > most) throw failure(`Its signature has ${sig.length} bytes, and sites accept ${most}. Try another browser.`);
    const key = await passkeyKey(credential.slice(0, 33), location.origin);
    if (verify('passkey', key, type, payload, sig)) return { credential, key, sig };
  }
  throw failure('Its signature is not valid, or was made without a PIN or biometric check. Try another passkey or security key.');
}
