// What a first visit does not load: see ui/lazy.tsx. Each of these needs a door that answers anyway.
// Nothing that this file reaches may use `Lazy`, which would close an import cycle.

export { FormDialog } from './dialogs/formdialog.tsx';
export { AuditPage } from './pages/audit.tsx';
export { IntentsPage } from './pages/lists.tsx';
export { PolicyPage } from './pages/policy.tsx';
export { PreflightPage } from './pages/preflight.tsx';
export { MaintenancePage } from './pages/maintenance.tsx';
export { Channels } from './pages/operations/channels.tsx';
export { JoinPage } from './pages/join.tsx';
export { DeveloperPage } from './pages/sso/developer.tsx';
export { PeoplePage } from './pages/people.tsx';
export { MySitesPage } from './pages/mysites.tsx';
export { ClusterUpkeep } from './pages/upkeep.tsx';
export { ORDERS_WITH_FORMS } from './dialogs/orders/catalogue.ts';
export { ActionsPage } from './pages/actions.tsx';
export { Agents, Publishers } from './pages/sitecards.tsx';
export { AddPage } from './pages/add.tsx';
export { SetupPage } from './pages/newsite/page.tsx';
export { FleetPeople } from './pages/tasks/fleetpeople.tsx';
export { FleetUpkeep } from './pages/tasks/fleetupkeep.tsx';
export { newKubeconfig } from './state/trusted/kubeconfig.ts';
export { Rollouts } from './pages/rollouts/page.tsx';
