// Registries of a cluster: hosts and mirrors as agent/drivers/src/registries reads them, and logins sealed as
// agent/backup/src/data_key.rs does.

import type { Actions } from './actions.ts';
import { base64, base64url, type Bytes, concat, random, u64, utf8 } from './bytes.ts';
import { sealSecret } from './seal.ts';

type Login = Actions['cluster.registry.login'];

const DOCKER_HUB = ['docker.io', 'index.docker.io', 'registry-1.docker.io'];
const ADDRESS = /^(?:(https?):\/\/)?((?:[a-z0-9][a-z0-9-]*\.)*[a-z0-9][a-z0-9-]*(?::([1-9]\d{0,4}))?)((?:\/[\w.~-]+)*)\/*$/i;

function split(text: string): { scheme: string; host: string; path: string } | null {
  const [, scheme = '', host, port = '1', path = ''] = ADDRESS.exec(text.trim()) ?? [];
  return host && Number(port) < 65_536 && !/\/\.\.?(\/|$)/.test(path) ? { scheme: scheme.toLowerCase(), host: host.toLowerCase(), path } : null;
}

/** `HOST`, `HOST:PORT` or `*`; null for anything else. */
export function readHost(text: string): string | null {
  if (text.trim() === '*') return '*';
  const address = split(text);
  if (!address || !['', '/v1', '/v2'].includes(address.path)) return null;
  return DOCKER_HUB.includes(address.host) ? 'docker.io' : address.host;
}

/** The URL of a mirror in its signed form; null if it is none. */
export function readMirror(text: string): string | null {
  const address = split(text);
  if (!address) return null;
  const scheme = address.scheme || (/^(localhost|127\.0\.0\.1):(?!443$)/.test(address.host) ? 'http' : 'https');
  return `${scheme}://${DOCKER_HUB.includes(address.host) ? 'registry-1.docker.io' : address.host}${address.path === '/v2' ? '' : address.path}`;
}

/** HMAC-SHA-256 over a label and the scope of a host's login, each after its length. */
export async function scopedHash(key: Bytes, label: string, cluster: string, host: string): Promise<Bytes> {
  const parts = [`qb/cluster-secret/${label}/1`, cluster, `registry ${host}`, 'members'].map(utf8);
  const imported = await crypto.subtle.importKey('raw', key, { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  return new Uint8Array(await crypto.subtle.sign('HMAC', imported, concat(...parts.flatMap((part) => [u64(part.length), part]))));
}

/** The login for a host in a form that only these nodes can open. `nodes` are sorted by key. */
export async function sealLogin(site: string, { cluster, host }: Omit<Login, 'secret'>, nodes: readonly string[], login: { user: string; password: string }): Promise<Login> {
  const [key, iv] = [random(32), random(12)];
  const id = base64url(await scopedHash(key, 'id', cluster, host));
  const cipher = await crypto.subtle.importKey('raw', await scopedHash(key, 'data', cluster, host), 'AES-GCM', false, ['encrypt']);
  const encrypted = new Uint8Array(await crypto.subtle.encrypt({ name: 'AES-GCM', iv }, cipher, utf8(JSON.stringify(login))));
  const holders = await Promise.all(nodes.map((node) => sealSecret(site, `cluster secret ${id}`, node, base64(key))));
  // A page keeps no key with which it could recognize the login later.
  return { cluster, host, secret: { key: id, check: base64url(random(32)), data: base64(concat(iv, encrypted)).match(/.{1,1000}/g) ?? [], holders } };
}
