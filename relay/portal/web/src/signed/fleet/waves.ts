// Which sites an order is for, in which wave and with which steps, from its parts: see consensus/model/src/fleet/parts.rs.

import { utf8 } from '../bytes.ts';
import { ensure } from '../intent.ts';
import { call, loadModule } from '../module.ts';

/** By the id of each site that has a part: its wave from 1, or null if the order has no waves. */
export type Waves = ReadonlyMap<string, number | null>;

/** The steps that differ by site, as JSON texts in the order of their first use, each with its number of sites. */
export type OwnSteps = ReadonlyMap<string, number>;

interface Table {
  /** JSON texts. A site's first piece has its wave. */
  pieces: string[];
  /** The first leaf belongs to no site. */
  leaves: [site: string, pieces: number[]][];
}

function present<T>(value: T | null | undefined): T {
  ensure(value !== null && value !== undefined, 'the list of its sites is malformed');
  return value;
}

/** Reads the parts that a relay has sent. Throws unless they have the Merkle `root` that the order names. */
export async function verifyParts(parts: string, root: string): Promise<{ waves: Waves; own: OwnSteps }> {
  await loadModule();
  ensure(call('fleet.parts', [], utf8(parts)) === root, 'the relay lists other sites or waves than the order names');
  const { pieces, leaves } = JSON.parse(parts) as Table;
  const [waves, own] = [new Map<string, number | null>(), new Map<string, number>()];
  for (const [site, indexes] of leaves.slice(1)) {
    const [first, ...steps] = indexes.map((index) => present(pieces[index]));
    const wave: unknown = JSON.parse(present(first)).wave?.wave;
    waves.set(site, typeof wave === 'number' ? wave + 1 : null);
    for (const step of steps) own.set(step, (own.get(step) ?? 0) + 1);
  }
  return { waves, own };
}
