// The old and the new values of what an intent changes.

import { utc } from '../signed/sentence.ts';
import { visible } from '../signed/strict.ts';
import type { Difference } from '../state/differences/rows.ts';
import { byName } from '../state/format.ts';

function Value({ field, value }: { field: string; value: string | undefined }) {
  if (!value) return <i class="faint">{value === undefined ? 'not set' : 'empty'}</i>;
  return <>{field === 'until_ms' && /^\d{13}$/.test(value) ? utc(Number(value)) : visible(value)}</>;
}

export function Differences({ rows, caption = "Changes, by the site's signed history" }: { rows: readonly Difference[]; caption?: string }) {
  if (rows.length === 0) return null;
  return (
    <div class="stacks">
      <table class="flow changes">
        <caption class="lbl">{caption}</caption>
        <thead>
          <tr><th scope="col">Name</th><th scope="col">Old</th><th scope="col">New</th></tr>
        </thead>
        <tbody>
          {[...rows].sort((a, b) => byName({ name: a.field }, { name: b.field })).map(({ field, old, new: next }) => (
            <tr key={field}>
              <td data-label="Name"><div>{visible(field)}</div></td>
              <td data-label="Old" class="muted"><div><Value field={field} value={old} /></div></td>
              <td data-label="New" class="strong"><div><Value field={field} value={next} /></div></td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
