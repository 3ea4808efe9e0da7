// The tab Rollouts of a fleet: its orders, one of them, or the form for a new one.

import { useState } from 'preact/hooks';
import type { LoggedOrder } from '../../signed/fleet/log.ts';
import { route } from '../../state/app.ts';
import { pageSigner } from '../../state/fleet/entries.ts';
import { openOrders } from '../../state/fleet/summary.ts';
import { thousands } from '../../state/format.ts';
import { Empty, Link, Time } from '../../ui/parts.tsx';
import { OrderPage } from './order.tsx';
import { canSign, Counts, type Fleet, ordersPath, Reasons, SignElsewhere, State, useProgress } from './parts.tsx';
import { StartRollout } from './start.tsx';

/** How many more orders each click shows. */
const PAGE = 10;

function OrderRow({ fleet, logged }: { fleet: Fleet; logged: LoggedOrder }) {
  const { name, state, rows } = useProgress(fleet, logged, false);
  return (
    <li class="fd any">
      <h3>
        <Link to={ordersPath(fleet.snapshot.log, logged.seq)} class="grow">Order {logged.seq}: {name}</Link>
        <State of={state} isOld={fleet.isOld} />
      </h3>
      <p class="row wrap"><Counts rows={rows} isOld={fleet.isOld} /><span class="faint">{logged.by}, <Time at={logged.issued} /></span></p>
      <Reasons rows={rows} />
    </li>
  );
}

function OrderList({ fleet }: { fleet: Fleet }) {
  const { log, at } = fleet.snapshot;
  const [limit, setLimit] = useState(PAGE);
  const open = new Set(openOrders(log, fleet.sites, at));
  const all = [...log.orders.values(), ...log.withdrawn.values()].sort((a, b) => Number(open.has(b.seq)) - Number(open.has(a.seq)) || b.seq - a.seq);
  return (
    <section class="card">
      <div class="ch">
        <h2>Orders</h2>
        <span class="muted hide-s">Unfinished ones first, then the newest</span>
        <Link to={ordersPath(log, 'new')} class="btn p end">New rollout</Link>
      </div>
      {all.length === 0 ? <p class="pad muted">The fleet has no order yet. A rollout changes its sites in waves, and halts if they become unhealthy.</p> : null}
      <ul>{all.slice(0, limit).map((logged) => <OrderRow key={logged.seq} fleet={fleet} logged={logged} />)}</ul>
      {all.length > limit ? (
        <p class="pad"><button type="button" class="btn" onClick={() => setLimit(limit + PAGE)}>Show more ({thousands(all.length - limit)} left)</button></p>
      ) : null}
    </section>
  );
}

export function Rollouts(fleet: Fleet) {
  const { log } = fleet.snapshot;
  const wanted = route.value.query.get('order');
  if (wanted === null) return <OrderList fleet={fleet} />;
  if (wanted === 'new') return canSign(log) || pageSigner(log) !== null ? <StartRollout fleet={fleet} /> : <SignElsewhere log={log} />;
  const logged = log.orders.get(Number(wanted)) ?? log.withdrawn.get(Number(wanted));
  if (!logged) return <Empty title="The fleet has no such order"><Link to={ordersPath(log)} class="btn">All orders</Link></Empty>;
  return <OrderPage key={logged.seq} fleet={fleet} logged={logged} />;
}
