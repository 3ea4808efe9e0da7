// Connections between nodes: rows send, columns answer. Below it the pair that was chosen, port by port.

import { useEffect, useMemo, useRef } from 'preact/hooks';
import type { PreflightPort, PreflightView } from '../api/schema.ts';
import { narrow, route, setQuery } from '../state/app.ts';
import { cells, hostNames, isFinding, move, named, order, portCell, portName, ROOMY, spoken, worstPorts, type Cell } from '../state/preflight.ts';
import { Chip, Status } from '../ui/parts.tsx';

/** What all names have in common is left out, up to a dash. */
function shortNames(names: readonly string[]): string[] {
  let shared = names[0] ?? '';
  for (const n of names) while (!n.startsWith(shared)) shared = shared.slice(0, -1);
  const cut = shared.lastIndexOf('-') + 1;
  return names.map((n) => n.slice(cut) || n);
}

/** All ports or one of them: the worst have buttons, the others a list. */
function Ports({ view, port }: { view: PreflightView; port: number | null }) {
  const near = worstPorts(view).slice(0, narrow.value ? 1 : 4).sort((a, b) => a - b);
  const far = view.ports.map((_, i) => i).filter((i) => !near.includes(i));
  const name = (i: number): string => portName(view.ports[i] as PreflightPort);
  const part = (at: number | null) => (
    <button type="button" key={at} class={port === at ? 'on' : ''} aria-pressed={port === at} title={at === null ? undefined : view.ports[at]?.service} onClick={() => setQuery('port', at === null ? null : name(at))}>
      {at === null ? 'All ports' : name(at)}
    </button>
  );
  return (
    <div class="seg end" role="group" aria-label="Ports">
      {part(null)}
      {near.map(part)}
      {far.length > 0 ? (
        <select class={port !== null && far.includes(port) ? 'on' : ''} aria-label="Another port" value={port !== null && far.includes(port) ? name(port) : ''} onChange={(e) => setQuery('port', e.currentTarget.value)}>
          <option value="">others</option>
          {far.map((i) => <option key={i} value={name(i)}>{name(i)} {view.ports[i]?.service}</option>)}
        </select>
      ) : null}
    </div>
  );
}

/** What all rows of a matrix have in common. Made once a run, so that a chosen pair draws two rows again. */
interface Plan {
  names: string[];
  short: string[];
  /** Places in the order of the matrix. */
  places: number[];
  big: boolean;
  /** Where a zone begins, and how many hosts it has. */
  zones: Map<number, number>;
  zone: (at: number) => string;
  keep: { from: Set<number>; to: Set<number> } | null;
}

function planOf(view: PreflightView, grid: Cell[][], names: string[]): Plan {
  const places = order(view.nodes);
  const big = places.length > ROOMY;
  const zone = (at: number): string => view.nodes[at]?.zone || 'no zone';
  const zones = new Map<number, number>();
  let start = 0;
  places.forEach((at, i) => {
    if (i > 0 && zone(at) !== zone(places[i - 1] ?? at)) start = i;
    if (big) zones.set(start, i - start + 1);
  });
  return { names, short: shortNames(names), places, big, zones, zone, keep: big ? named(grid) : null };
}

const edge = (plan: Plan, i: number): string => (i > 0 && plan.zones.has(i) ? ' z' : '');

/** The name of a row or column: in a large matrix only where something was found. */
const Name = ({ plan, at, i, side }: { plan: Plan; at: number; i: number; side: 'from' | 'to' }) => (
  <th scope={side === 'from' ? 'row' : 'col'} class={`nm${side === 'to' ? edge(plan, i) : ''}`} title={plan.names[at]}>
    {!plan.keep || plan.keep[side].has(at) ? <span>{plan.short[at]}</span> : <span class="vh">{plan.names[at]}</span>}
  </th>
);

interface RowProps {
  plan: Plan;
  cells: Cell[];
  from: number;
  i: number;
  /** The answerer of the chosen pair, and of the cell where the Tab key stops. */
  chosen: number | null;
  stop: number | null;
}

function drawRow({ plan, cells, from, i, chosen, stop }: RowProps) {
  const { names, places, zones, big } = plan;
  return (
    <tr>
      {zones.has(i) ? <th scope="rowgroup" rowSpan={zones.get(i)} class="zn">{plan.zone(from)}</th> : null}
      <Name plan={plan} at={from} i={i} side="from" />
      {places.map((to, j) => {
        if (from === to) return <td key={to} class={`self${edge(plan, j)}`} aria-label={`${names[to]} itself`} />;
        const cell = cells[to] as Cell;
        return (
          <td key={to} class={cell.tone + edge(plan, j)} tabIndex={stop === to ? 0 : undefined} aria-selected={chosen === to || undefined} aria-label={`${names[from]} to ${names[to]}, ${spoken(cell)}`}>
            {big ? null : cell.text}
          </td>
        );
      })}
    </tr>
  );
}

/** The same element again draws nothing again. */
const Row = (row: RowProps) => useMemo(() => drawRow(row), [row.plan, row.cells, row.chosen, row.stop]);

function Grid({ view, grid, names, chosen }: { view: PreflightView; grid: Cell[][]; names: string[]; chosen: readonly [number, number] | null }) {
  const table = useRef<HTMLTableElement>(null);
  const plan = useMemo(() => planOf(view, grid, names), [view, grid, names]);
  const { places, big, zones } = plan;
  const size = places.length;
  useEffect(() => table.current?.style.setProperty('min-width', big ? 'auto' : `${size * 34 + 52}px`), [size, big]);

  const rows = (): HTMLTableRowElement[] => Array.from(table.current?.tBodies[0]?.rows ?? []);
  /** One cell at a time is a stop of the Tab key. */
  const focus = (cell: HTMLElement | undefined): void => {
    if (!cell) return;
    for (const old of table.current?.querySelectorAll<HTMLElement>('td[tabindex]') ?? []) old.tabIndex = -1;
    cell.tabIndex = 0;
    cell.focus();
  };
  const act = (e: Event, key: string): void => {
    const cell = (e.target as Element).closest('td');
    if (!cell || cell.classList.contains('self')) return;
    const row = rows().indexOf(cell.parentElement as HTMLTableRowElement);
    const column = Array.from(cell.parentElement?.querySelectorAll('td') ?? []).indexOf(cell);
    if (key === 'Enter' || key === ' ') {
      focus(cell);
      setQuery('pair', `${names[places[row] ?? 0]}:${names[places[column] ?? 0]}`);
    } else {
      const next = move(row, column, key, size);
      if (!next) return;
      focus(rows()[next[0]]?.querySelectorAll('td')[next[1]]);
    }
    e.preventDefault();
  };
  const hint = (e: Event): void => {
    const cell = (e.target as Element).closest('td');
    if (cell) cell.title = cell.getAttribute('aria-label') ?? '';
  };
  const [row, column] = chosen ?? places;
  return (
    <table ref={table} class={big ? 'mx big' : 'mx'} role="grid" aria-label="Connections between nodes: rows send, columns answer" onClick={(e) => act(e, 'Enter')} onKeyDown={(e) => act(e, e.key)} onMouseOver={hint}>
      <thead>
        {big ? (
          <tr>
            <th scope="col" colSpan={2} rowSpan={2} class="faint">from, to</th>
            {[...zones].map(([i, count]) => <th key={i} scope="colgroup" colSpan={count} class={`zn${edge(plan, i)}`}>{plan.zone(places[i] ?? 0)}</th>)}
          </tr>
        ) : null}
        <tr>
          {big ? null : <th scope="col" class="faint">from, to</th>}
          {places.map((at, i) => <Name key={at} plan={plan} at={at} i={i} side="to" />)}
        </tr>
      </thead>
      <tbody>
        {places.map((from, i) => (
          <Row key={from} plan={plan} cells={grid[from] ?? []} from={from} i={i} chosen={chosen && row === from ? (column ?? null) : null} stop={row === from ? (column ?? null) : null} />
        ))}
      </tbody>
    </table>
  );
}

/** A difference of clocks that is worth a word. */
const CLOCK_MS = 10;
const TONES = { ok: 'ok', wait: 'busy', idle: 'idle', act: 'act', bad: 'bad' } as const;

function Pair({ view, names, from, to, cell }: { view: PreflightView; names: string[]; from: number; to: number; cell: Cell }) {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => box.current?.scrollIntoView({ block: 'nearest' }), [from, to]);
  const pair = view.matrix.find((p) => p.from === from && p.to === to);
  const busy = (view.nodes[to]?.busy ?? []).flatMap((b) => (view.ports[b.port] ? [`${portName(view.ports[b.port] as PreflightPort)} is in use by ${b.by}`] : []));
  const more = [
    ...busy,
    pair?.mtu && pair.ports.includes('mtu') ? `packets up to ${pair.mtu} bytes pass` : '',
    pair?.lost ? `${pair.lost} % of datagrams lost` : '',
    pair?.ahead_ms && Math.abs(pair.ahead_ms) >= CLOCK_MS ? `clock ${Math.abs(pair.ahead_ms)} ms ${pair.ahead_ms > 0 ? 'ahead' : 'behind'}` : '',
  ].filter(Boolean);
  return (
    <div class="pair" role="status" ref={box}>
      <p class="row wrap">
        <b>{names[from]} to {names[to]}</b>
        <Status tone={TONES[cell.tone]}>{cell.description}</Status>
        {more.length > 0 ? <span class="muted">{more.join(' · ')}</span> : null}
      </p>
      <ul class="row wrap chips">
        {view.ports.map((p, i) => {
          const one = portCell(view, pair, i);
          if (one.description === 'not checked') return null;
          return (
            <li key={i} title={`${p.service}: ${one.description}`}>
              <Chip tone={isFinding(one) ? TONES[one.tone] : 'o'} icon>{portName(p)}{isFinding(one) ? ` ${one.text}` : ''}</Chip>
            </li>
          );
        })}
      </ul>
    </div>
  );
}

/** The matrix with its choice of ports and the chosen pair. */
export function Matrix({ view }: { view: PreflightView }) {
  const { query } = route.value;
  const names = useMemo(() => hostNames(view.nodes), [view]);
  const at = view.ports.findIndex((p) => portName(p) === query.get('port'));
  const port = at < 0 ? null : at;
  const all = useMemo(() => cells(view, null), [view]);
  const grid = useMemo(() => (port === null ? all : cells(view, port)), [all, port]);
  const [from = -1, to = -1] = (query.get('pair') ?? '').split(':').map((n) => names.indexOf(n));
  const chosen = from >= 0 && to >= 0 && from !== to ? ([from, to] as const) : null;
  return (
    <section class="card">
      <div class="ch">
        <h2>Connections</h2>
        <span class="muted hide-s">round trip in ms</span>
        {view.ports.length > 0 ? <Ports view={view} port={port} /> : null}
      </div>
      {names.length < 2 ? (
        <p class="pad muted">With one host, there are no connections to check.</p>
      ) : (
        <>
          <div class={names.length > ROOMY ? 'tblx mxbox large' : 'tblx mxbox'}>
            <Grid view={view} grid={grid} names={names} chosen={chosen} />
          </div>
          <p class="muted under2">
            Rows send, columns answer. {names.length > ROOMY ? '× error, ! warning, ? no answer. Names appear on hover, and for hosts with findings.' : `A number means that ${port === null ? 'all ports pass' : 'the port passes'}.`} Arrow keys move, Enter opens a pair.
          </p>
          {chosen ? <Pair view={view} names={names} from={from} to={to} cell={all[from]?.[to] as Cell} /> : null}
        </>
      )}
    </section>
  );
}
