// A node's signed word on what became of an intent: what makes an outcome that a relay shows the site's.

import { call, loadModule } from './module.ts';

export interface Receipt {
  /** The node that signed. */
  node: string;
  outcome: 'accepted' | 'pending' | 'rejected' | 'duplicate';
  /** Its record in the audit chain; null unless it was accepted. */
  index: number | null;
}

/** Reads a receipt for this intent of this site, and verifies that the node it names signed it. */
export async function readReceipt(text: string, site: string, intent: string): Promise<Receipt> {
  await loadModule();
  return call('receipt.read', [text, site, intent]);
}
