// Setting the mirrors and certificates of a registry, and its login.

import { byteLength } from '../../signed/bytes.ts';
import { readHost, readMirror, sealLogin } from '../../signed/registries.ts';
import { byKey, sorted } from '../../signed/schema.ts';
import type { VerifiedSite } from '../../signed/site.ts';
import { sitePath } from '../../state/app.ts';
import { registryOf } from '../../state/differences/special.ts';
import { CheckField, TextField } from '../controls.tsx';
import { defineForm, type FormView } from '../form.ts';
import { SecretNotice } from '../operations/secret.tsx';
import { attempt, FILE_BYTES, flags, quoted, readCertificates, refuse } from '../operations/typed.ts';
import { Notice } from './parts.tsx';

const MAX_MIRRORS = 16;

function hostOf(site: VerifiedSite, cluster: string, typed: string): string {
  if (!site.cluster(cluster)) refuse(`The site's signed history has no cluster ${cluster}. Reload the page.`);
  return readHost(typed) ?? refuse('Enter a host such as harbor.example or harbor.example:8443, without a path.');
}

const frame = (title: string, cluster: string): Pick<FormView, 'title' | 'icon' | 'change' | 'command' | 'follow'> => ({
  title,
  icon: 'cloud',
  change: null,
  command: 'qb cluster registry set --help',
  follow: [sitePath('clusters', cluster, 'options'), 'See the registries'],
});

export const registry = defineForm<'registry'>(
  { covers: { 'cluster.registry': { needs: 'cluster', open: ({ cluster = '', host = '' }) => ({ kind: 'registry', cluster, host }) } } },
  (input, { site, edit }) => {
    const { cluster, host: typed = '', removes = false } = input;
    // The order replaces all of them, so a field that was not touched has the host's present value.
    const stored = registryOf(site, { cluster, host: readHost(typed) ?? '' });
    const now = site.isHeld(stored) ? undefined : stored?.order;
    const { mirrors: urls = now?.mirrors.join('\n') ?? '', mirrorsOnly = now?.mirrors_only ?? false, trust: pem = now?.trust.join('\n') ?? '', insecure = now?.insecure ?? false } = input;
    const [made, blocked] = attempt(() => {
      const host = hostOf(site, cluster, typed);
      const empty = { cluster, host, mirrors: [], mirrors_only: false, trust: [], insecure: false };
      if (removes) return { change: { action: { 'cluster.registry': empty } }, command: `qb cluster registry remove ${cluster} ${quoted(host)} --settings` };
      const read = (url: string): string => readMirror(url) ?? refuse('Enter each mirror as https://HOST or https://HOST/v2/PATH, without a login.');
      const [mirrors, trust] = [[...new Set(urls.split(/[\s,]+/).filter(Boolean).map(read))], readCertificates(pem)];
      if (trust.some((line) => !/^(-----(BEGIN|END) CERTIFICATE-----|[A-Za-z0-9+/=]+)$/.test(line))) refuse('Paste only certificates, without the text around them.');
      if (mirrors.length > MAX_MIRRORS) refuse(`Give at most ${MAX_MIRRORS} mirrors.`);
      if (mirrors.length + trust.length === 0 && !insecure) refuse('Enter a mirror or a certificate to see the plan.');
      const isOnly = mirrorsOnly && mirrors.length > 0;
      const words = flags({ mirror: mirrors.join(','), 'mirrors-only': isOnly, ca: trust.length > 0 && 'CA_FILE', insecure });
      const action = { 'cluster.registry': { ...empty, mirrors, mirrors_only: isOnly, trust, insecure } };
      return { change: { action }, command: `qb cluster registry set ${cluster} ${quoted(host)}${words}` };
    });
    return {
      ...frame(`Set a registry of ${cluster}`, cluster),
      blocked,
      ...made,
      warn: <Notice>This replaces the host's mirrors and certificates together. Its login stays.</Notice>,
      left: (
        <>
          <TextField label="Host" value={typed} set={(host) => edit({ host })} placeholder="docker.io" help="A registry or a mirror; * for all registries." />
          <CheckField label="Remove its mirrors and certificates" value={removes} set={(on) => edit({ removes: on })} />
          {removes ? null : (
            <>
              <TextField label="Mirrors" rows={3} value={urls} set={(mirrors) => edit({ mirrors })} placeholder="https://harbor.example/v2/dockerhub" help="One per line. They are asked in this order." />
              <CheckField label="Never ask the registry itself" value={mirrorsOnly} set={(on) => edit({ mirrorsOnly: on })} />
              <TextField label="Certificate of a private CA (PEM)" rows={4} value={pem} set={(trust) => edit({ trust })} help="For this host. Set that of a mirror for the mirror's host." />
              <CheckField label="Accept its certificate without verification" value={insecure} set={(on) => edit({ insecure: on })} />
            </>
          )}
        </>
      ),
    };
  },
);

/** The control plane nodes, if the signed history shows them all and the voters have confirmed each. */
function recipients(site: VerifiedSite, cluster: string): VerifiedSite['nodes'] {
  const nodes = site.nodes.filter((node) => node.cluster === cluster && node.role === 'control-plane');
  if (!site.cluster(cluster)?.isExact) refuse(`This browser cannot verify the control plane of ${cluster}. Run the command below instead.`);
  if (nodes.length === 0) refuse(`${cluster} has no control plane node to encrypt the login for. Attach one first.`);
  if (nodes.some(({ id, name }) => site.covered.nodes.get(id) !== name)) refuse('The voters have not confirmed one of its control plane nodes yet. Open the form again.');
  return nodes;
}

export const registryLogin = defineForm<'registry-login'>(
  { covers: { 'cluster.registry.login': { needs: 'cluster', open: ({ cluster = '', host = '' }) => ({ kind: 'registry-login', cluster, host }) } } },
  ({ cluster, host: typed = '', user: name = '', password = '', removes = false, consent: given }, { site, edit }) => {
    const [made, blocked] = attempt((): Partial<FormView> => {
      const [host, user] = [hostOf(site, cluster, typed), name.trim()];
      if (host === '*') refuse('A login for * would go to every registry. Enter the host that it is for.');
      const action = { 'cluster.registry.login': { cluster, host, secret: null } };
      if (removes) return { change: { action }, command: `qb cluster registry remove ${cluster} ${host} --login` };
      if (!/^[^:\p{Cc}]+$/u.test(user) || password === '') refuse('Enter a user without a colon, and a password.');
      if (byteLength(user + password) > FILE_BYTES) refuse('Shorten the password to 12 KiB.');
      const nodes = recipients(site, cluster);
      const ids = sorted(nodes.map(({ id }) => id), byKey());
      const [consent, command] = [JSON.stringify([cluster, host, ids, user, password]), `qb cluster registry set ${cluster} ${host} --user USER --password-file PASSWORD_FILE`];
      const run = async () => ({ action: { 'cluster.registry.login': await sealLogin(site.trust.site, { cluster, host }, ids, { user, password }) } });
      if (given === consent) return { command, prepare: { key: consent, run } };
      // The request for a plan carries the sealed login, so it is sealed only after a click.
      const warn = (
        <div class="why busy">
          <div class="grow sealing">
            <p class="bottom">
              This browser encrypts the login for <b>{nodes.map((node) => node.name).sort().join(', ')}</b>, which can decrypt it from then on, even if you do not sign.
              Once it is signed, every node of {cluster} gets it.
            </p>
            <button type="button" class="btn p" onClick={() => edit({ consent })}>Encrypt and review</button>
          </div>
        </div>
      );
      return { command, warn, blocked: 'Choose "Encrypt and review" above the plan to continue.' };
    });
    return {
      ...frame(`Set a registry login of ${cluster}`, cluster),
      command: `qb cluster registry set ${cluster} ${readHost(typed)?.replace('*', 'HOST') ?? 'HOST'} --user USER --password-file PASSWORD_FILE`,
      blocked,
      ...made,
      left: (
        <>
          <TextField label="Host" value={typed} set={(host) => edit({ host })} placeholder="harbor.example" help="A registry, a mirror or the proxy. Only this host gets the login." />
          <CheckField label="Remove its login" value={removes} set={(on) => edit({ removes: on })} />
          {removes ? null : (
            <>
              <SecretNotice />
              <TextField label="User" value={name} set={(user) => edit({ user })} />
              <TextField secret label="Password or access token" value={password} set={(text) => edit({ password: text })} help="It replaces the whole login. Identity tokens and client certificates are set with qb." />
            </>
          )}
        </>
      ),
    };
  },
);
