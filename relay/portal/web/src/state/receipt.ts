// Whether an outcome that a relay shows is confirmed by a node of the site.

import { useEffect, useState } from 'preact/hooks';
import type { IntentView } from '../api/schema.ts';
import { readReceipt } from '../signed/receipt.ts';
import type { SiteData } from './data.ts';

export type ReceiptCheck = { by: string; index: number | null } | { why: string };

/** Who signed the receipt of an outcome; or why it is nobody's but the relay's word. */
async function checkReceipt(d: SiteData, view: IntentView): Promise<ReceiptCheck> {
  const site = d.site.value.peek()?.id;
  if (!view.receipt || !site) return { why: 'the site has not signed a receipt yet' };
  try {
    const receipt = await readReceipt(view.receipt, site, view.digest);
    if ((view.state === 'doing' || view.state === 'done') !== (receipt.outcome === 'accepted' || receipt.outcome === 'duplicate')) throw new Error('it states a different outcome');
    if (!d.nodes.value.peek()) await d.nodes.load();
    const node = d.nodes.value.peek()?.find((n) => n.id === receipt.node && n.state !== 'waiting');
    if (!d.proof.stands(receipt.node) && !node) throw new Error('the receipt was not signed by a node of the site');
    return { by: node?.name ?? receipt.node, index: receipt.index };
  } catch (e) {
    return { why: `the receipt is not valid: ${e instanceof Error ? e.message : String(e)}` };
  }
}

/** The same for a view that is shown; null while it is checked, and for what is not in force. */
export function useReceiptCheck(d: SiteData | null, view: IntentView | null, relay: boolean): ReceiptCheck | null {
  const [out, set] = useState<ReceiptCheck | null>(null);
  const wanted = relay && view && (view.state === 'doing' || view.state === 'done');
  useEffect(() => {
    let mine = true;
    if (d && view && wanted) void checkReceipt(d, view).then((b) => mine && set(b));
    else set(null);
    return () => {
      mine = false;
    };
  }, [d, view, wanted]);
  return out;
}
