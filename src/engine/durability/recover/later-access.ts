/**
 * Keeps a recovery from taking access back in time (I24). The pool writes an index backup after each revocation, so the
 * newest one has the present accounts, the permissions of the buckets and the purges.
 */
import type { Buffer } from 'node:buffer';
import { tryDecode } from '../../../base/data/bytes.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { OPTIONAL_FEATURES } from '../../../data/disk/identity/features.js';
import type { IndexStore, Row } from '../../../metadata/index/api/index-store.js';
import type { ExportReader } from '../../../metadata/index/export.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { type BucketRow, decodeBucket, encodeBucket } from '../../../metadata/index/schema/bucket-rows.js';
import { encodeSetting, featureKey, parseSettingKey, secretKeyKey } from '../../../metadata/index/schema/pool-rows.js';
import { decodePurge, purgeKey } from '../../../metadata/index/schema/purge-rows.js';
import { owedPurgesKey, readOwedPurges } from '../../../metadata/index/schema/revocation-rows.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { withLaterAccess } from '../../namespace/api/access-settings.js';
import { heldAfterDeletion } from '../../namespace/api/held-access.js';

const ACCOUNT_TABLES: readonly number[] = [
  TABLES.user,
  TABLES.deletedUser,
  TABLES.group,
  TABLES.role,
  TABLES.trustPolicy,
  TABLES.provider,
  TABLES.policy,
  TABLES.accessKey,
];

/** The accounts need the key of their secrets, their features, and the record of `ostraka apply`. */
function belongsToAccounts(key: Buffer): boolean {
  if (key[0] !== TABLES.setting) return ACCOUNT_TABLES.includes(key[0] ?? 0);
  const others = [secretKeyKey(), ...OPTIONAL_FEATURES.map(featureKey)];
  return parseSettingKey(key).startsWith('.managed/') || others.some((each) => each.equals(key));
}

/** The rows of an index backup that say who may do what. */
export class LaterAccess {
  readonly #accounts: Row[] = [];
  readonly #buckets: BucketRow[] = [];
  readonly #purges: Row[] = [];

  /** @throws OperatingError if the backup is damaged */
  static async read(reader: Pick<ExportReader, 'rows'>): Promise<LaterAccess> {
    const access = new LaterAccess();
    for await (const rows of reader.rows()) {
      for (const row of rows) access.#add(row);
    }
    return access;
  }

  #add(row: Row): void {
    if (belongsToAccounts(row.key)) this.#accounts.push(row);
    else if (row.key[0] === TABLES.purge) this.#purges.push(row);
    else if (row.key[0] === TABLES.bucket) this.#buckets.push(...(tryDecode(() => [decodeBucket(row)]) ?? []));
  }

  /** Writes the rows into an index that is being restored. */
  async applyTo(index: IndexStore): Promise<void> {
    await this.#replaceAccounts(index);
    await this.#closeBuckets(index);
    await this.#owePurges(index);
  }

  async #replaceAccounts(index: IndexStore): Promise<void> {
    for (const table of ACCOUNT_TABLES) {
      for await (const rows of pages(index, tableRange(table, CHANGE_STEP_ROWS))) {
        await index.transact(async (tx) => rows.forEach(({ key }) => tx.delete(key)));
      }
    }
    for (const { key, value } of this.#accounts) await index.transact(async (tx) => tx.put(key, value));
  }

  async #closeBuckets(index: IndexStore): Promise<void> {
    const later = new Map(this.#buckets.map((bucket) => [bucket.name, bucket]));
    for await (const rows of pages(index, tableRange(TABLES.bucket, CHANGE_STEP_ROWS))) {
      for (const row of rows) {
        const bucket = tryDecode(() => decodeBucket(row));
        if (bucket === undefined) continue;
        const namesake = later.get(bucket.name);
        const isSame = namesake?.directory === bucket.directory;
        const value = encodeBucket(isSame ? withLaterAccess(bucket, namesake) : heldAfterDeletion(bucket));
        await index.transact(async (tx) => tx.put(row.key, value));
      }
    }
  }

  async #owePurges(index: IndexStore): Promise<void> {
    const owed = [...(await readOwedPurges(index))];
    for (const row of this.#purges) {
      const { id = 0, path = [] } = tryDecode(() => decodePurge(row)) ?? {};
      if (path.length > 0 && (await index.get(purgeKey(id))) === undefined) owed.push({ id, path: [...path] });
    }
    if (owed.length > 0) {
      await index.transact(async (tx) => tx.put(owedPurgesKey(), encodeSetting(JSON.stringify(owed))));
    }
  }
}
