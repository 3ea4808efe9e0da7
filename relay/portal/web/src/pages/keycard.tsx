// The key that signs on this page: creating one, having it added, logging in with it, and forgetting it.

import { signal } from '@preact/signals';
import { useState } from 'preact/hooks';
import { asProblem } from '../api/client.ts';
import type { Problem } from '../api/schema.ts';
import { ADMIN_PREFIX } from '../signed/fleet/entry.ts';
import { data } from '../state/data.ts';
import { able, type BrowserKey, browserKey, createPasskey, forgetKey, hasPasskeyLink, isRecoverable, loadKey, makeKey, unread, whyNoPasskey } from '../state/keys.ts';
import { keyRights } from '../state/policy.ts';
import { author, door, isLoginKey, logIn, logInWithPasskey, loginProblem, maybeAdded } from '../state/session.ts';
import { ssoLogin } from '../state/sso/login.ts';
import { type Signer, terminal } from '../state/terminal.ts';
import { Cmd, Ident, ProblemCard, Status, Time } from '../ui/parts.tsx';
import { PasskeyLink } from './passkeylink.tsx';
import { AccountCard } from './sso/accountcard.tsx';

/** The properties of a button that runs `task`. Only one task runs at a time, since a browser shows one passkey prompt. */
type Runs = (task: () => Promise<unknown>) => { disabled: boolean; onClick: () => void };

/** The keys of a fleet's people are changed in the fleet. */
function addKeyCommand(admin: string, key: BrowserKey): string {
  const command = admin.startsWith(ADMIN_PREFIX) ? `qb fleet admin add-key ${admin.slice(ADMIN_PREFIX.length)}` : `qb admin add-key ${admin}`;
  return `${command} --class ${key.class} ${key.public.startsWith('-') ? '-- ' : ''}${key.public}`;
}

/** Tells passkeys apart in a password manager. */
const passkeyLabel = (): string => `${author.value?.admin.admin ?? 'qb'} ${new Date().toLocaleString()}`;

/** Which of a card's ways to log in are drawn: the main one, the others, or all. */
type Shown = 'main' | 'others' | 'all';

/** The ways to get a key. The first that works here is the main one; it is stressed only if `isStressed`. */
function NoKey({ runs, shown, isStressed }: { runs: Runs; shown: Shown; isStressed: boolean }) {
  const obstacle = whyNoPasskey();
  const ways: [text: string, task: () => Promise<unknown>, note: string][] = [
    ['Log in with a passkey', logInWithPasskey, hasPasskeyLink() ? 'It is the passkey that this link names.' : 'Security keys work, too. The first login in a new browser asks for your passkey twice.'],
    ['Create a passkey', () => createPasskey(passkeyLabel()), 'A new passkey must be added to an administrator before it can log in.'],
    ['Make a key for this browser', makeKey, "A browser key stays in this browser's storage, and signs without a PIN or fingerprint."],
  ];
  const usable = ways.slice(obstacle ? 2 : door.value === 'local' ? 1 : 0);
  return (
    <>
      {shown === 'others' ? null : <p>Your key logs you in and signs each change that you make here.</p>}
      {obstacle && shown !== 'others' ? <p class="muted">{obstacle}</p> : null}
      {usable.map(([text, task, note], at) => (shown === (at === 0 ? 'others' : 'main') ? null : (
        <p key={text} class="row wrap gap">
          <button type="button" class={at === 0 && isStressed ? 'btn p' : 'btn'} {...runs(task)}>{text}</button>
          <span class="muted">{note}</span>
        </p>
      )))}
    </>
  );
}

function HowToAdd({ held }: { held: BrowserKey }) {
  const [name, setName] = useState('');
  const admins = (data.value?.admins.value.value ?? []).map(({ admin }) => admin);
  const typed = name || 'ADMIN';
  return (
    <>
      <p class="gap">
        Ask an owner for an invitation link. If you are an owner, open People in <code>qb portal</code>, choose "Invite a person" with your own
        id, and open the link in this browser.
      </p>
      <p class="muted gap">Or, if <code>qb</code> already has a key of yours, add this one with it:</p>
      {admins.length > 0 ? admins.slice(0, 4).map((admin) => <Cmd key={admin}>{addKeyCommand(admin, held)}</Cmd>) : (
        <>
          <label class="fld gap">
            <span class="lbl">Your admin id</span>
            <span class="inp"><input value={name} placeholder="mira" onInput={(e) => setName(e.currentTarget.value)} /></span>
          </label>
          <Cmd>{addKeyCommand(typed, held)}</Cmd>
          <p class="muted">Or, for all sites of your fleet:</p>
          <Cmd>{addKeyCommand(ADMIN_PREFIX + typed, held)}</Cmd>
        </>
      )}
      <p class="muted">Before you sign there, compare its fingerprint with this one:</p>
      <p class="words6"><code>{held.fingerprint}</code></p>
    </>
  );
}

function Actions({ held, runs, shown }: { held: BrowserKey; runs: Runs; shown: Shown }) {
  const [isForgetting, setForgetting] = useState(false);
  const main = door.value === 'out' && shown !== 'others' ? <button type="button" class="btn p" {...runs(logIn)}>Log in</button> : null;
  if (shown === 'main') return <p class="gap">{main}</p>;
  if (isForgetting)
    return (
      <p class="row wrap gap">
        <span>{isRecoverable(held) ? 'The passkey stays on your device, and is valid until you revoke it.' : held.class === 'passkey' ? 'The passkey stays valid until you revoke it, and needs its link for the next login.' : 'The key cannot be restored. Revoke it at the site, too.'}</span>
        <button type="button" class="btn sm dz" {...runs(forgetKey)}>Forget the key of this browser</button>
        <button type="button" class="btn sm" onClick={() => setForgetting(false)}>Keep it</button>
      </p>
    );
  const canSwitch = whyNoPasskey() === null && (held.class === 'browser' || isRecoverable(held));
  return (
    <p class="row wrap gap">
      {main}
      {canSwitch && held.class === 'browser' ? <button type="button" class="btn sm" {...runs(() => createPasskey(passkeyLabel()))}>Create a passkey</button> : null}
      {canSwitch && door.value === 'out' ? <button type="button" class="btn sm" {...runs(logInWithPasskey)}>Choose a passkey</button> : null}
      <button type="button" class="btn sm q" onClick={() => setForgetting(true)}>Forget this key</button>
    </p>
  );
}

function HeldKey({ held, isInUse }: { held: BrowserKey; isInUse: boolean }) {
  const who = author.value;
  const use = isInUse ? 'you logged in with it' : maybeAdded.value ? 'it has logged in here before' : 'it must be added to an administrator';
  return (
    <>
      <div class="row wrap">
        <Ident of={held.public} big />
        <div class="grow">
          <code>{held.fingerprint}</code>
          <div class="sub2">
            {who ? `${who.admin.name}, ${who.admin.role}` : use} · set up <Time at={held.made} />
            {held.kept || isRecoverable(held) ? '' : ' · the browser may delete it if it runs out of storage'}
          </div>
        </div>
      </div>
      <p class="muted gap">Its words: {held.words.join(' ')}</p>
      <PasskeyLink />
      {isInUse ? <p class="muted gap">{held.class === 'passkey' && who?.admin.role === 'owner' && data.value?.proof.trust.value?.trustsPortal ? 'The site trusts this portal, so it signs every order.' : keyRights(who?.admin.role, data.value?.proof.policy.value)}{who?.expires ? <> It expires <Time at={who.expires} />.</> : null}</p> : null}
      {isInUse || (maybeAdded.value && !loginProblem.value) ? null : <HowToAdd held={held} />}
    </>
  );
}

function TerminalKey({ signer }: { signer: Signer }) {
  const who = author.value?.admin ?? signer;
  return (
    <section class="card">
      <div class="ch"><h2>Key of the terminal</h2>{author.value ? <Status tone="ok">in use</Status> : null}</div>
      <div class="cb">
        <div class="row wrap">
          <Ident of={signer.key} big />
          <div class="grow"><code>{signer.fingerprint}</code><div class="sub2">{who.name ? `${who.name}, ${who.role} · ` : null}{signer.class}</div></div>
        </div>
        <p class="muted gap">
          This page has no key, because another program could use this port later and read it. In the terminal
          where <code>qb portal</code> runs, you see what you order and confirm it before it is signed.
        </p>
      </div>
    </section>
  );
}

/** Shared by all cards of a page. */
const isBusy = signal(false);

/** Runs the tasks of a card, and keeps the last failure. */
function useRuns(): [Runs, Problem | null] {
  const [problem, setProblem] = useState<Problem | null>(null);
  const runs: Runs = (task) => ({
    disabled: isBusy.value,
    onClick: () => {
      setProblem(null);
      isBusy.value = true;
      task().catch((error: unknown) => setProblem(asProblem(error))).finally(() => (isBusy.value = false));
    },
  });
  return [runs, problem];
}

/** What the login's card leaves out; `withMain` if that card is not shown at all. Nothing is stressed. */
export function OtherKeys({ withMain }: { withMain: boolean }) {
  const [runs, problem] = useRuns();
  const held = browserKey.value;
  if (held === undefined || (!held && !withMain && whyNoPasskey())) return null;
  return (
    <section class="card gap">
      <div class="ch"><h2>{held ? 'Another key' : withMain ? 'A key of your own' : 'A new key'}</h2></div>
      <div class="cb">
        {problem ? <ProblemCard problem={problem} /> : null}
        {held ? <Actions held={held} runs={runs} shown="others" /> : <NoKey runs={runs} shown={withMain ? 'all' : 'others'} isStressed={false} />}
      </div>
    </section>
  );
}

/** Shows the terminal's key under `qb portal`, and otherwise this browser's passkey or browser key. */
export function KeyCard({ shown = 'all' }: { shown?: 'main' | 'all' }) {
  const [runs, problem] = useRuns();
  if (terminal.value) return terminal.value.signer && <TerminalKey signer={terminal.value.signer} />;
  const login = ssoLogin.value;
  if (login && door.value !== 'out') return <AccountCard login={login} />;
  if (able.value === 'insecure') return <section class="card"><p class="pad"><b>This page can only read, not sign:</b> it was opened over http. Open it over https.</p></section>;
  if (able.value === 'old') return <section class="card"><p class="pad"><b>This browser cannot sign:</b> it does not support Ed25519. Firefox 129, Safari 17 and Chrome 137 or newer do.</p></section>;
  if (unread.value) return <ProblemCard problem={{ ...unread.value, title: 'The key of this browser cannot be read' }} retry={() => void loadKey()} />;
  const held = browserKey.value;
  // Outside a site there is no list of admins, and the login shows that the key belongs to one.
  const isInUse = author.value !== null || (!data.value?.admins.value.value?.length && isLoginKey.value);
  const status = isInUse ? 'in use' : maybeAdded.value ? 'not logged in' : 'not added yet';
  return (
    <section class="card">
      <div class="ch">
        <h2>{!held ? 'Your key' : held.class === 'passkey' ? 'Your passkey' : 'Key of this browser'}</h2>
        {held ? <Status tone={isInUse ? 'ok' : 'act'}>{status}</Status> : null}
      </div>
      <div class="cb">
        {problem ? <ProblemCard problem={problem} /> : null}
        {held ? <HeldKey held={held} isInUse={isInUse} /> : <NoKey runs={runs} shown={shown} isStressed />}
        {held ? <Actions key={held.public} held={held} runs={runs} shown={shown} /> : null}
      </div>
    </section>
  );
}
