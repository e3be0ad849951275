/** Remembers the backups of the pool that this one replaces, so that each gets its settings when it is added again. */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { tryDecode } from '../../base/data/bytes.js';
import { text } from '../../base/data/schemas.js';
import {
  type CarriedBackup,
  carriedBackupSchema,
  findEarlierBackup,
} from '../../copies/backup/common/carried-configuration.js';
import type { BackupSettings } from '../../copies/backup/common/definitions.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { decodeSetting, encodeSetting, settingRowKey } from '../../metadata/index/schema/pool-rows.js';
import type { Pool } from '../../pool/pool.js';

const earlierBackupsKey = (): Buffer => settingRowKey('.earlier-backups');
const rowSchema = v.fallback(v.pipe(text, v.parseJson(), v.array(carriedBackupSchema)), []);

export async function storeEarlierBackups({ index }: Pool, backups: readonly CarriedBackup[]): Promise<void> {
  await index.transact(async (tx) => tx.put(earlierBackupsKey(), encodeSetting(JSON.stringify(backups))));
}

/**
 * Returns the settings of a new backup, completed with those of its predecessor if it has one.
 * @param named the fields of the request, in which null declines a setting
 */
export async function inheriting(
  { index }: Pool,
  wanted: BackupSettings,
  named: { readonly every?: unknown; readonly at?: unknown; readonly away?: unknown },
): Promise<{ settings: BackupSettings; warnings: string[] }> {
  const value = await index.get(earlierBackupsKey());
  const old = findEarlierBackup(v.parse(rowSchema, value && tryDecode(() => decodeSetting(value))), wanted);
  if (old === undefined) return { settings: wanted, warnings: [] };

  const everySeconds = named.every === undefined ? (wanted.everySeconds ?? old.everySeconds) : wanted.everySeconds;
  const keepsTiming = everySeconds === old.everySeconds;
  const mayBeAway = keepsTiming && named.away === undefined && isDirectoryAddress(wanted.target.address);
  const settings = {
    ...wanted,
    everySeconds,
    timeOfDay: keepsTiming && named.at === undefined ? old.timeOfDay : wanted.timeOfDay,
    awaySeconds: mayBeAway ? old.awaySeconds : wanted.awaySeconds,
    exclude: wanted.exclude ?? old.exclude,
    excludesCaches: wanted.excludesCaches ?? old.excludesCaches,
    guardsChanges: wanted.guardsChanges ?? old.guardsChanges,
    // A retention that nobody has named must not reach the old pool's points.
    keep: wanted.keep ?? (wanted.expiresOthers ? undefined : old.keep),
    limit: wanted.limit ?? old.limit,
    parityPercent: wanted.parityPercent ?? old.parityPercent,
    verifySeconds: wanted.verifySeconds ?? old.verifySeconds,
  };
  if (JSON.stringify(settings) === JSON.stringify(wanted)) return { settings, warnings: [] };
  return { settings, warnings: [`the settings that you have not given are those of the old backup "${old.name}".`] };
}
