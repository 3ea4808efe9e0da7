// What the form for a chart starts with, and how its values reach `qb portal`.

import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { asProblem, post } from '../../api/client.ts';
import type { Problem } from '../../api/schema.ts';
import type { Values } from '../../signed/objects.ts';
import { readChoice } from '../../state/cluster/addons.ts';
import type { ChartMemory } from '../../state/cluster/chart.ts';
import { data, type SiteData } from '../../state/data.ts';
import { upload } from '../../state/operations.ts';
import type { Answer } from '../../state/tasks.ts';
import { decodeText } from '../../state/textfile.ts';
import { loadVerified } from '../../state/verified.ts';

/** The most that `qb` reads from a file of values. */
const FILE_BYTES = 8 << 20;
/** How long typing must pause before the values are sent, in milliseconds. */
const PAUSE_MS = 400;

export interface Present {
  /** Loaded on demand, with the parser of YAML. */
  yaml: typeof import('../../state/cluster/chart.ts');
  /** The signed chart, version and namespace; empty for a new add-on, and for one that a compromised key signed. */
  signed: Values;
  /** Null unless this computer has set the signed version. */
  memory: ChartMemory | null;
}

async function loadPresent(d: SiteData | null | undefined, cluster: string, addon: string): Promise<Present> {
  const [yaml, site] = await Promise.all([import('../../state/cluster/chart.ts'), d && addon ? loadVerified(d) : null]);
  const now = site?.fold.software.find((one) => one.cluster === cluster)?.addons.find(({ name }) => name === addon);
  const signed: Values = (now?.choice && !site?.isHeld(now) && readChoice(now.choice)?.values) || new Map();
  const inputs = signed.get('inputs');
  return { yaml, signed, memory: inputs ? await post<ChartMemory | null>('/v1/portal/query', { chart: { inputs } }) : null };
}

/** How an add-on is set now. `addon` is empty for a new one. */
export function usePresent(cluster: string, addon: string): Answer<Present> {
  const [attempt, setAttempt] = useState(0);
  const [last, setLast] = useState<{ value?: Present; problem?: Problem }>({});
  useLayoutEffect(() => {
    let isWanted = true;
    setLast({});
    void loadPresent(data.peek(), cluster, addon).then((value) => ({ value }), (e) => ({ problem: asProblem(e) })).then((answer) => isWanted && setLast(answer));
    return () => {
      isWanted = false;
    };
  }, [cluster, addon, attempt]);
  return { ...last, retry: () => setAttempt(attempt + 1) };
}

/**
 * Sends values as a file, because requests are listed for other tabs. Returns its number, null for an empty text, or a
 * sentence that says why there is none yet. A new `turn` sends it again.
 */
export function useUpload(text: string, turn: number): number | null | string {
  const [last, setLast] = useState<{ text: string; turn: number; result: number | string } | null>(null);
  // The portal takes one upload at a time.
  const queue = useRef<Promise<unknown>>(Promise.resolve());
  useEffect(() => {
    if (!text.trim()) return undefined;
    let isWanted = true;
    const send = async (): Promise<void> => {
      if (!isWanted) return;
      const result = await upload(new File([text], 'values.yaml'), () => undefined, new AbortController().signal).catch((e: unknown) => asProblem(e).detail);
      setLast({ text, turn, result });
    };
    const timer = setTimeout(() => (queue.current = queue.current.then(send)), PAUSE_MS);
    return () => {
      isWanted = false;
      clearTimeout(timer);
    };
  }, [text, turn]);
  return !text.trim() ? null : last?.text === text && last.turn === turn ? last.result : 'The values are being read.';
}

/** The text of a chosen file, or why it has none. */
export interface ValuesFile {
  text: string;
  fault: string | null;
}

async function readValues(file: File): Promise<ValuesFile> {
  if (file.size > FILE_BYTES) return { text: '', fault: 'This file is larger than 8 MiB.' };
  const text = await file.arrayBuffer().then((bytes) => decodeText(new Uint8Array(bytes)), () => null);
  return text === null ? { text: '', fault: 'This file cannot be read as text. Choose a YAML or JSON file.' } : { text, fault: null };
}

/** Chooses a file of values. Its contents are never shown. */
export function ValuesFileField({ help, value, set }: { help: string; value: ValuesFile | null; set(file: ValuesFile | null): void }) {
  const id = useId();
  const choose = async (picker: HTMLInputElement): Promise<void> => {
    const file = picker.files?.[0];
    const read = file ? await readValues(file) : null;
    if (picker.files?.[0] === file) set(read);
  };
  return (
    <div class="fld">
      <label class="lbl" for={id}>File with values</label>
      <input id={id} type="file" class="file-field" aria-describedby={`${id}-notes`} onChange={(e) => void choose(e.currentTarget)} />
      <div id={`${id}-notes`} class="field-notes">
        <p class="t-bad" aria-live="polite">{value?.fault}</p>
        <p class="faint">{help}</p>
      </div>
    </div>
  );
}
