/** What the operator has configured for a whole server. A point carries it for the pool that replaces this one. */
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { count, flag, type Infer, text, texts } from '../../../base/data/schemas.js';
import { chosenPaths } from '../../../engine/namespace/api/included-paths.js';
import { type BackupSettings, settingsSchema } from './definitions.js';

/** The settings of a backup that hold on another machine too, and what tells its destination. */
export const carriedBackupSchema = v.object({
  ...v.omit(settingsSchema, ['target', 'whole', 'keyFile', 'accounts', 'expiresOthers']).entries,
  address: text,
  /** The id of a repository. */
  store: v.optional(text),
});
export type CarriedBackup = Infer<typeof carriedBackupSchema>;

/** A repository is known by its id, because its disk may have another mount point now, or share one. */
export function findEarlierBackup(
  all: readonly CarriedBackup[],
  backup: Pick<BackupSettings, 'target' | 'whole' | 'path' | 'included'>,
): CarriedBackup | undefined {
  const { target, whole = target.address } = backup;
  const candidates = all.filter((old) => isDeepStrictEqual(chosenPaths(old), chosenPaths(backup)));
  const sameRepository = candidates.find(({ store }) => store !== undefined && store === target.key?.store);
  return sameRepository ?? candidates.find(({ address }) => address === whole);
}

/** The fields of a request of the admin API, which validates them. */
const requestFields = v.record(text, v.unknown());

export const configurationSchema = v.object({
  settings: requestFields,
  isEncrypted: v.optional(flag),
  schedule: v.optional(v.object({ counts: v.record(text, count), budget: requestFields })),
  /** The directories that snapshots leave out. */
  withoutSnapshots: texts,
  /** `fields` is secret. */
  alerts: v.array(v.object({ shown: text, fields: v.optional(requestFields) })),
  backups: v.array(carriedBackupSchema),
  /** Names what else was configured, and is not carried. */
  others: texts,
});
export type ServerConfiguration = Infer<typeof configurationSchema>;
