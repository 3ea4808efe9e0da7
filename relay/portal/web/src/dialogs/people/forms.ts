// The forms for people and their keys.

import type { PeopleInput } from '../../state/forminput.ts';
import type { Form } from '../form.ts';
import { addKey, addPerson } from './add.tsx';
import { changeRole, removePerson, revokeKey } from './change.tsx';
import { confirmPerson } from './confirm.tsx';

export const PEOPLE_FORMS: { [K in PeopleInput['kind']]: Form<K> } = {
  'key-add': addKey,
  'key-revoke': revokeKey,
  'person-add': addPerson,
  'person-confirm': confirmPerson,
  'person-remove': removePerson,
  'person-role': changeRole,
};
