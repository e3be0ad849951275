/**
 * Seals the secrets that earlier releases stored in the clear. It changes only the rows: what the pool has in memory
 * stays true.
 */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import { SEALED_MARK, type SecretSealer } from '../../base/crypto/stored-secrets.js';
import { DecodeError } from '../../base/data/bytes.js';
import { text } from '../../base/data/schemas.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { IndexStore, Row } from '../../metadata/index/api/index-store.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { decodeAccessKey, encodeAccessKey } from '../../metadata/index/schema/account-rows.js';
import {
  backupRange,
  decodeSetting,
  encodeSetting,
  importedAccountsKey,
  plainRemnantsKey,
} from '../../metadata/index/schema/pool-rows.js';
import { tableRange, TABLES } from '../../metadata/index/schema/tables.js';
import { BACKUPS_MAX } from '../limits.js';

/** The rows of one transaction. A backup's row has a few KiB, and so has that of a key with a policy. */
const STEP_ROWS = 32;

const destinationSchema = v.looseObject({
  key: v.optional(v.looseObject({ store: text, master: v.optional(text) })),
  credentials: v.optional(v.unknown()),
});
const backupSchema = v.pipe(text, v.parseJson(), v.looseObject({ target: destinationSchema }));

/**
 * Returns a backup's destination with its key and credentials in the field `sealed`, or undefined if it has none to
 * seal.
 */
export function sealedDestination(
  target: v.InferOutput<typeof destinationSchema>,
  seal: SecretSealer,
): object | undefined {
  const { key, credentials, ...rest } = target;
  if (key?.master === undefined && credentials === undefined) return undefined;
  const sealed = seal(JSON.stringify({ key, credentials }));
  return sealed.startsWith(SEALED_MARK) ? { ...rest, key: key && { store: key.store }, sealed } : undefined;
}

/** Returns the new value of a row, or undefined if it has no secret in the clear. */
function sealedValue(row: Row, seal: SecretSealer): Buffer | undefined {
  try {
    if (row.key[0] === TABLES.accessKey) {
      const key = decodeAccessKey(row);
      return key.secret.startsWith(SEALED_MARK)
        ? undefined
        : encodeAccessKey({ ...key, secret: seal(key.secret), tokenSecret: seal(key.tokenSecret) });
    }
    const value = decodeSetting(row.value);
    if (row.key.equals(importedAccountsKey())) {
      return value.startsWith(SEALED_MARK) ? undefined : encodeSetting(seal(value));
    }
    const backup = v.safeParse(backupSchema, value);
    const target = backup.success ? sealedDestination(backup.output.target, seal) : undefined;
    return backup.success && target !== undefined
      ? encodeSetting(JSON.stringify({ ...backup.output, target }))
      : undefined;
  } catch (error) {
    // The check reports a damaged row.
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

/** Returns the keys of the rows that have a secret in the clear. */
export async function findPlainRows(index: IndexStore, clock: Clock): Promise<Buffer[]> {
  const keys: Buffer[] = [];
  const look = (rows: readonly Row[]): unknown =>
    keys.push(...rows.filter((row) => sealedValue(row, () => SEALED_MARK)).map(({ key }) => key));
  for await (const rows of pages(index, tableRange(TABLES.accessKey, CHANGE_STEP_ROWS), clock)) look(rows);
  look(await index.scan(backupRange(BACKUPS_MAX)));
  const value = await index.get(importedAccountsKey());
  if (value !== undefined) look([{ key: importedAccountsKey(), value }]);
  return keys;
}

/** Seals the secrets in the given rows. It also records that the voters' files still hold the old rows. */
export async function sealRows(
  index: IndexStore,
  clock: Clock,
  keys: readonly Buffer[],
  seal: SecretSealer,
): Promise<void> {
  for (let at = 0; at < keys.length; at += STEP_ROWS) {
    await index.transact(async (tx) => {
      tx.put(plainRemnantsKey(), encodeSetting('yes'));
      for (const key of keys.slice(at, at + STEP_ROWS)) {
        const value = await tx.get(key);
        const sealed = value && sealedValue({ key, value }, seal);
        if (sealed !== undefined) tx.put(key, sealed);
      }
    });
    await clock.yield();
  }
  await index.durable();
}
