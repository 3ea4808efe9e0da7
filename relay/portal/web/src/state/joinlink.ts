// The invitation link with which this tab was opened.

import { signal } from '@preact/signals';

/** In sessionStorage, so that the page can be reloaded. */
const STORED = 'qb.join';

/** Moves the token out of the address bar: one for a site, or one for an org, which begins with `qbi_`. */
function takeToken(): string | null {
  const [, token] = /^#(?:join=|(?=qbi_))(.*)/.exec(location.hash) ?? [];
  if (token !== undefined) {
    sessionStorage.setItem(STORED, token);
    history.replaceState(null, '', '/');
  }
  return location.pathname === '/' ? sessionStorage.getItem(STORED) : null;
}

/** The link's token while this tab shows the page for joining; otherwise null. */
export const joinToken = signal(takeToken());
// A link that is pasted into an open tab loads no page.
addEventListener('hashchange', () => {
  joinToken.value = takeToken();
});

/** Leaves the page for joining. */
export function closeJoinLink(): void {
  sessionStorage.removeItem(STORED);
  joinToken.value = null;
}
