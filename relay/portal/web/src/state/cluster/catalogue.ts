// The add-ons, options and defaults of this release. `just generate` writes api/catalogue.json from the Rust tables.

import generated from '../../api/catalogue.json';

export type ValueForm =
  | 'addresses' | 'endpoint' | 'endpoints' | 'folder' | 'hosts' | 'ports' | 'server' | 'switch' | 'text' | 'url'
  | { word: string[] }
  | { number: [least: number, most: number] }
  | { amount: string[] };

/** An option of a cluster or of an add-on. */
export interface OptionSpec {
  name: string;
  meaning: string;
  form: ValueForm;
  /** The allowed values, for people. */
  takes: string;
  /** Only for add-ons, where an option without a default is required. */
  default?: string;
  /** An option of the cluster that must be on while this one is. */
  needs?: string;
}

export interface Release {
  version: string;
  /** The supported minor versions, such as `1.31-1.35` or `1.25-`. */
  kubernetes: string;
}

export interface AddonSpec {
  name: string;
  meaning: string;
  /** What it needs of machines, in sentences. */
  hosts: string | null;
  /** What is lost when it is removed, in sentences. */
  removal: string | null;
  /** An option of the cluster that must be on. */
  needs: string | null;
  isPodNetwork: boolean;
  /** Whether it can only be upgraded, one minor version at a time. */
  isStepwise: boolean;
  /** Newest first. */
  releases: Release[];
  options: OptionSpec[];
}

interface Catalogue {
  addons: AddonSpec[];
  options: OptionSpec[];
  /** The options that `cis=on` sets as well. */
  cisNeeds: [name: string, value: string][];
  /** The findings of preflight that an order may ignore. */
  ignorable: [code: string, title: string][];
  /** The default backup schedule. */
  schedule: [field: string, value: string][];
}

export const CATALOGUE = generated as unknown as Catalogue;

export const addonSpec = (name: string): AddonSpec | undefined => CATALOGUE.addons.find((spec) => spec.name === name);

/** An add-on as agent/drivers reads its file, without what is needed to render it. */
export const setOf = ({ meaning, needs, isPodNetwork, isStepwise, releases, options }: AddonSpec): object => ({
  meaning, needs, 'pod-network': isPodNetwork, stepwise: isStepwise,
  release: releases.map((release) => ({ ...release, images: [] })),
  option: options.map((option) => ({ ...option, takes: undefined })),
});

/** The catalogue that agent/orders plans with. */
export const addonSets = (): Record<string, object> => Object.fromEntries(CATALOGUE.addons.map((spec) => [spec.name, setOf(spec)]));

/** A `meaning` as a sentence. */
export const described = ({ meaning }: { meaning: string }): string => `${meaning.charAt(0).toUpperCase()}${meaning.slice(1)}.`;
