// Sends an approval until the site accepts it. A site's door does not store a held intent, so the signature would be lost.

import type { IntentView, Problem } from '../api/schema.ts';

/** With the pause, this outlasts the 15 seconds for which a new leader waits for reports. */
const REPEATS = 6;
const PAUSE_MS = 3_000;

/** The first answer of `post` that is not `held`, or a problem if all are. Errors of `post` are passed on. */
export async function sendWhileHeld<View extends Pick<IntentView, 'state' | 'detail'>>(post: () => Promise<View>, pauseMs = PAUSE_MS): Promise<View | Problem> {
  let view = await post();
  for (let repeats = 0; view.state === 'held' && repeats < REPEATS; repeats++) {
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    view = await post();
  }
  if (view.state !== 'held') return view;
  const detail = `The site has not accepted your signature yet${view.detail ? `: ${view.detail}` : ''}. If the intent still waits for it later, sign it again.`;
  return { type: 'page', status: 0, title: 'The intent is held', detail, remedy: null };
}
