// Silencing and acknowledging alerts, and changing their thresholds.

import { utf8 } from '../signed/bytes.ts';
import { DEFAULT_THRESHOLDS } from '../signed/actions.ts';
import { thresholdKey } from '../signed/objects.ts';
import { alerts, utc } from '../signed/sentence.ts';
import type { Form } from './form.ts';
import { Field, Segmented } from '../ui/controls.tsx';

interface Which {
  rule: string | null;
  subject: string | null;
}

const HOURS = [1, 4, 24, 168];
/** The words of a command that choose these alerts. */
const words = ({ rule, subject }: Which): string => `${rule ? ` ${rule}` : ''}${subject ? ` --on ${subject}` : ''}`;

export const silence: Form<'silence'> = ({ rule, subject, hours = 4, reason: typed = '' }, { opened, edit }) => {
  const reason = typed.replace(/\s+/g, ' ').trim();
  const blocked = reason === '' ? 'Enter a reason.' : utf8(reason).length > 200 ? 'Shorten the reason to 200 bytes.' : null;
  return {
    title: `Silence ${alerts({ rule, subject })}`,
    icon: 'bell',
    change: blocked ? null : { action: { 'alert.silence': { rule, subject, until_ms: opened + hours * 3_600_000, reason } } },
    blocked,
    command: `qb alert silence${words({ rule, subject })} --for ${hours}h --reason '${reason.replaceAll("'", "'\\''")}'`,
    left: (
      <>
        <Field label="Reason" value={typed} set={(text) => edit({ reason: text })} />
        <Segmented label="Duration" options={HOURS} value={hours} set={(chosen) => edit({ hours: chosen })} text={(h) => (h < 48 ? `${h} h` : `${h / 24} days`)} />
        <p class="muted gap">Silenced alerts stay in the list with your reason, but no longer count as needing attention.</p>
      </>
    ),
  };
};

export const unsilence: Form<'unsilence'> = ({ rule, subject }) => ({
  title: `End the silence of ${alerts({ rule, subject })}`,
  icon: 'bell',
  change: { action: { 'alert.unsilence': { rule, subject } } },
  command: `qb alert unsilence${words({ rule, subject })}`,
  left: <p class="muted">Alerts that are still firing become active again immediately.</p>,
});

/** Nobody signs alerts, so `since` is the door's claim. It only selects which occurrence of the chosen alert is acknowledged. */
export const acknowledge: Form<'acknowledge'> = ({ rule, subject, since }) => ({
  title: `Acknowledge ${alerts({ rule, subject })}`,
  icon: 'bell',
  change: { action: { 'alert.acknowledge': { rule, subject, since_ms: since } } },
  command: `qb alert ack${words({ rule, subject })}`,
  left: <p class="muted">Others see that you are handling the alert that began at {utc(since)}. If it resolves and fires again, it is a new alert.</p>,
});

export const threshold: Form<'threshold'> = (input, { site, edit }) => {
  const current = site.valuesInForce(thresholdKey(input.rule));
  const { rule, warning = current.get('warning') ?? '', critical = current.get('critical') ?? '' } = input;
  const [w, c] = [warning, critical].map((text) => text.replace('%', '').trim()) as [string, string];
  const whole = /^[1-9]\d{0,8}$/;
  const thresholds = w === '' && c === '' ? null : { warning: Number(w), critical: c === '' ? null : Number(c) };
  const wrong = thresholds !== null && !(whole.test(w) && (c === '' || (whole.test(c) && Number(c) >= Number(w))));
  return {
    title: `Thresholds of ${rule}`,
    icon: 'bell',
    change: wrong ? null : { action: { 'alert.threshold': { rule, thresholds } } },
    blocked: wrong ? 'Enter positive whole numbers. The critical threshold must not be below the warning threshold.' : null,
    command: `qb alert threshold ${rule} ${thresholds ? `--warning ${thresholds.warning} --critical ${thresholds.critical ?? 0}` : '--reset'}`,
    left: (
      <>
        <p class="muted bottom">Unit: {DEFAULT_THRESHOLDS[rule]?.unit}. Leave both empty for the defaults.</p>
        <Field label="Warning threshold" value={warning} set={(text) => edit({ warning: text })} />
        <Field label="Critical threshold (optional)" value={critical} set={(text) => edit({ critical: text })} />
      </>
    ),
  };
};
