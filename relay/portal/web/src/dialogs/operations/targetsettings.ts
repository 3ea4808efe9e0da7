// Checks what is typed for a backup target, as `qb backup target add` and `Store::open` in agent/targets do.

import type { Target } from '../../signed/operations.ts';
import type { TargetFields, TargetType } from '../../state/forminput.ts';
import type { Described } from './secret.tsx';
import { flags, quoted, readCertificates, readCount, readName, readPublicLines, readUrl, refuse } from './typed.ts';

export const TARGET_TYPES: Record<TargetType, { label: string; schemes: string[]; example: string }> = {
  s3: { label: 'S3', schemes: ['https', 'http'], example: 'https://HOST/BUCKET/FOLDER' },
  ssh: { label: 'SSH', schemes: ['sftp', 'ssh'], example: 'sftp://USER@HOST/FOLDER' },
  share: { label: 'Share', schemes: ['file'], example: '/mnt/nas/qb' },
};

/** The fields of a stored target, or of an empty form. */
export function targetFields({ name = '', url = '', region = '', trust = [], kib_per_s, lock_days }: Partial<Target> = {}): TargetFields {
  const type = /^file:/i.test(url) ? 'share' : /^(sftp|ssh):/i.test(url) ? 'ssh' : 's3';
  return { name, type, address: url, accessKey: '', secret: '', trust: trust.join('\n'), region, limit: String(kib_per_s || ''), lockDays: String(lock_days || '') };
}

function readAddress({ type, address }: TargetFields): string {
  const { schemes, example } = TARGET_TYPES[type];
  const sentence = `Enter an address such as ${example}.`;
  const text = address.trim().startsWith('/') ? `file://${address.trim().replace(/[%#?]/g, encodeURIComponent)}` : address.trim();
  const url = readUrl(text, schemes, sentence);
  if (url.password || /[?#]/.test(text)) refuse('The address is stored unencrypted. Remove the password, and anything from ? or # on.');
  const isPlain = (part: string): boolean => /^(?!-)[\w.[\]:-]+$/.test(part);
  const isComplete = { s3: /[^/]/.test(url.pathname), ssh: isPlain(url.username) && isPlain(url.hostname) && url.pathname !== '', share: true }[type];
  const hasControl = /%([01][\da-f]|7f)/i.test(url.pathname);
  return isComplete && !hasControl ? text : refuse(sentence);
}

function readSecret({ type, accessKey, secret }: TargetFields): string {
  if (type === 'share') return '';
  if (type === 'ssh') return secret.includes('PRIVATE KEY') ? `${secret.trim()}\n` : refuse('Paste a private SSH key that has no passphrase.');
  const [key, password] = [accessKey.trim(), secret.trim()];
  if (key === '' || password === '') refuse('Enter the access key and the secret key.');
  // The rules of agent/cli/src/cmd/backup/s3_keys.rs, which catch a pasted line or row of a file.
  if (!/^[!-~]+$/.test(key) || /["'=,;<>[\]{}#]/.test(key)) refuse('Enter only the access key itself, without a name, spaces or quotes.');
  if (/^(export |set |\$env:)?\w*secret[\w ]*key\s*[=:]/i.test(password) || password === '#NAME?') refuse('Enter only the secret key itself, without a name.');
  if (/^ASIA[A-Z0-9]{16}$/.test(key)) refuse('These keys are temporary, so backups would stop within hours. Enter keys that do not expire.');
  // Machines skip a line that begins with #, but also read the format of AWS's credentials file.
  return password.startsWith('#') ? `aws_access_key_id=${key}\naws_secret_access_key=${password}` : `${key}\n${password}`;
}

/** The target without writers. Fields that its type does not show are ignored. With `keep`, the stored secret stays. */
export function readTarget(fields: TargetFields, keep: boolean): Described<Target> {
  const [name, url, secret] = [readName(fields.name), readAddress(fields), keep ? null : readSecret(fields)];
  const isS3 = fields.type === 's3';
  const trust = isS3 ? readCertificates(fields.trust) : fields.type === 'ssh' ? readPublicLines(fields.trust) : [];
  if (fields.type === 'ssh' && trust.length === 0) refuse("Paste the server's host keys.");
  const kib_per_s = readCount(fields.limit, 'the bandwidth limit', 0, 2 ** 32 - 1, 'KiB/s');
  const lock_days = isS3 ? readCount(fields.lockDays, 'the days of the lock', 0, 3_650, 'd') : 0;
  return { order: { name, url, region: isS3 ? fields.region.trim() : '', trust, kib_per_s, lock_days, writers: [] }, secret };
}

/** The command for a checked target, without files and writers. */
export const targetCommand = ({ name, url, region, kib_per_s, lock_days }: Target): string =>
  `qb backup target add ${name} ${quoted(url)}${flags({ region, limit: kib_per_s, 'lock-days': lock_days })}`;
