// The steps that bring the first machines into a site: registration, installation, authorization.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { NodeView } from '../../api/schema.ts';
import { TextField } from '../../dialogs/controls.tsx';
import { areLastWords, keyWords } from '../../signed/keytext.ts';
import { isName } from '../../signed/names.ts';
import { save } from '../../state/export.ts';
import { plural, size } from '../../state/format.ts';
import { causes } from '../../state/install.ts';
import { NAME_RULE, type Setup } from '../../state/newsite.ts';
import { type Printed, type Task, useQuery } from '../../state/tasks.ts';
import { Filter } from '../../ui/controls.tsx';
import { Cmd, Copy, Ident, Status } from '../../ui/parts.tsx';
import { TaskButton, Unanswered } from '../../ui/task.tsx';
import { PackageForm } from '../tasks/software.tsx';

/** How many waiting machines are drawn. The search finds the others. */
const DRAWN = 12;

export function Register({ setup, task }: { setup: Setup; task: Task }) {
  const [org, setOrg] = useState('');
  return (
    <>
      <TextField label="Your org at the relay" value={org} set={setOrg} error={org && !isName(org) ? NAME_RULE : null} help={`${setup.relay} accepts machines only of registered sites.`} />
      <TaskButton task={task} request={isName(org) ? { register: { site: setup.id, org } } : null}>Register the site</TaskButton>
      <details class="gap" open={task.state === 'failed'}>
        <summary>If your key does not belong to the org yet</summary>
        <p class="muted">Paste an invitation link in the terminal, then register the site.</p>
        <TaskButton task={task} look="" request={{ 'join-org': { site: setup.id } }}>Use an invitation</TaskButton>
        <p class="muted gap">Or ask the relay's operator to add your public key:</p>
        <p class="row"><code class="any">{setup.key}</code><Copy text={setup.key} label="Copy your public key" /></p>
      </details>
    </>
  );
}

export function InstallLine({ site }: { site: string }) {
  type Package = { format: string; arch: string; version: string; vendor_sha256: string };
  const answer = useQuery<Printed<{ line: string; packages: Package[] }>>({ 'install-line': { site } });
  if (!answer.value) return <Unanswered answer={answer}>Downloading and verifying the relay's packages.</Unanswered>;
  const { line, packages } = answer.value.document;
  return (
    <>
      <Cmd on="each machine">{line}</Cmd>
      <p class="muted gap">
        This computer has verified that the packages add only this site's enrolment file to the vendor's. Those came from the relay too, so
        compare their digests with the vendor's SHA256SUMS:
      </p>
      {packages.map((one) => <p key={one.vendor_sha256} class="sub2 any">{one.version} {one.arch} {one.format}: <code>{one.vendor_sha256}</code></p>)}
    </>
  );
}

/** `silence` says why no machine answers, if that is known. */
export function Install({ setup, silence }: { setup: Setup; silence: string | undefined }) {
  const [wantsLine, setWantsLine] = useState(false);
  const file = `${setup.name}.enroll.json`;
  return (
    <>
      {setup.relay ? (
        <div class="fld">
          <h3>With one command</h3>
          {wantsLine ? <InstallLine site={setup.id} /> : <button type="button" class="btn p" onClick={() => setWantsLine(true)}>Show the install command</button>}
        </div>
      ) : null}
      <div class="fld">
        <h3>With the enrolment file</h3>
        <p class="muted">Install the package qb-agent on each machine, and copy this file there. It holds no secret.</p>
        <p class="gap"><button type="button" class="btn long" onClick={() => save(file, 'application/json', setup.enrolment)}>Download {file}</button></p>
        <Cmd on="each machine">{`sudo qb-agent enroll ${file} && sudo systemctl start qb-agent`}</Cmd>
      </div>
      <details>
        <summary>With a package that contains the file</summary>
        <PackageForm site={setup} />
      </details>
      <details>
        <summary>If no machine appears</summary>
        {silence ? <p class="muted any">{silence}</p> : null}
        <ol class="causes">
          {causes(setup.relay, setup.name).map(({ what, command }) => <li key={what}>{what}.<Cmd on="the machine">{command}</Cmd></li>)}
        </ol>
      </details>
    </>
  );
}

/** The words are computed from the key that is signed, and the last two are never shown. */
function Machine({ node, typed, set }: { node: NodeView; typed: string; set(text: string): void }) {
  const matches = areLastWords(node.id, typed);
  const error = !matches && /\S\s+\S{3}/.test(typed) ? 'These words do not match. If the machine prints them, this request is from another one.' : null;
  return (
    <li class="cmp">
      <div class="row">
        <Ident of={node.id} />
        <span class="nm grow any">{node.name}</span>
        {matches ? <Status tone="ok">words match</Status> : null}
      </div>
      {node.facts ? <div class="sub2 any">{node.facts.addresses[0]} · {plural(node.facts.cores, 'core')}, {size(node.facts.memory_bytes)}, {node.facts.os}</div> : null}
      <div class="words6">{keyWords(node.id).slice(0, 4).join(' ')} … …</div>
      <TextField label={`Last two words of ${node.name}`} value={typed} set={set} error={error} />
    </li>
  );
}

interface AuthorizeProps {
  waiting: NodeView[];
  /** The id of the machine that must be among the first, because this computer is connected to it. */
  founder: string | undefined;
  /** Draws the button for the ids of the machines whose words match; they are null while none can be authorized. */
  button(ids: string[] | null, label: string): ComponentChildren;
}

export function Authorize({ waiting, founder, button }: AuthorizeProps) {
  const [typed, setTyped] = useState<Record<string, string>>({});
  const [search, setSearch] = useState('');
  if (waiting.length === 0) return <p class="muted">No machine is waiting.</p>;
  const nodes = waiting.map(({ id }) => id).filter((id) => typed[id] && areLastWords(id, typed[id]));
  const missing = waiting.find(({ id }) => id === founder && !nodes.includes(id));
  const drawn = waiting.filter(({ name }) => name.includes(search.trim())).slice(0, DRAWN);
  return (
    <>
      <p class="muted fld">
        The installation prints the site's words and six words of the machine; <code>sudo qb-agent id</code> prints them again. Type the last two for each
        machine that you want to authorize.
      </p>
      {waiting.length > DRAWN || search ? <Filter label="Search the machines" hint={`Search ${plural(waiting.length, 'machine')}`} value={search} set={setSearch} /> : null}
      <ul>
        {drawn.map((node) => <Machine key={node.id} node={node} typed={typed[node.id] ?? ''} set={(text) => setTyped((all) => ({ ...all, [node.id]: text }))} />)}
      </ul>
      <p class="row wrap">
        {button(nodes.length > 0 && !missing ? nodes : null, `Authorize ${plural(nodes.length, 'machine')}`)}
        {missing ? <span class="muted">The site is founded on {missing.name}, so that machine must be among them.</span> : null}
      </p>
    </>
  );
}
