// One more signature under an intent that waits for them. What is signed are the bytes of its author.

import { request, asProblem, get } from '../api/client.ts';
import type { IntentView, Problem } from '../api/schema.ts';
import { base64url, utf8, type Bytes } from '../signed/bytes.ts';
import { digestOf, INTENT } from '../signed/dsse.ts';
import { parseEnvelope, writeEnvelope, type Envelope } from '../signed/envelope.ts';
import { parseIntent, type Intent } from '../signed/intent.ts';
import type { VerifiedSite } from '../signed/site.ts';
import type { SiteData } from './data.ts';
import { sendWhileHeld } from './held.ts';
import { signPayload } from './keys.ts';
import { signAtTerminal, terminal } from './terminal.ts';
import { loadVerified } from './verified.ts';

export interface Open {
  envelope: Envelope;
  /** Read from the payload: what is shown. */
  intent: Intent;
  site: VerifiedSite;
}

/** The signed bytes of a listed intent. Its author's signature is verified: a door could otherwise make one up, even in the approver's name. */
export async function read(d: SiteData, { id, digest }: Pick<IntentView, 'id' | 'digest'>): Promise<Open> {
  const view = await get<IntentView>(`${d.base}/intents/${digest}`);
  if (!view.approvals?.envelope) throw new Error('it no longer waits for signatures');
  const site = await loadVerified(d);
  const envelope = parseEnvelope(utf8(view.approvals.envelope));
  if (envelope.type !== INTENT || envelope.isDerived || base64url(await digestOf(INTENT, envelope.payload)) !== digest) throw new Error('the door sent another document than the one with this digest');
  const intent = parseIntent(envelope.payload);
  if (intent.id !== id || intent.site !== site.trust.site) throw new Error('This door sent another intent than the one that it lists. Use another door.');
  if (site.trust.whyUnsigned(writeEnvelope(envelope), Date.now()) !== null) throw new Error(`This intent has no valid signature of its author ${intent.by}. Do not approve it.`);
  return { envelope, intent, site };
}

/** Signs it and sends it with the signatures that it had. */
export async function approve(d: SiteData, { envelope, intent }: Open): Promise<IntentView | Problem> {
  try {
    const payload = envelope.payload as Bytes;
    const mine = parseEnvelope(terminal.value ? await signAtTerminal(intent.site, payload, true) : await signPayload(INTENT, payload));
    const whole = writeEnvelope({ ...envelope, signatures: [...envelope.signatures, ...mine.signatures] });
    return await sendWhileHeld(() => request<IntentView>('POST', `${d.base}/intents?wait=10s`, whole, 30_000));
  } catch (e) {
    return asProblem(e);
  } finally {
    void d.intents.load();
  }
}
