// Audit: who ordered what, can I prove it? The chain is checked here, record by record.

import { useEffect, useState } from 'preact/hooks';
import type { AuditView } from '../api/schema.ts';
import { narrow, route, say, setQuery } from '../state/app.ts';
import type { Archive, Page } from '../state/archive.ts';
import { ChainProof, type ChainState } from '../state/audit.ts';
import { data, type SiteData, useLive } from '../state/data.ts';
import { save } from '../state/export.ts';
import { duration, hashGroups, plural, rfc3339, shortHash } from '../state/format.ts';
import { hex, unbase64url } from '../signed/bytes.ts';
import type { Entry } from '../signed/chain.ts';
import { baseAction, type Intent } from '../signed/intent.ts';
import { authorLabel } from '../signed/sso/names.ts';
import { sentence } from '../signed/sentence.ts';
import { fingerprint } from '../signed/names.ts';
import { visible } from '../signed/strict.ts';
import { Icon, type IconName } from '../ui/icons.tsx';
import { Cmd, Copy, Empty, Ident, PageHead, ProblemCard, Status, Time } from '../ui/parts.tsx';
import { Bytes } from '../ui/bytes.tsx';
import { Filter, Segmented } from '../ui/controls.tsx';

let verifier: ChainProof | null = null;
/** The sentences of all entries, for as long as the nodes keep their names: each keystroke in the filter reads them. */
let said = { nodes: null as unknown, texts: new WeakMap<Intent, string>() };

const STATES: Record<Exclude<ChainState, 'broken'>, [tone: string, icon: IconName, words: string]> = {
  busy: ['t-busy', 'arc', 'Checking the chain'],
  unproved: ['t-idle', 'ring', 'Not verified'],
  ok: ['t-ok', 'shield-check', 'Chain verified in this browser'],
};

const sixteen = (hash: string): string => hashGroups(hex(unbase64url(hash, 32)), 16);

const SHOWN: Record<string, string> = { orders: 'Orders', refused: 'Refused', all: 'All entries' };
const OUTCOMES = ['', 'accepted', 'pending', 'refused'];

/** Which entries of an archived log are shown, and the way to others. `isWanted` says whether a page has a row to show. */
function Paging({ archive, isWanted }: { archive: Archive; isWanted: (page: Page) => boolean }) {
  const [page, isBusy] = [archive.page.value, archive.running.value];
  if (!page) return null;
  const first = page.end.index - page.entries.length + 1;
  return (
    <div class="row wrap filters">
      <button type="button" class="btn" disabled={isBusy || archive.later.value.length === 0} onClick={() => void archive.newer()}>Newer entries</button>
      <button type="button" class="btn" disabled={isBusy || !page.before} onClick={() => void archive.older(isWanted)}>Older entries</button>
      <span class="muted" role="status">
        {page.entries.length > 0 ? `Entries ${first} to ${page.end.index}. ` : ''}
        {!page.before && first > 1 ? `This door has none before entry ${first}. A backup target may have them.` : ''}
      </span>
    </div>
  );
}

function Detail({ entry, view, isArchived }: { entry: Entry; view: AuditView; isArchived: boolean }) {
  const [print, setPrint] = useState('');
  const key = entry.key;
  useEffect(() => {
    if (key) void fingerprint(unbase64url(key, 32)).then(setPrint);
  }, [key]);
  const intent = entry.intent;
  return (
    <div class="detail">
      <dl class="kv">
        {intent ? (
          <>
            <dt>Signed</dt>
            <dd>{rfc3339(intent.issued_ms)}, valid {duration(intent.expires_ms - intent.issued_ms)}</dd>
            {isArchived ? null : <><dt>Key</dt><dd class="mono">{print}</dd></>}
          </>
        ) : null}
        {entry.record.kind !== 'tick' ? (
          <>
            <dt>Signature</dt>
            <dd>{isArchived ? 'checked by the site, not in this browser' : <Status tone="ok">valid, checked in this browser</Status>}</dd>
          </>
        ) : null}
        <dt>Site time</dt>
        <dd>{rfc3339(entry.record.logTime)}</dd>
        {entry.record.outcome === 3 ? <><dt>Refused</dt><dd>{visible(view.outcome)}</dd></> : null}
        <dt>Digest</dt>
        <dd class="row"><span class="mono">{sixteen(entry.record.digest)}</span><Copy text={entry.record.digest} label="Copy the digest" /></dd>
        <dt>Previous</dt>
        <dd class="mono">{sixteen(entry.previous)}</dd>
        <dt>This entry</dt>
        <dd class="row"><span class="mono">{sixteen(entry.record.head)}</span><Copy text={entry.record.head} label="Copy the head" /></dd>
        {intent?.note ? <><dt>Note</dt><dd>{visible(intent.note)}</dd></> : null}
      </dl>
      {entry.payload ? <Bytes text={entry.payload} /> : null}
    </div>
  );
}

/** What this page has read of a site's audit log. It stays while the same site is open. */
export const auditOf = (d: SiteData): ChainProof => (verifier = verifier?.d === d ? verifier : new ChainProof(d));

export function AuditPage() {
  const d = data.value;
  const site = useLive(d?.site);
  const nodes = useLive(d?.nodes) ?? [];
  const admins = useLive(d?.admins) ?? [];
  const v = d ? auditOf(d) : null;
  // The newest page of an archived log ends with the voters' checkpoint.
  const head = v?.archive.value ? d?.proof.chainHead.value : site?.head.index;
  useEffect(() => {
    void v?.go().then(() => {
      if (v.broken.value) say(`Entry ${v.broken.value.at} breaks the chain`);
    });
  }, [v, head]);
  if (!d || !v) return null;
  const show = route.value.query.get('show') ?? 'orders';
  const filter = (route.value.query.get('where') ?? '').toLowerCase();
  const open = Number(route.value.query.get('open') ?? 0);
  const archive = v.archive.value;
  const page = archive?.page.value;
  const { entries, views } = page ?? { entries: v.entries.value, views: v.views.value };
  const state = v.state.value;
  const names = { host: (id: string) => nodes.find((n) => n.id === id)?.name ?? null };
  if (said.nodes !== nodes) said = { nodes, texts: new WeakMap() };
  const sentenceOf = (intent: Intent): string => said.texts.get(intent) ?? (said.texts.set(intent, sentence(intent.action, names)).get(intent) as string);
  const person = (id: string): string => admins.find((a) => a.admin === id)?.name ?? v.chain?.names.get(id) ?? authorLabel(id);
  const rowsOf = (entries: readonly Entry[], views: AuditView[]) => entries
    .map((entry, i) => {
      if (entry.fleet) return { entry, view: views[i] as AuditView, what: entry.fleet.sentence, by: person(entry.fleet.by) };
      const what = entry.intent ? sentenceOf(entry.intent) : entry.record.kind === 'entry' ? `${names.host(entry.node ?? '') ?? 'a node'} was authorized by a join token` : entry.node ? `${names.host(entry.node) ?? 'a node'} reported a result` : 'site time advanced';
      const by = entry.intent ? person(entry.intent.by) : entry.node ? (names.host(entry.node) ?? 'a node') : !entry.record.hasBody ? '' : 'voters';
      return { entry, view: views[i] as AuditView, what: entry.intent ? what : archive && !entry.record.hasBody ? 'This door has only the digest of this entry' : (views[i]?.sentence ?? what), by };
    })
    .filter(({ entry }) => show === 'all' || ((entry.payload !== undefined || (archive !== null && !entry.record.hasBody && entry.record.outcome !== 0)) && (show !== 'refused' || entry.record.outcome === 3)))
    .filter((r) => filter.split(/\s+/).every((word) => {
      const term = /^(by|action|object|outcome):(.+)$/.exec(word);
      if (!term) return r.what.toLowerCase().includes(word) || r.by.toLowerCase().includes(word);
      const value = term[2] as string;
      if (term[1] === 'by') return r.by.toLowerCase().includes(value) || (r.entry.intent?.by ?? '').includes(value);
      if (term[1] === 'action') return Object.keys(r.entry.intent ? baseAction(r.entry.intent.action) : {}).some((a) => a.includes(value));
      if (term[1] === 'outcome') return (OUTCOMES[r.entry.record.outcome] ?? '').startsWith(value);
      return r.what.toLowerCase().includes(value);
    }))
    .reverse();
  const rows = rowsOf(entries, views);
  const signed = entries.filter((e) => e.record.kind !== 'tick').length;
  const exported = (): void => {
    const body = JSON.stringify({ v: 1, site: v.chain?.site ?? '', charter: v.charter, records: views, head: v.head.value });
    save(`${d.name}.audit`, 'application/json', body);
  };
  return (
    <>
      <PageHead title="Audit" sub={`Who ordered what, signed and chained. Time zone: ${Intl.DateTimeFormat().resolvedOptions().timeZone}`}>
        <button type="button" class="btn" data-key="e" disabled={views.length === 0 || archive !== null} onClick={exported}><Icon name="copy" />Export</button>
        <button type="button" class="btn" data-key="r" disabled={v.running.value} onClick={() => { verifier = new ChainProof(d); void verifier.go(); setQuery('again', String(Date.now() % 1000)); }}>Verify again</button>
      </PageHead>
      {v.problem.value ? <ProblemCard problem={v.problem.value} retry={() => void v.go()} /> : null}
      {archive?.problem.value ? <ProblemCard problem={archive.problem.value} retry={() => void archive.newest()} /> : null}
      <section class="card proof">
        {page ? (
          <span class="row">
            <span class="t-ok"><Icon name="shield-check" /></span>
            <span>
              <b>These entries lead to the voters' checkpoint</b>
              <span class="block muted">The beginning of the log is archived, so this browser checks hashes and no signatures</span>
            </span>
          </span>
        ) : state === 'broken' ? (
          <span class="row" role="alert">
            <span class="t-bad"><Icon name="octagon-x" /></span>
            <span><b>Entry {v.broken.value?.at} breaks the chain.</b> Everything after it is unverified: {visible(v.broken.value?.why ?? '')}.</span>
          </span>
        ) : (
          <span class="row">
            <span class={STATES[state][0]}><Icon name={STATES[state][1]} /></span>
            <span>
              <b>{STATES[state][2]}</b>
              {state === 'unproved' ? null : <span class="block muted">{plural(entries.length, 'entry', 'entries')} and {plural(signed, 'signature')} checked in {duration(v.took.value)}</span>}
            </span>
          </span>
        )}
        <span>
          <span class="block faint">Head, verified in this browser</span>
          <code>{page ? sixteen((archive?.later.value[0] ?? page.end).hash) : v.chain && state !== 'unproved' ? sixteen(v.chain.head) : ''}</code>
        </span>
        <span>
          <span class="block faint">Head of this door</span>
          <code>{site ? sixteen(site.head.hash) : ''}</code>
        </span>
        <Cmd>{`qb audit verify`}</Cmd>
      </section>
      {archive ? null : <p class="faint">It proves who signed what, in which order, without a gap, up to this head. Compare the head with one that you know from elsewhere.</p>}
      <div class="row wrap filters">
        <Filter label="Filter" hint="by:mira action:attach object:clus100" value={filter} set={(text) => setQuery('where', text)} />
        <Segmented label="Entries shown" options={Object.keys(SHOWN)} value={show} set={(id) => setQuery('show', id === 'orders' ? null : id)} text={(id) => SHOWN[id]} />
      </div>
      {archive ? <Paging archive={archive} isWanted={(older) => rowsOf(older.entries, older.views).length > 0} /> : null}
      {entries.length === 0 && state !== 'ok' ? null : rows.length === 0 ? (
        <Empty title={entries.length === 0 ? 'There are no entries yet' : archive ? 'None of these entries matches' : 'No entry matches'}>
          {entries.length > 0 ? <button type="button" class="btn" onClick={() => { setQuery('where', null); setQuery('show', null); }}>Clear filter</button> : null}
        </Empty>
      ) : (
        <section class="card">
          <ul class="aud">
            {narrow.value ? null : <li class="head" aria-hidden="true"><span class="num">Entry</span><span>Time</span><span>Action</span><span>Signed by</span><span>Outcome</span><span>Hash</span></li>}
            {rows.slice(0, 400).map(({ entry, view, what, by }) => {
              const n = entry.record.index;
              const key = entry.key ?? entry.node ?? '';
              const isOpen = open === n;
              const outcome = entry.record.outcome;
              return (
                <li key={n} class={isOpen ? 'open' : ''} data-row>
                  <button type="button" class="line" aria-expanded={isOpen} onClick={() => setQuery('open', isOpen ? null : String(n))}>
                    <span class="num faint">{n}</span>
                    <span class="nowrap"><Time at={entry.record.logTime} /></span>
                    <span class={entry.payload ? 'nm wrapped' : 'muted'}>{visible(what)}</span>
                    <span class="row">{key ? <Ident of={key} /> : null}<span class="clip">{by}</span></span>
                    <span>{outcome === 0 ? <span class="faint">{entry.record.kind}</span> : <Status tone={outcome === 1 ? 'ok' : outcome === 2 ? 'act' : 'bad'}>{OUTCOMES[outcome]}</Status>}{entry.record.generation > 0 ? <span class="sub2 block">generation {entry.record.generation}</span> : null}</span>
                    <code>{shortHash(entry.record.head)}</code>
                  </button>
                  {isOpen ? <Detail entry={entry} view={view} isArchived={archive !== null} /> : null}
                </li>
              );
            })}
          </ul>
          {rows.length > 400 ? <p class="pad faint">and {rows.length - 400} older: narrow the filter, or export</p> : null}
        </section>
      )}
    </>
  );
}
