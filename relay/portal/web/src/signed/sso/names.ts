// The names that single sign-on gives to people, groups and machines. The rest of this folder is loaded on demand.

const PERSON_PREFIX = 'sso-';
/** Grants name a group as the admin with this prefix. */
export const GROUP_PREFIX = 'group-';
/** The author of an `sso.keys` that machines signed. */
const MACHINES = 'sso-keys';

/** The part of a name that identifies a person; undefined for other names. */
export const personId = (name: string): string | undefined => /^sso-.*-([^-]{10})$/.exec(name)?.[1];

/** An author who is no admin, for people to read. Other names stay as they are. */
export function authorLabel(name: string): string {
  if (name === MACHINES) return "The site's machines";
  return personId(name) ? `${name.slice(PERSON_PREFIX.length, name.lastIndexOf('-'))} (single sign-on)` : name;
}
