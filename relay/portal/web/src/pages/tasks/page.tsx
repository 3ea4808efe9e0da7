// The page of a form that `qb portal` carries out, at /SITE/actions/NAME.

import type { ComponentType } from 'preact';
import { useEffect } from 'preact/hooks';
import { hasPage, PAGE_FORMS, type PageForm, titleOf } from '../../dialogs/orders/catalogue.ts';
import type { ActionName } from '../../signed/actions.ts';
import { go, sitePath } from '../../state/app.ts';
import { data, useLive } from '../../state/data.ts';
import { ownSigner } from '../../state/session.ts';
import { terminal } from '../../state/terminal.ts';
import { Empty, Link, PageHead } from '../../ui/parts.tsx';
import { setupPath } from '../../ui/setuplinks.tsx';
import { GetKubernetes } from '../trusted/kubernetes.tsx';
import { AddonForm } from './addon.tsx';
import { ChartForm } from './chart.tsx';
import { JoinFleetForm, RegisterForm } from './connect.tsx';
import { OnlyInPortal, type SiteProps } from './parts.tsx';
import { BackupForm, RecoverForm, RestoreForm } from './rescue.tsx';
import { ReviewForm } from './review.tsx';
import { KubernetesForm, UploadForm } from './software.tsx';

/** Leads to the checklist, whose first authorization founds a site. */
function FoundForm({ site }: SiteProps) {
  const isFounded = useLive(data.value?.site)?.founded;
  useEffect(() => go(setupPath(isFounded === false ? site.id : 'new'), true), []);
  return null;
}

export const TASK_FORMS: Record<PageForm, ComponentType<SiteProps>> = {
  'site.found': FoundForm,
  'site.recover': RecoverForm,
  'site.restore': RestoreForm,
  'relay.register': RegisterForm,
  'fleet.join': JoinFleetForm,
  'key.review': ReviewForm,
  'back-up': BackupForm,
  'get-kubernetes': KubernetesForm,
  'get-addon': AddonForm,
  'install-chart': ChartForm,
  'upload-bundle': UploadForm,
};

export function TaskPage({ name }: { name: string }) {
  if (!hasPage(name)) return <Empty title="There is no such form"><Link to={sitePath('actions')} class="btn">All actions</Link></Empty>;
  const [Form, { title = titleOf(name as ActionName), why }] = [TASK_FORMS[name], PAGE_FORMS[name]];
  const [site, d, trust] = [terminal.value?.site, data.value, data.value?.proof.trust.value];
  return (
    <>
      <PageHead title={title} sub={site ? `Site ${site.name}` : undefined} />
      {site ? <Form key={`${site.id} ${name}`} site={site} />
        : terminal.value ? <Empty title="This computer has no such site"><Link to="/" class="btn">All sites</Link></Empty>
        : name === 'get-kubernetes' && d && trust && ownSigner(trust)?.class === 'trusted-passkey' ? <GetKubernetes d={d} />
        : <section class="card pad"><OnlyInPortal why={why} /></section>}
    </>
  );
}
