/**
 * Makes the root credentials of `ostraka server` an S3 administrator and the console's operator, in place of the
 * previous ones. Credentials that have not changed revive nothing that the operator has revoked since (I20).
 */
import * as v from 'valibot';
import { text } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { encodeSetting, jsonSetting, rootKeysKey } from '../../metadata/index/schema/pool-rows.js';
import type { AccessKey, Accounts, AccountView } from '../../engine/namespace/api/accounts.js';
import { checkOperator, type OperatorAccount } from '../access/operator-account.js';
import { replaceSecret } from './keys.js';
import { ROOT_USER } from './names.js';
import { changeUser } from './users.js';

const ROOT_KEYS_MAX = 100;

function isRevoked(accounts: AccountView, id: string): boolean {
  const key = accounts.accessKey(id);
  return key === undefined || key.disabled || key.expiresSeconds !== undefined;
}

function otherRootKeys(accounts: AccountView, name: string): AccessKey[] {
  return accounts.accessKeys().filter(({ id, user, disabled }) => user === ROOT_USER && id !== name && !disabled);
}

/** Says how the operator has revoked the root key, if so. */
function revocationOf(accounts: AccountView, id: string, secret: string): string | undefined {
  const key = accounts.accessKey(id);
  const user = accounts.user(ROOT_USER);
  const renewal = 'A start with another password makes a new one.';
  if (key?.secret !== secret) return `the root key was deleted or replaced. ${renewal}`;
  if (key.expiresSeconds !== undefined) return `the root key was rotated, and keeps its expiry. ${renewal}`;
  if (key.disabled) return `the root key stays disabled. ${renewal}`;
  if (user?.disabled === true) {
    return `the user "${ROOT_USER}" stays disabled until you enable it with "ostraka user enable".`;
  }
  return user?.policies.includes('admin') === true ? undefined : `the user "${ROOT_USER}" lacks the policy "admin".`;
}

/**
 * Sets the root user's credentials. It writes nothing if the credentials are in force, so a pool that is full or
 * read-only can be served. Returns warnings.
 * @throws OperatingError
 */
export async function setRoot(
  index: IndexStore,
  accounts: Accounts,
  operator: OperatorAccount,
  name: string,
  password: string,
): Promise<string[]> {
  checkOperator(name, password);
  const previous = await operator.name();
  const owner = accounts.accessKey(name)?.user ?? ROOT_USER;
  if (owner !== ROOT_USER) {
    refuse('EEXIST', `the root user's name is an access key of the user "${owner}"`, 'Choose another name.');
  }
  // The keys of an ordinary user with this name would become those of an administrator.
  if (previous === undefined && accounts.user(ROOT_USER)?.policies.includes('admin') === false) {
    refuse(
      'EEXIST',
      `the pool has a user "${ROOT_USER}" who is no administrator`,
      'Delete that user, or run "ostraka user set --admin".',
    );
  }

  try {
    const known = (await jsonSetting(index, rootKeysKey(), v.array(text))) ?? [];
    const all = [...new Set([name, previous ?? name, ...known])].slice(0, ROOT_KEYS_MAX);
    // A restore of the accounts may have brought the root key of another server, which nothing marks as such.
    const strangers = known.length > 0 || previous !== undefined ? [] : otherRootKeys(accounts, name);
    if (strangers.length > 0) {
      await accounts.edit((edit) => strangers.forEach(({ id }) => edit.changeKey(id, { disabled: true })));
    }
    // The row comes first, so that no key exists without it.
    if (!known.includes(name)) await index.transact((tx) => tx.put(rootKeysKey(), encodeSetting(JSON.stringify(all))));

    // The operator's password is stored last, so it proves that an earlier start has made the key.
    const isOperator = await operator.accepts(name, password);
    const isFirstStart = known.length === 0;
    const key = accounts.accessKey(name);
    const wasMade = known.includes(name) && (isOperator || key?.secret === password);
    const replacesRevoked =
      !wasMade && previous !== undefined && known.includes(previous) && isRevoked(accounts, previous);
    if (replacesRevoked) await operator.markRevoked();
    const staysRevoked = !wasMade && (await operator.wasRevoked(name, password));
    // The pool may have lost the key of its secrets, and the operator's password ignores the space around it.
    const isRespelled = key?.secret !== password && key?.secret.trim().normalize() === password.trim().normalize();
    const needsSecret = key?.unopened !== undefined || isRespelled;
    const outdated = all.filter((id) => (id !== name || !wasMade) && accounts.accessKey(id)?.user === ROOT_USER);
    if (outdated.length > 0 || !wasMade || needsSecret) {
      await accounts.edit((edit) => {
        for (const id of outdated) edit.deleteKey(id);
        if (wasMade) {
          if (needsSecret) replaceSecret(edit, name, password);
          return;
        }
        if (staysRevoked) return;
        // Enabling the user again would revive its other keys too.
        if (isFirstStart || edit.user(ROOT_USER) === undefined) {
          changeUser(edit, ROOT_USER, { admin: true, disabled: false, reuseName: true });
        }
        edit.addKey({ id: name, secret: password, user: ROOT_USER });
      });
    }

    if (!isOperator) await operator.set({ name, password });
    const warnings = strangers.map(
      ({ id }) =>
        `the earlier key "${id}" of the user "${ROOT_USER}" is disabled. If it is needed, run "ostraka key enable".`,
    );
    const others = otherRootKeys(accounts, name);
    if (!wasMade && others.length > 0) {
      const ids = others.map(({ id }) => id).join(', ');
      warnings.push(`the user "${ROOT_USER}" keeps its other keys: ${ids}. "ostraka key delete" revokes them.`);
    }
    const revocation = revocationOf(accounts, name, password);
    if (revocation !== undefined) warnings.push(`${revocation} The present password still signs in to the console.`);
    return warnings;
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    const hint =
      previous === undefined ? undefined : 'Start with the previous credentials until the pool accepts changes again.';
    throw new OperatingError(code, `the root credentials cannot be stored: ${message}`, { hint, cause: thrown });
  }
}
