/** Finds the command of another built checkout, for a comparison. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';

/** Releases up to 0.4.0 have no bundles. */
export function programOf(checkout: string): string {
  const bundle = resolve(checkout, 'dist/bundle/ostraka.js');
  return existsSync(bundle) ? bundle : resolve(checkout, 'dist/src/cli/main.js');
}
