// The forms for channels, backup targets and maintenance.

import type { OperationsInput } from '../../state/forminput.ts';
import type { Form } from '../form.ts';
import { channel, testChannel } from './channel.tsx';
import { drainPolicy } from './drain.tsx';
import { maintain } from './maintain.tsx';
import { target } from './target.tsx';

export const OPERATIONS_FORMS: { [K in OperationsInput['kind']]: Form<K> } = {
  channel,
  'channel-test': testChannel,
  'backup-target': target,
  maintain,
  'drain-policy': drainPolicy,
};
