// The tab Manage of a fleet that trusts its portal, for an owner's passkey: adding sites, and the ways to a lock and to a repair.

import { useMemo, useState } from 'preact/hooks';
import type { LoginChallenge } from '../../api/schema.ts';
import { TextField } from '../../dialogs/controls.tsx';
import type { Label } from '../../signed/actions.ts';
import type { FleetLog } from '../../signed/fleet/log.ts';
import { keyWords } from '../../signed/keytext.ts';
import { Resource, sites, useLive } from '../../state/data.ts';
import { addSite, append } from '../../state/fleet/entries.ts';
import { withFleet } from '../../state/fleet/summary.ts';
import { Card } from '../../ui/card.tsx';
import { Cmd, Loading } from '../../ui/parts.tsx';
import { NewSiteLink } from '../../ui/setuplinks.tsx';
import { isKey, KEY_RULE } from '../tasks/fleetpeople.tsx';
import { EntryFailure } from './fork.tsx';
import { useWork } from './parts.tsx';

/** Labels sorted by key; null unless each word is KEY=VALUE. The model checks the rest before anything is signed. */
function readLabels(typed: string): Label[] | null {
  const pairs = typed.split(/[\s,]+/).filter(Boolean).map((word) => word.split('='));
  if (pairs.some((pair) => pair.length !== 2)) return null;
  return pairs.map(([key = '', value = '']) => ({ key, value })).sort((a, b) => (a.key < b.key ? -1 : 1));
}

function AddSites({ log }: { log: FleetLog }) {
  const [typed, setTyped] = useState('');
  const [added, setAdded] = useState<string | null>(null);
  const [all, work, labels] = [useLive(sites), useWork(), readLabels(typed)];
  if (!all) return <Loading resource={sites} what="sites" />;
  const others = all.filter(({ id, founded }) => founded && !log.sites.has(id));
  const [trusting, locked] = [others.filter((site) => site.trusts_portal), others.filter((site) => !site.trusts_portal)];
  return (
    <div class="cb">
      {added ? <p class="strong bottom" role="status">{added} has joined the fleet.</p> : null}
      {trusting.length === 0 ? <p class="row wrap"><span class="muted">No site that trusts this portal is left to add.</span><NewSiteLink /></p> : (
        <>
          <TextField
            label="Labels (optional)" value={typed} set={setTyped} placeholder="region=south" error={labels ? null : 'Give labels such as region=south,size=small.'}
            help="Rollouts can choose sites by them."
          />
          <p class="row wrap">
            {trusting.map(({ id, name }) => (
              <button key={id} type="button" class={trusting.length === 1 ? 'btn p' : 'btn'} disabled={work.isBusy || !labels} onClick={() => labels && work.start(() => addSite(log.id, id, labels).then(() => setAdded(name)))}>Add {name}</button>
            ))}
          </p>
          <p class="faint gap">The fleet's people become administrators of the site. Your browser asks for your passkey twice: for the site, and for the fleet.</p>
        </>
      )}
      {locked.length > 0 ? <p class="muted gap">Locked sites cannot join while the fleet trusts the portal: {locked.map(({ name }) => name).join(', ')}.</p> : null}
      <EntryFailure work={work} shown={typed} />
    </div>
  );
}

function HowToLock({ log, admin }: { log: FleetLog; admin: string }) {
  const [typed, setTyped] = useState('');
  const relay = useLive(useMemo(() => new Resource<LoginChallenge>('/v1/login', 600_000), []));
  const [work, key, name] = [useWork(), typed.trim(), `${log.name.slice(0, 57)}-owner`];
  const isAdded = log.people?.admins.get(admin)?.keys.has(key) === true;
  const add = () => work.start(() => append(log.id, { people: { key_add: { admin, key: { key, class: 'cli', expires_ms: null } } } }));
  return (
    <details class="gap">
      <summary>Lock the fleet, or set up qb</summary>
      <ol class="causes">
        <li>Install qb on your computer, and make a key.<Cmd on="your computer">{`qb key new ${name}`}</Cmd></li>
        <li>
          <p class="bottom">Add the public key that it prints to your account.</p>
          <TextField
            label="Public key" value={typed} set={setTyped} error={key && !isKey(key) ? KEY_RULE : null}
            help={isKey(key) ? `Its words are ${keyWords(key).join(' ')}.` : null}
          />
          {isAdded ? <p role="status">The fleet has this key.</p> : <button type="button" class="btn sm" disabled={work.isBusy || !isKey(key)} onClick={add}>Add the key</button>}
          <EntryFailure work={work} shown={typed} />
        </li>
        <li>
          Connect qb to the fleet.
          {/* An id can begin with a hyphen. */}
          {relay ? <Cmd on="your computer">{`qb fleet use --relay ${location.origin} --relay-key=${relay.server_key} --key ${name} -- ${log.id}`}</Cmd> : null}
        </li>
        <li>Stop here if you only want to use qb. This locks the fleet, after it has listed what to check. Then lock each site.<Cmd on="your computer">{withFleet('qb fleet lock', log)}</Cmd></li>
      </ol>
    </details>
  );
}

/** `admin` is the owner whose passkey this page has. */
export const TrustedFleet = ({ log, admin }: { log: FleetLog; admin: string }) => (
  <div class="fleet-manage">
    <Card title="Add a site"><AddSites log={log} /></Card>
    <div class="gap">
      <Card title="The fleet trusts its portal">
        <div class="cb">
          <p>The passkeys of its owners may sign its orders. Whoever controls the relay's pages could become root on the machines of all its sites.</p>
          <p class="muted gap">People, bundles, alert channels and the removal of sites need the program qb on your computer.</p>
          <HowToLock log={log} admin={admin} />
        </div>
      </Card>
    </div>
    <div class="gap">
      <Card title="Repair the log">
        <div class="cb">
          <p class="muted bottom">If the relay was restored from a backup, qb sends it the signed entries that it lost. A browser keeps no copy of them. A lost rollout that began here comes back without its waves: withdraw it, and start another.</p>
          <Cmd on="an owner's computer">{withFleet('qb fleet repair', log)}</Cmd>
        </div>
      </Card>
    </div>
  </div>
);
