// The link with which another browser can use a passkey whose signatures do not reveal its public key.

import { browserKey, passkeyLink } from '../state/keys.ts';
import { Copy } from '../ui/parts.tsx';

/** Nothing unless this browser's passkey needs one. */
export function PasskeyLink() {
  const link = browserKey.value && passkeyLink(browserKey.value);
  if (!link) return null;
  return (
    <div class="why act note gap">
      <p class="grow">
        <b>Save this link:</b> <a href={link} class="underlined">Log in to {location.host}</a>. Your passkey needs it in another browser, and after this
        browser's site data is deleted. It holds only the public key.
      </p>
      <Copy text={link} label="Copy the link for your passkey" />
    </div>
  );
}
