// A change as rows of old and new values.

import { changedFields, type Values } from '../../signed/objects.ts';

/** Undefined means that the field is not set. */
export interface Difference {
  field: string;
  old: string | undefined;
  new: string | undefined;
}

export const rowsOf = (old: Values, next: Values): Difference[] => changedFields(old, next).map((field) => ({ field, old: old.get(field), new: next.get(field) }));
