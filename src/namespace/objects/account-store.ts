/** The users and access keys of the S3 API. All rows stay in memory, because every request needs one of each. */
import { refuse } from '../../base/errors.js';
import { accessKeyKey, encodeAccessKey, encodeUser, userKey } from '../../index/schema/bucket-rows.js';
import type { AccessKey, Accounts, User } from '../api/object-store.js';
import { ACCESS_KEYS_MAX } from '../limits.js';
import type { ObjectChanges } from './object-changes.js';

/** The rule for IAM user names. */
const USER_NAME = /^[\w+=,.@-]{1,64}$/;
const KEY_ID = /^\w{3,128}$/;

export class AccountStore implements Accounts {
  readonly #users = new Map<string, User>();
  readonly #keys = new Map<string, AccessKey>();

  constructor(private readonly changes: ObjectChanges) {}

  /** Records a committed row. */
  rememberUser(user: User): void {
    this.#users.set(user.name, user);
  }

  /** Records a committed row. */
  rememberKey(key: AccessKey): void {
    this.#keys.set(key.id, key);
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  users(): User[] {
    return [...this.#users.values()];
  }

  accessKey(id: string): AccessKey | undefined {
    return this.#keys.get(id);
  }

  accessKeys(): AccessKey[] {
    return [...this.#keys.values()];
  }

  async addKey(user: User, { id, secret }: Pick<AccessKey, 'id' | 'secret'>): Promise<AccessKey> {
    if (!USER_NAME.test(user.name)) refuse('EINVAL', 'a user name has 1 to 64 letters, digits and characters of "+=,.@_-"');
    if (!KEY_ID.test(id)) refuse('EINVAL', 'an access key has 3 to 128 letters and digits');
    return this.changes.first('s3', async (change, now) => {
      if (this.#keys.has(id)) refuse('EEXIST', `the access key ${id} exists`);
      if (this.#keys.size >= ACCESS_KEYS_MAX || (this.#users.size >= ACCESS_KEYS_MAX && !this.#users.has(user.name)))
        refuse('ENOSPC', `a pool has at most ${ACCESS_KEYS_MAX} access keys, and as many users`);
      const key = { id, secret, user: user.name, createdSeconds: now.seconds };
      change.put(userKey(user.name), encodeUser(user));
      change.put(accessKeyKey(id), encodeAccessKey(key));
      change.onCommit(() => {
        this.rememberUser(user);
        this.rememberKey(key);
      });
      return key;
    });
  }

  async deleteKey(id: string): Promise<void> {
    await this.changes.run(async (change) => {
      // The text is not repeated, because it may be a secret that was pasted by mistake.
      if (!this.#keys.has(id)) refuse('ENOENT', 'there is no such access key');
      change.delete(accessKeyKey(id));
      change.onCommit(() => this.#keys.delete(id));
    });
  }
}
