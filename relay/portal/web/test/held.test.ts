// An approval that the site holds is sent again, and never lost without a message.

import assert from 'node:assert/strict';
import test from 'node:test';
import { sendWhileHeld } from '../src/state/held.ts';

for (const [held, posts, outcome] of [[0, 1, 'done'], [6, 7, 'done'], [7, 7, 'The intent is held']] as const) {
  test(`an approval that is held ${held} times ends with: ${outcome}`, async () => {
    let sent = 0;
    const answer = await sendWhileHeld(() => Promise.resolve({ state: sent++ < held ? 'held' : 'done', detail: null } as const), 0);
    assert.deepEqual([sent, 'title' in answer ? answer.title : answer.state], [posts, outcome]);
  });
}
