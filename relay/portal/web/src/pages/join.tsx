// The page behind an invitation link: make a key, tell an owner its words, and log in once it is added.

import { useEffect, useState } from 'preact/hooks';
import { asProblem, post, token as session } from '../api/client.ts';
import type { JoinStatusView, Problem } from '../api/schema.ts';
import { visibleIn } from '../signed/strict.ts';
import { go } from '../state/app.ts';
import { closeJoinLink, joinToken } from '../state/joinlink.ts';
import { able, type BrowserKey, browserKey, createPasskey, makeKey, unread, whyNoPasskey } from '../state/keys.ts';
import { door, logIn, loginProblem, logout } from '../state/session.ts';
import { Card } from '../ui/card.tsx';
import { PageHead, ProblemCard, Status, Time } from '../ui/parts.tsx';
import { KeyCard } from './keycard.tsx';
import { NewTrustedSite } from './trusted/newsite.tsx';

/** The request is repeated, which also restores it at a door that has restarted. */
const REPEAT_MS = 2_000;
/** In localStorage: which key was sent with which link, so that opening the link again continues. */
const SENT = 'qb.join-key';

/** The token without its MAC identifies the link and is no secret. */
const sentMark = (token: string, key: string): string => `${token.slice(0, token.lastIndexOf('.'))} ${key}`;

const isFinal = (problem: Problem | null): boolean => ['join_link', 'bad_field', 'too_large'].includes(problem?.type ?? '');

/** Checks the link, and with a key sends it until it is accepted or the link is refused. */
function useJoinStatus(token: string, held: BrowserKey | null): [JoinStatusView | null, Problem | null] {
  const [status, setStatus] = useState<JoinStatusView | null>(null);
  const [problem, setProblem] = useState<Problem | null>(null);
  useEffect(() => {
    let isCurrent = true;
    const again = (): void => void setTimeout(() => isCurrent && ask(), REPEAT_MS);
    const ask = async (): Promise<void> => {
      try {
        const next = await post<JoinStatusView>('/v1/join-requests', { token, key: held && { key: held.public, class: held.class } });
        if (!isCurrent) return;
        setStatus(visibleIn(next));
        setProblem(null);
        if (held && !next.accepted) again();
      } catch (error) {
        if (!isCurrent) return;
        setProblem(asProblem(error));
        if (!isFinal(asProblem(error))) again();
      }
    };
    void ask();
    return () => {
      isCurrent = false;
    };
  }, [token, held?.public]);
  return [status, problem];
}

function ChooseKey({ status, chosen }: { status: JoinStatusView; chosen(): void }) {
  const [problem, setProblem] = useState<Problem | null>(null);
  const [isBusy, setBusy] = useState(false);
  const [held, obstacle] = [browserKey.value, whyNoPasskey()];
  const button = (text: string, isPrimary: boolean, make: () => Promise<unknown>) => {
    const run = (): void => {
      setBusy(true);
      make().then(chosen, (error: unknown) => setProblem(asProblem(error))).finally(() => setBusy(false));
    };
    return <button type="button" class={isPrimary ? 'btn p' : 'btn'} disabled={isBusy} onClick={run}>{text}</button>;
  };
  const hasPasskey = held?.class === 'passkey';
  const offersBrowserKey = !hasPasskey && (obstacle !== null || problem !== null);
  return (
    <Card title="Make your key" note="Step 1 of 3">
      <div class="cb">
        {problem ? <ProblemCard problem={{ ...problem, title: 'No key was made' }} /> : null}
        <p>qb has no passwords. Your key logs you in and signs the changes that you make.</p>
        {offersBrowserKey ? (
          <p class="muted gap">
            {obstacle} You can use a browser key instead. It works only in this browser, asks for no PIN or fingerprint, and is
            lost when you clear the browser's data.
          </p>
        ) : null}
        {held && !obstacle ? <p class="muted gap">This browser has a key already. A new passkey takes its place for all sites at this address.</p> : null}
        <p class="row wrap gap">
          {hasPasskey ? button('Use my passkey', true, () => Promise.resolve()) : null}
          {obstacle ? null : button('Create a passkey', !hasPasskey, () => createPasskey(`${status.admin} at ${status.name}`))}
          {offersBrowserKey ? button('Use a browser key', obstacle !== null, makeKey) : null}
        </p>
      </div>
    </Card>
  );
}

const Waiting = ({ status, held, back }: { status: JoinStatusView; held: BrowserKey; back(): void }) => (
  <Card title="Tell an owner these words" note="Step 2 of 3">
    <div class="cb">
      <p class="words6" translate={false}>{held.words.join(' ')}</p>
      <p>They identify your {held.class === 'passkey' ? 'passkey' : 'browser key'}. Say them in person or in a call, so that the owner knows that they come from you.</p>
      <p class="gap" role="status"><Status tone="busy">Waiting for an owner</Status></p>
      <p class="muted gap">Keep this page open, or open the link again in this browser. It expires <Time at={status.expires} />.</p>
      <p class="gap"><button type="button" class="btn sm" onClick={back}>Use another key</button></p>
    </div>
  </Card>
);

function Accepted({ status, held }: { status: JoinStatusView; held: BrowserKey }) {
  const [problem, setProblem] = useState<Problem | null>(null);
  const enter = async (): Promise<void> => {
    // The tab may have a session of an earlier key.
    if (session.value !== null) await logout();
    await logIn();
    if (door.value === 'out') return setProblem(loginProblem.value);
    go(`/${encodeURIComponent(status.name)}`, true);
    closeJoinLink();
  };
  useEffect(() => {
    // Browsers show a passkey prompt only after a click.
    if (held.class === 'browser') void enter();
  }, []);
  return (
    <Card title="Log in" note="Step 3 of 3">
      <div class="cb">
        {problem ? <ProblemCard problem={problem} /> : null}
        <p role="status"><Status tone="ok">An owner has added your key</Status></p>
        <p class="gap"><button type="button" class="btn p" onClick={() => void enter()}>Log in to {status.name}</button></p>
      </div>
    </Card>
  );
}

function Steps({ token }: { token: string }) {
  const [mark, setMark] = useState(localStorage.getItem(SENT));
  const held = browserKey.value && mark === sentMark(token, browserKey.value.public) ? browserKey.value : null;
  const [status, problem] = useJoinStatus(token, held);
  const choose = (key = ''): void => {
    localStorage.setItem(SENT, sentMark(token, key));
    setMark(sentMark(token, key));
  };
  const step = () => {
    if (!status || isFinal(problem)) return problem ? null : <p class="muted" role="status">Checking your link.</p>;
    if (!held) return <ChooseKey status={status} chosen={() => choose(browserKey.value?.public)} />;
    return status.accepted ? <Accepted status={status} held={held} /> : <Waiting status={status} held={held} back={() => choose()} />;
  };
  // An invited person has no qb to run a remedy with.
  const advice = isFinal(problem) ? 'Ask an owner of the site for a new link.' : 'This page keeps trying.';
  return (
    <>
      <PageHead title={`Join ${status?.name ?? 'a site'}`} sub={status ? `You are invited as ${status.admin}.` : null} />
      {problem ? <div class="bottom"><ProblemCard problem={{ ...problem, detail: `${problem.detail} ${advice}`, remedy: null }} /></div> : null}
      {step()}
    </>
  );
}

/** Shown instead of the login while the tab has an invitation link. */
export function JoinPage() {
  const token = joinToken.value ?? '';
  const cannotSign = able.value === 'insecure' || able.value === 'old' || unread.value !== null;
  return (
    <main class="main narrow" id="main" tabIndex={-1}>
      {cannotSign ? <><PageHead title="Join a site" /><KeyCard /></> : browserKey.value === undefined ? null : token.startsWith('qbi_') ? <NewTrustedSite key={token} invitation={token} /> : <Steps key={token} token={token} />}
      <p><button type="button" class="btn sm q" onClick={closeJoinLink}>Leave this invitation</button></p>
    </main>
  );
}
