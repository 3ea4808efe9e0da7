// Reads YAML and JSON as kubectl does. The parser is large, so this file is only reached by `import()`.

import { type Document, isScalar, parseAllDocuments, visit } from 'yaml';

export type Mapping = { [key in 'apiVersion' | 'items' | 'kind' | 'labels' | 'metadata' | 'name' | 'namespace']?: unknown };
export const isMapping = (value: unknown): value is Mapping => typeof value === 'object' && value !== null && !Array.isArray(value);

/** A document with its first line, counted from 1. */
export interface Located {
  line: number;
  value: unknown;
}

/** It carries no message of the parser, since that may quote a secret. */
export class InvalidYaml extends Error {
  constructor(readonly line: number) {
    super(`Line ${line} is not valid YAML or JSON.`);
  }
}

const lineAt = (text: string, offset: number): number => text.slice(0, offset).split('\n').length;

/** Several JSON objects in a row are not YAML, but kubectl reads them. Null for any other text. */
function jsonSequence(text: string): Located[] | null {
  const all: Located[] = [];
  let [depth, start, end] = [0, 0, 0];
  for (const { 0: token, index } of text.matchAll(/"(?:[^"\\]|\\.)*"|[{}]/g)) {
    if (token === '{' && depth++ === 0) start = index;
    if (token !== '}' || --depth !== 0) continue;
    try {
      all.push({ line: lineAt(text, start), value: JSON.parse(text.slice(end, index + 1)) });
    } catch {
      return null;
    }
    end = index + 1;
  }
  return all.length > 1 && text.slice(end).trim() === '' ? all : null;
}

function located(text: string, document: Document.Parsed, wins: 'first' | 'last'): Located {
  const [error, line] = [document.errors[0], lineAt(text, document.contents?.range[0] ?? 0)];
  if (error) throw new InvalidYaml(lineAt(text, error.pos[0]));
  visit(document, {
    Map(_, map) {
      const seen = new Set<unknown>();
      for (const [at, { key }] of map.items.entries()) {
        // YAML reads `{{ name }}` as a mapping whose key is a mapping.
        if (!isScalar(key)) throw new InvalidYaml(lineAt(text, map.range?.[0] ?? 0));
        // A repeated key is renamed and not dropped, since its value may have anchors.
        if (wins === 'first' && seen.has(key.value)) key.value = `repeated key ${at}`;
        seen.add(key.value);
      }
    },
    Scalar(place, scalar) {
      // kubectl has the booleans of YAML 1.1.
      const isBare = place !== 'key' && scalar.type === 'PLAIN' && !scalar.tag;
      if (isBare && /^(y|yes|on|n|no|off)$/i.test(String(scalar.value))) scalar.value = /^(y|on)/i.test(String(scalar.value));
    },
  });
  try {
    // This throws for aliases that are unknown, circular, or expand too far.
    return { line, value: JSON.parse(JSON.stringify(document.toJS())) };
  } catch {
    throw new InvalidYaml(line);
  }
}

/** The documents of a text. `wins` says which value of a repeated key counts. Throws `InvalidYaml`. */
export const documents = (text: string, wins: 'first' | 'last'): Located[] =>
  jsonSequence(text) ?? parseAllDocuments(text, { merge: true, uniqueKeys: false, logLevel: 'silent' }).map((one) => located(text, one, wins));
