/** The other spellings of the built-in policies. */
import { BUILT_IN_POLICY_NAMES } from '../../namespace/api/accounts.js';

const squeezed = (name: string): string => name.toLowerCase().replace(/[-_]/g, '');

/** Maps the spellings of built-in policies to their names. It includes the names that MinIO and AWS use. */
const SPELLINGS: ReadonlyMap<string, string> = new Map([
  ...BUILT_IN_POLICY_NAMES.map((name) => [squeezed(name), name] as const),
  ['consoleadmin', 'admin'],
  ['amazons3readonlyaccess', 'read-only'],
]);

/** Returns the proper name of a built-in policy for any of its spellings, and every other name unchanged. */
export const policyName = (name: string): string => SPELLINGS.get(squeezed(name)) ?? name;
