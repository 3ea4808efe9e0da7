// Whether a site trusts its portal, and how to change that.

import { getText } from '../../api/client.ts';
import type { Trust } from '../../signed/trust.ts';
import type { SiteData } from '../../state/data.ts';
import { save } from '../../state/export.ts';
import { through } from '../../state/session.ts';
import { Card } from '../../ui/card.tsx';
import { OrderButton } from '../../ui/order.tsx';
import { Cmd } from '../../ui/parts.tsx';
import { Failure, useWork } from './parts.tsx';

function HowToLock({ d, name }: { d: SiteData; name: string }) {
  const [work, file] = [useWork(), `${name}.enroll.json`];
  const download = async (): Promise<void> => save(file, 'application/json', await getText(`/enroll/${encodeURIComponent(d.name)}`));
  const door = through.value === 'relay' ? `relay:${location.origin}` : 'https://ADDRESS:8443';
  return (
    <details class="gap">
      <summary>Lock the site</summary>
      <ol class="causes">
        <li>Install qb on your computer, and make a key.<Cmd on="your computer">{`qb key new ${name}`}</Cmd></li>
        <li>Add its public key to your account. <OrderButton order="key.add" look="sm">Add a key</OrderButton></li>
        <li>
          Let qb know the site. <button type="button" class="btn sm long" onClick={() => work.start(download)}>Download {file}</button>
          <Cmd on="your computer">{`qb site use ${file} --key ${name} --add-door ${door}`}</Cmd>
        </li>
        <li>Check what it lists, and confirm.<Cmd on="your computer">qb site lock</Cmd></li>
      </ol>
      <Failure work={work} />
    </details>
  );
}

/** `trust` is verified. */
export function PortalTrust({ d, trust }: { d: SiteData; trust: Trust }) {
  return (
    <Card title={trust.trustsPortal ? 'The site trusts its portal' : 'The site is locked'}>
      <div class="cb">
        {trust.trustsPortal ? (
          <>
            <p>The passkeys of its owners may sign every order. Whoever controls the relay's pages could become root on the machines.</p>
            {trust.membership?.trustsPortal ? <p class="gap">So does its fleet {trust.membership.joined.name}. Lock that first, or the site leaves it when you lock the site.</p> : null}
            <HowToLock d={d} name={trust.name} />
          </>
        ) : (
          <p>Passkeys may sign only what browsers may, so a relay cannot command the site. An owner can change that with <code>qb site unlock</code>.</p>
        )}
      </div>
    </Card>
  );
}
