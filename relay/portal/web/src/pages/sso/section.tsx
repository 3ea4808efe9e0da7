// "Single sign-on" on the page People, from the trust log as this browser verified it.

import type { ComponentChildren } from 'preact';
import { keyText } from '../../signed/keytext.ts';
import { GROUP_PREFIX } from '../../signed/sso/names.ts';
import type { Trust } from '../../signed/trust.ts';
import { type SiteData, useLive } from '../../state/data.ts';
import { lifeText, roleText } from '../../state/differences/sso.ts';
import { plural } from '../../state/format.ts';
import { OrderButton } from '../../ui/order.tsx';
import { Chip } from '../../ui/parts.tsx';

type Sso = NonNullable<Trust['sso']>;

interface Props {
  d: SiteData;
  sso: Sso | null;
  /** The rows of the grants to this admin; null if the site has no cluster. */
  grantsOf: ((admin: string) => ComponentChildren) | null;
}

function Keys({ d, sso: { keys, provider } }: { d: SiteData; sso: Sso }) {
  const quorum = (provider.machines.length >> 1) + 1;
  const nodes = useLive(provider.machines.length > 0 ? d.nodes : undefined);
  const names = provider.machines.map((id) => nodes?.find((node) => node.id === id)?.name ?? keyText(id)).sort().join(', ');
  return (
    <>
      {keys.length > 0 ? plural(keys.length, 'key') : <span class="t-act">None yet, so nobody can log in. Check that the machines reach the provider.</span>}
      <span class="sub2 block">{names ? `Fetched by ${names}; ${quorum} must agree` : 'Pinned: an owner must replace them when the provider rotates them'}</span>
    </>
  );
}

function Provider({ d, sso, grantsOf }: Props & { sso: Sso }) {
  const { issuer, portal_client: portal, cli_client: cli, valid_for_s: life, groups } = sso.provider;
  return (
    <>
      <dl class="kv cb">
        <dt>Provider</dt><dd>{issuer}</dd>
        <dt>Portal client</dt><dd>{portal ?? 'none'}</dd>
        <dt>qb client</dt><dd>{cli ?? 'none'}</dd>
        <dt>A login lasts</dt><dd>{lifeText(life)}</dd>
        <dt>Signing keys</dt><dd><Keys d={d} sso={sso} /></dd>
      </dl>
      {groups.map((group) => (
        <ul class="rows sso-rows" key={group.name} aria-label={`Group ${group.name}`}>
          <li>
            <span class="grow any"><b>{group.name}</b> <Chip>{roleText(group)}</Chip><span class="sub2 block">claim {group.claim} has {group.value}</span></span>
            {grantsOf ? <OrderButton order="cluster.grant" fields={{ admin: GROUP_PREFIX + group.name }} look="sm">Grant cluster role</OrderButton> : null}
          </li>
          {grantsOf?.(GROUP_PREFIX + group.name)}
        </ul>
      ))}
      <p class="cb row wrap sso-rows">
        <OrderButton order="sso.set" look="sm">Edit provider and groups</OrderButton>
        <OrderButton order="sso.keys" look="sm">Replace keys</OrderButton>
        <OrderButton order="sso.revoke" look="sm">End a person's logins</OrderButton>
        <OrderButton order="sso.remove" look="sm dz end">Remove provider</OrderButton>
      </p>
    </>
  );
}

export const SsoSection = ({ sso, ...props }: Props) => (
  <section class="card bottom" aria-label="Single sign-on">
    <div class="ch"><h2>Single sign-on</h2></div>
    {sso ? <Provider {...props} sso={sso} /> : (
      <div class="cb">
        <p class="muted bottom">Let people log in with their company account. Their groups make them viewers or operators, never owners.</p>
        <OrderButton order="sso.set" look="sm">Set up single sign-on</OrderButton>
      </div>
    )}
  </section>
);
