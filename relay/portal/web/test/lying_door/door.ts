// Stands in for `fetch`: records the answers of a real site, replays them with one altered, and captures what is to be signed.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { request } from 'node:http';
import { buffer, text as read } from 'node:stream/consumers';
import type { AuditExport } from '../../src/api/schema.ts';
import { type Bytes, unbase64 } from '../../src/signed/bytes.ts';
import { parseEnvelope } from '../../src/signed/envelope.ts';
import { type Intent, parseIntent } from '../../src/signed/intent.ts';

const setting = (name: string): string => process.env[name] ?? assert.fail(`${name} is not set: run this by tests/tests/browser/lying_door.rs`);
export const BASE = '/v1/sites/lyon';

export interface Answer {
  status: number;
  body: string;
}

/** Runs `qb` as the site's founder. Throws if it fails. */
export const qb = (...args: string[]): string => execFileSync(setting('QB_PROGRAM'), [...args, '-y'], { encoding: 'utf8', stdio: 'pipe' });

const forward = (method: string, path: string, body?: string): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const options = { socketPath: setting('QB_SOCKET'), method, path, agent: false, headers: { 'Content-Type': 'application/json' } };
    request(options, (answer) => resolve(read(answer).then((all) => ({ status: answer.statusCode ?? 0, body: all })))).on('error', reject).end(body);
  });

/** The site's backup. A site serves it as its state, without the history, only once it has really dropped records. */
export const backup = (): Promise<Uint8Array> =>
  new Promise((resolve, reject) => {
    request({ socketPath: setting('QB_SOCKET'), path: `${BASE}/backup`, agent: false }, (answer) => resolve(buffer(answer))).on('error', reject).end();
  });

export const door = {
  /** By path below the site, or by `plan` and the action. */
  recorded: new Map<string, Answer>(),
  altered: new Map<string, Answer>(),
  requested: new Set<string>(),
  signed: [] as Intent[],
  /** The signed state that the door serves; null if it has none. */
  state: null as Uint8Array | null,
};

export const honest = <T>(key: string): T => JSON.parse((door.recorded.get(key) ?? assert.fail(`${key} was not requested`)).body);
export const alter = (key: string, body: unknown, status = 200): void => void door.altered.set(key, { status, body: JSON.stringify(body) });

globalThis.fetch = (async (target: string, { method, body }: { method: string; body?: string }) => {
  if (target === '/v1/sign') {
    door.signed.push(parseIntent(unbase64(JSON.parse(body ?? '').payload)));
    throw new Error('captured');
  }
  if (method === 'POST' && target.startsWith(`${BASE}/intents`)) {
    door.signed.push(parseIntent(parseEnvelope(body as unknown as Bytes).payload));
    throw new Error('captured');
  }
  if (target === `${BASE}/state`) {
    door.requested.add('/state');
    return door.state ? new Response(new Uint8Array(door.state)) : Response.json({ type: 'no_route', status: 404, detail: 'There is no such route.' }, { status: 404 });
  }
  const [path = '', query] = target.split('?');
  const key = body === undefined ? path.slice(BASE.length) : `plan ${JSON.stringify(JSON.parse(JSON.parse(body).payload).action)}`;
  door.requested.add(key);
  if (!door.recorded.has(key)) door.recorded.set(key, await forward(method, key === '/audit' ? `${path}?from=1&limit=500` : target, body));
  const answer = (door.altered.get(key) ?? door.recorded.get(key)) as Answer;
  const json = JSON.parse(answer.body);
  // A door that lies does not warn of what it has caused.
  if (body !== undefined && door.altered.size > 0 && !door.altered.has(key)) json.rejected = null;
  if (key === '/audit' && answer.status === 200) json.records = (json as AuditExport).records.filter(({ index }) => index >= Number(new URLSearchParams(query).get('from')));
  return { ok: answer.status < 300, status: answer.status, json: async () => json, text: async () => JSON.stringify(json) };
}) as unknown as typeof fetch;
