// What a person does in one form, and what must then be signed.

import type { Verified } from '../../src/dialogs/form.ts';
import type { Actions } from '../../src/signed/intent.ts';
import type { SiteData } from '../../src/state/data.ts';
import type { FormInput } from '../../src/state/forminput.ts';

export interface Case {
  /** Finds by its name what the person clicks in the door's lists, and adds what they type. Throws if it is not listed. */
  input(d: SiteData, verified: Verified): FormInput;
  /** The sentence of what is signed behind an honest door. */
  signs: RegExp;
  /** Whether the person asks for the whole set, as on an older site. */
  whole?: true;
  /** The site has no Kubernetes and would reject it, so its objection is ignored. */
  needsKubernetes?: true;
  /** The same for an order that would change nothing at this site. */
  isRefused?: true;
  /** Blanks out what only the door can know. docs/design/portal.md lists these exceptions. */
  except?(action: Actions): unknown;
}
