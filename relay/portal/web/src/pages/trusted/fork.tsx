// Why a passkey's entry for a fleet was not signed, and the way on if the relay has lost entries for good.

import { useMemo, useState } from 'preact/hooks';
import { TextField } from '../../dialogs/controls.tsx';
import { despite, WouldFork } from '../../state/fleet/fork.ts';
import { withFleet } from '../../state/fleet/summary.ts';
import { Cmd } from '../../ui/parts.tsx';
import { Failure, type Work } from './parts.tsx';

/** How many sites are listed with their command. */
const LISTED = 10;

function SignAnyway({ fork, sign }: { fork: WouldFork; sign(): void }) {
  const [typed, setTyped] = useState('');
  const { log, ahead } = fork;
  const word = `${log.name}/fork`;
  return (
    <details class="gap">
      <summary>If these entries are lost permanently</summary>
      <p class="fld">
        You can give them up, and sign anyway. <b>They may have removed people or keys, which then keep their rights.</b> Repeat such removals first. The sites
        that have the entries take no further entry of the fleet until each joins again:
      </p>
      {ahead.slice(0, LISTED).map(({ name }) => <Cmd key={name}>{withFleet(`qb fleet join ${name} --again`, log)}</Cmd>)}
      {ahead.length > LISTED ? <p class="muted">The same holds for {ahead.length - LISTED} more, which the tab Sites shows as unverified.</p> : null}
      <div class="gap"><TextField label={`Type ${word} to confirm`} value={typed} set={setTyped} /></div>
      <button type="button" class="btn dz" disabled={typed.trim() !== word} onClick={sign}>Sign anyway</button>
    </details>
  );
}

/** Like `Failure`, for work that appends to a fleet's log. The failed work is offered again only while `shown`, which it was made of, stays the same. */
export function EntryFailure({ work, shown }: { work: Work; shown: unknown }) {
  const isCurrent = useMemo(() => shown, [work.failed]) === shown;
  const { error, task } = work.failed ?? {};
  return (
    <>
      <Failure work={work} />
      {isCurrent && task && error instanceof WouldFork ? <SignAnyway fork={error} sign={() => work.start(() => despite(error, task))} /> : null}
    </>
  );
}
