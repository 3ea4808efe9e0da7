// What a form tells people about the named types of fields, while they type. The module checks the whole order before it is signed.

import { is32, isHost, isName, isVersion } from './names.ts';
import { isEndpoint, parseNetwork } from './settings.ts';

type Rule = [holds: (text: string) => boolean, expected: string];

const KEY: Rule = [is32, '32 bytes as base64url'];

/** By the names of the types in qb-model. */
export const NAMED: Partial<Record<string, Rule>> = {
  Name: [isName, '1 to 63 of a-z, 0-9 and -, not - at either end'],
  HostName: [isHost, 'a host name'],
  Version: [isVersion, 'a version such as 1.36.2'],
  NodeId: KEY,
  PublicKey: KEY,
  Digest: KEY,
  Endpoint: [isEndpoint, 'a host name or an IPv4 address'],
  Subnet: [(text) => parseNetwork(text) !== null, 'an IPv4 network'],
  HostGlob: [(text) => /^[a-z0-9.*?-]{1,63}$/.test(text), 'a pattern of host names'],
  Cidr: [(text) => /^(\d{1,3}(\.\d{1,3}){3}|[0-9a-f:.]*:[0-9a-f:.]*)\/(0|[1-9]\d{0,2})$/.test(text), 'a block of addresses'],
};

/** Whether a relay or an identity provider can have this address. */
export const isUrl = (text: string): boolean =>
  text.length <= 256 && /^(https:\/\/(?![/:]|$)|http:\/\/(localhost|127\.0\.0\.1)(?=[:/]|$))[A-Za-z0-9\-._~:/[\]%]*$/.test(text);
