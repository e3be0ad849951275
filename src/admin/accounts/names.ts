/** Changes the lists of names in accounts, and reads the names of policies. */
import * as v from 'valibot';
import { texts } from '../../base/data/schemas.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { policyName } from '../../engine/objects/accounts/policy-names.js';

/** The schema of an optional list of names in a request. */
export const names = v.optional(texts);

/** The shared part of the declarations of operations that only read accounts. */
export const reading = { access: 'console', changes: false, route: 'accounts' } as const;
/**
 * The shared part of the declarations of operations that change accounts. A change reads and writes in one transaction,
 * so none loses another's change.
 */
export const changing = { ...reading, changes: true } as const;

/** The root user of `ostraka server`. Its name is fixed, so its buckets keep their owner when its key changes. */
export const ROOT_USER = 'root';

/** The most users, groups and roles that one request changes, which bounds its transaction. */
const CHANGED_ROWS_MAX = 100;

const SECRET_BYTES = { min: 8, max: 256 } as const;

export { policyName };

export const policyNames = (names: readonly string[] = []): string[] => [...new Set(names.map(policyName))];

/**
 * Returns the names of the users, groups or roles that one request changes, without duplicates.
 * @throws OperatingError E2BIG
 */
export function rowsToChange(names: readonly string[] = []): string[] {
  const distinct = [...new Set(names)];
  if (distinct.length > CHANGED_ROWS_MAX) {
    refuse('E2BIG', `one command can change at most ${CHANGED_ROWS_MAX} users, groups or roles`);
  }
  return distinct;
}

/**
 * Removes names from a list. An absent name is an error, so that a mistyped revocation does not appear to succeed.
 * @param absent describes that error
 */
export function removeNames(
  list: readonly string[],
  names: readonly string[],
  absent: (name: string) => string,
  hint: string,
): string[] {
  for (const name of names) {
    if (!list.includes(name)) throw new OperatingError('ENOENT', absent(name), { hint });
  }
  return list.filter((name) => !names.includes(name));
}

export function alreadyExists(kind: string, name: string, hint: string): never {
  throw new OperatingError('EEXIST', `the ${kind} "${name}" exists`, { hint });
}

/**
 * Validates the secret of an access key. The minimum length is that of MinIO. The message does not repeat the secret.
 * @throws OperatingError EINVAL
 */
export function checkSecret(secret: string): void {
  const bytes = new TextEncoder().encode(secret).length;
  if (bytes < SECRET_BYTES.min || bytes > SECRET_BYTES.max || /\p{Cc}/u.test(secret)) {
    refuse(
      'EINVAL',
      `a secret key is one line of ${SECRET_BYTES.min} to ${SECRET_BYTES.max} bytes, without control characters`,
    );
  }
}

/** Counts how often each name occurs in the lists. */
export function tally(lists: readonly (readonly string[])[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const list of lists) {
    for (const name of list) counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return counts;
}
