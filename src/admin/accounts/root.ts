/**
 * Makes the root credentials of `ostraka server` an S3 administrator and the console's operator, in place of the
 * previous ones.
 */
import * as v from 'valibot';
import { text } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { encodeSetting, jsonSetting, rootKeysKey } from '../../metadata/index/schema/pool-rows.js';
import type { Accounts, AccountView } from '../../engine/namespace/api/accounts.js';
import { checkOperator, type OperatorAccount } from '../access/operator-account.js';
import { changeUser } from './users.js';

/** The S3 user has one name whatever its key is called, so its buckets keep their owner when the credentials change. */
export const ROOT_USER = 'root';

const ROOT_KEYS_MAX = 100;

function isCurrent(accounts: AccountView, id: string, secret: string): boolean {
  const key = accounts.accessKey(id);
  const user = accounts.user(ROOT_USER);
  const isUsable =
    key?.user === ROOT_USER && key.secret === secret && !key.disabled && key.expiresSeconds === undefined;
  return isUsable && user?.disabled === false && user.policies.includes('admin');
}

/**
 * It writes nothing if the credentials are in force, so a pool that is full or read-only can be served. Returns
 * warnings.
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
    const strangers =
      known.length > 0 || previous !== undefined
        ? []
        : accounts.accessKeys().filter(({ id, user, disabled }) => user === ROOT_USER && id !== name && !disabled);
    if (strangers.length > 0) {
      await accounts.edit((edit) => strangers.forEach(({ id }) => edit.changeKey(id, { disabled: true })));
    }
    // The row comes first, so that no key exists without it.
    if (!known.includes(name)) await index.transact((tx) => tx.put(rootKeysKey(), encodeSetting(JSON.stringify(all))));

    const hasEarlierKey = all.some((id) => id !== name && accounts.accessKey(id)?.user === ROOT_USER);
    if (hasEarlierKey || !isCurrent(accounts, name, password)) {
      await accounts.edit((edit) => {
        for (const id of all) {
          if (edit.accessKey(id)?.user === ROOT_USER) edit.deleteKey(id);
        }
        changeUser(edit, ROOT_USER, { admin: true, disabled: false, reuseName: true });
        edit.addKey({ id: name, secret: password, user: ROOT_USER });
      });
    }

    if (!(await operator.accepts(name, password))) await operator.set({ name, password });
    return strangers.map(
      ({ id }) =>
        `the earlier key "${id}" of the user "${ROOT_USER}" is disabled. If it is needed, run "ostraka key enable".`,
    );
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    const hint =
      previous === undefined ? undefined : 'Start with the previous credentials until the pool accepts changes again.';
    throw new OperatingError(code, `the root credentials cannot be stored: ${message}`, { hint, cause: thrown });
  }
}
