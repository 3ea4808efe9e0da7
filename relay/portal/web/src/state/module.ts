// For pages that call the module while they are drawn, and hold nothing that it has made.

import { useEffect, useState } from 'preact/hooks';
import { isModuleLoaded, loadModule } from '../signed/module.ts';

/** Whether the module can be called. Loads it; if that fails, the line about the site's signature says so. */
export function useHasModule(): boolean {
  const [, redraw] = useState(0);
  useEffect(() => void loadModule().then(() => redraw(1), () => undefined), []);
  return isModuleLoaded();
}
