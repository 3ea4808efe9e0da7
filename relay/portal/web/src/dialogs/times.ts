// Durations and times as people type them.

import { readUnit } from '../state/units.ts';

/** The milliseconds in `90s`, `1h30m` or `7 days`; null for anything else, including a number without a unit. */
export const parseDuration = (typed: string): number | null => readUnit('ms', typed);

/** Milliseconds since 1970 for a duration after `now`, or for `2027-01-31` or `2027-01-31 18:00` in UTC; otherwise null. */
export function parseTime(typed: string, now: number): number | null {
  const after = parseDuration(typed);
  if (after !== null) return now + after;
  const [, day, clock = '00:00'] = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d))?(?:Z| UTC)?$/.exec(typed.trim()) ?? [];
  const time = day ? Date.parse(`${day}T${clock}Z`) : Number.NaN;
  // Date.parse turns 30 February into a day of March.
  return !Number.isNaN(time) && new Date(time).toISOString().slice(0, 10) === day ? time : null;
}
