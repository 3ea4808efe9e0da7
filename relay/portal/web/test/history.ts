// Verified sites for tests of forms.

import { generateKeyPairSync } from 'node:crypto';
import type { FormView, Verified } from '../src/dialogs/form.ts';
import { fillForm } from '../src/dialogs/forms.ts';
import { base64url, type Bytes, unbase64url } from '../src/signed/bytes.ts';
import { INTENT } from '../src/signed/dsse.ts';
import { type Action, parseIntent } from '../src/signed/intent.ts';
import { type Change, draftIntent } from '../src/signed/orders.ts';
import { byKey, sorted } from '../src/signed/schema.ts';
import type { VerifiedSite } from '../src/signed/site.ts';
import type { FormInput } from '../src/state/forminput.ts';
import { charterOf, digestNow, secretOf, TestChain, ZERO } from './chain.ts';
import { publicOf } from './cluster/signed.ts';
import { FIRST, id } from './ids.ts';

export { id };
export const bytes = (n: number): Bytes => unbase64url(id(n), 32);

export const GOOD = secretOf(201);
const STOLEN = secretOf(202);
const CHARTER = charterOf([GOOD, STOLEN]);

/** `stolen` is signed by a key that is revoked as compromised after the last step. Node `id(1)` reports a `result`. */
type Step = Action | { stolen: Action } | { result: Uint8Array };

export function chainAfter(...steps: Step[]): TestChain {
  const chain = new TestChain(CHARTER, GOOD);
  for (const step of steps) {
    if ('result' in step) chain.result(FIRST, step.result);
    else if ('stolen' in step) chain.order(step.stolen, { keys: [STOLEN] });
    else chain.order(step);
  }
  return steps.some((step) => 'stolen' in step) ? chain.order({ 'key.revoke': { admin: 'mira', key: publicOf(STOLEN), reason: 'compromised' } }) : chain;
}

/** The site lyon after these orders of its owner mira. The generation of each is its number. */
export const siteAfter = (...steps: Step[]): VerifiedSite => chainAfter(...steps).site();

/** The digest of a step's intent. */
export const digestOfStep = (action: Action): string => digestNow(INTENT, chainAfter().payload(action));

/** What the intent of a change expects, besides the trust log. */
export const expected = (site: VerifiedSite, change: Change | null | undefined) =>
  change && parseIntent(draftIntent(site, change, 'mira')).expect.filter(({ object }) => object !== 'trust');

/** The precondition that an object has not changed, where the chain proves its generation. */
export const generationOf = (site: VerifiedSite, object: string) => expected(site, { action: { 'cluster.backup': { cluster: 'shop' } }, expect: [object] });

export const newKey = (): string => base64url(generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'der' }).subarray(-32));

/** The orders that authorize any number of nodes. */
export function admitting(nodes: { node: string; host: string }[]): Action[] {
  const parts = Array.from({ length: Math.ceil(nodes.length / 50) }, (_, at) => nodes.slice(50 * at, 50 * at + 50));
  return parts.map((part) => ({ 'node.authorize': { nodes: sorted(part.map((one) => ({ ...one, knock: ZERO })), byKey('node')) } }));
}

export const filled = (site: VerifiedSite, input: FormInput, bundles: Verified['bundles'] = []): FormView =>
  fillForm(input, { site, bundles, loaded: undefined, observed: [], planned: [], opened: 0, edit: () => undefined });
