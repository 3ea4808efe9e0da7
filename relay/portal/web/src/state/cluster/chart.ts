// The values of a chart in its form: those that `qb` has remembered, and the file that the form sends.

import { stringify } from 'yaml';
import { documents, InvalidYaml, isMapping } from './yaml.ts';

/** What `qb` remembers of a chart that was set from this computer: see agent/cli/src/cmd/cluster/addon/application/memory.rs. */
export interface ChartMemory {
  /** Null unless the form could take it. */
  chart: string | null;
  repo: string | null;
  allow_unverified_images: boolean;
  /** Without those that may be secret. */
  values: Record<string, unknown>;
  /** The names of those. */
  withheld: string[];
  /** The flags that it was set with, and that the form lacks. */
  flags: string[];
}

/** Values as YAML. Every string is quoted, so that `on` and `0644` stay strings for any reader. */
export const valuesText = (values: ChartMemory['values']): string =>
  Object.keys(values).length === 0 ? '' : stringify(values, { version: '1.1', defaultStringType: 'QUOTE_DOUBLE', defaultKeyType: 'PLAIN', lineWidth: 0 });

/** Why a text cannot be the values of a chart; null if it can. */
export function valuesFault(text: string): string | null {
  try {
    const wrong = documents(text, 'last').find(({ value }) => value !== null && !isMapping(value));
    return wrong ? `Line ${wrong.line} must have the form NAME: VALUE.` : null;
  } catch (e) {
    if (e instanceof InvalidYaml) return e.message;
    throw e;
  }
}

/** One file of two documents, which `qb` merges. What is typed wins, and errors in the chosen file keep their line numbers. */
export const joinValues = (file: string, typed: string): string =>
  file.trim() && typed.trim() ? `${file}${file.endsWith('\n') ? '' : '\n'}---\n${typed}` : typed.trim() ? typed : file;
