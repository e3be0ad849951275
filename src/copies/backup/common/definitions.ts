/** Stores each backup of a pool, with the results of its runs, as JSON in a row of the index. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { StoredSecrets } from '../../../base/crypto/stored-secrets.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { count, flag, type Infer, integer, text, texts } from '../../../base/data/schemas.js';
import { isErrno, refuse } from '../../../base/errors.js';
import { checksum } from '../../../base/native/checksums.js';
import { storedName } from '../../../base/printable.js';
import { type BackupExclusions, exclusionsSchema } from '../../../engine/namespace/api/exclusions.js';
import { chosenPaths } from '../../../engine/namespace/api/included-paths.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import {
  BACKUP_PREFIX,
  backupKey,
  backupRange,
  decodeSetting,
  encodeSetting,
  parseSettingKey,
} from '../../../metadata/index/schema/pool-rows.js';
import { missingFilesSchema } from '../../../engine/namespace/api/missing-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { BackupScope } from '../../../engine/partitioning/ranges/bucket-backups.js';
import { isSshAddress } from '../ssh/address.js';
import { findingsSchema, repositoryKeySchema } from '../repository/api.js';
import { PERIODS } from '../../../pool/jobs/snapshot-schedule.js';
import { BACKUPS_MAX, SCHEDULE_COUNT_MAX } from '../../../pool/limits.js';
import { sealedDestination } from '../../../pool/secrets/plain-rows.js';
import { ownedSchema } from './owned-ranges.js';
import { BACKUP_NAME, BACKUP_NAME_RULE } from './backup-name.js';
import {
  damageSchema,
  failureSchema,
  freeSpaceSchema,
  goodCopySchema,
  massChangeSchema,
  riskSchema,
  vanishedPointsSchema,
} from './backup-report.js';
import { guardRecordSchema } from './guard-record.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export const keepSchema = v.strictObject({
  ...v.entriesFromList(PERIODS, v.optional(integer(0, SCHEDULE_COUNT_MAX), 0)),
  last: v.optional(integer(0, SCHEDULE_COUNT_MAX)),
});

export const timeOfDaySchema = v.pipe(text, v.regex(/^([01]\d|2[0-3]):[0-5]\d$/));

const secret = v.pipe(text, v.nonEmpty(), v.maxLength(4096));
export const credentialsSchema = v.object({
  accessKeyId: secret,
  secretAccessKey: secret,
  sessionToken: v.optional(secret),
});

/** A destination, and what opens it if it is a repository. `key` and `credentials` are secret. */
export const accessSchema = v.object({
  address: text,
  key: v.optional(repositoryKeySchema),
  credentials: v.optional(credentialsSchema),
});
const secretsSchema = v.pipe(text, v.parseJson(), v.omit(accessSchema, ['address']));

/** In a row, `sealed` replaces the secrets. It is left in a backup that was read only if the pool cannot open it. */
const destinationSchema = v.object({ ...accessSchema.entries, sealed: v.optional(text) });
export type DestinationAccess = Infer<typeof destinationSchema>;

/** What the operator has chosen. */
export const settingsSchema = v.object({
  name: text,
  target: destinationSchema,
  /** The address of the backup of a whole cluster, below which the target lies. */
  whole: v.optional(text),
  path: texts,
  /** Only these directories below `path` are copied. */
  included: v.optional(v.array(texts)),
  exclude: v.optional(texts),
  excludesCaches: v.optional(flag),
  everySeconds: v.optional(integer(1)),
  timeOfDay: v.optional(timeOfDaySchema),
  /** The disk is meant to be away, and its copy may get this old. */
  awaySeconds: v.optional(integer(1)),
  /** The default is true. */
  guardsChanges: v.optional(flag),
  /** The file from which a command has read the key, and whether the key was changed since. */
  keyFile: v.optional(v.object({ path: text, isReplaced: v.optional(flag) })),
  keep: v.optional(keepSchema),
  limit: v.optional(integer(1)),
  /** In both, 0 means off. Without them, the defaults apply. */
  parityPercent: v.optional(integer(0, 50)),
  verifySeconds: v.optional(integer(0)),
  accounts: flag,
  expiresOthers: flag,
});
export type BackupSettings = Infer<typeof settingsSchema>;

/** What the runs and checks have left. The status needs it while the destination is away. */
const historySchema = v.object({
  createdSeconds: count,
  /**
   * The snapshots that the runs have taken and not deleted. A name is recorded before its snapshot exists, and the id
   * afterwards.
   */
  snapshots: v.array(
    v.object({
      name: text,
      id: v.optional(count),
      owned: v.optional(ownedSchema),
      exclusions: v.optional(exclusionsSchema),
    }),
  ),
  lastGood: v.optional(goodCopySchema),
  /** The id of the last state that was found complete. It does not expire. */
  goodState: v.optional(text),
  /** The id of the state that was copied last, and what the destination lacks of it. */
  lastState: v.optional(text),
  missing: v.optional(missingFilesSchema),
  /** The time of that state, or of a later run that was skipped because it would have equalled it. */
  lastRunSeconds: v.optional(count),
  /**
   * The point of the last complete run with the present settings: the id of its snapshot, a digest of its definitions
   * and accounts, and the time of the run before it (idle-runs.ts).
   */
  lastPoint: v.optional(v.object({ snapshot: count, digest: text, previousSeconds: count })),
  /** The directories of the backup that the pool lacked in that state. */
  absentPaths: v.optional(texts),
  damage: v.optional(damageSchema),
  risks: v.optional(v.array(riskSchema)),
  findings: v.optional(findingsSchema),
  /** A restore has met damage since the last check. In a repository, it lies in these packs. */
  suspects: v.optional(texts),
  /** When everything was last read back, and the start and the progress of the next round. */
  verifiedSeconds: v.optional(count),
  verifying: v.optional(v.object({ since: count, share: v.number() })),
  /** `lastFailure` is that of a check. */
  checkFailed: v.optional(flag),
  lastFailure: v.optional(failureSchema),
  /** The next copy must not rely on the last, which a check has found damaged. */
  startsOver: v.optional(flag),
  /** The times of the points that the destination has, unless something else has removed them. */
  knownPoints: v.optional(v.array(count)),
  vanishedPoints: v.optional(vanishedPointsSchema),
  guard: v.optional(guardRecordSchema),
  /** No point expires until the operator confirms it, and no snapshot with a lower id than `snapshot`. */
  massChange: v.optional(v.object({ report: massChangeSchema, snapshot: count })),
  /** Keys may have left this partition before that time, and another partition has no later copy yet. */
  keysLeftSeconds: v.optional(count),
  /** The last attempt has not found a disk that is meant to be away. */
  isAway: v.optional(flag),
  freeSpace: v.optional(freeSpaceSchema),
  /** The other pool of a mirror runs on this machine. */
  isThisMachine: v.optional(flag),
});

/** A backup's stored settings and history. The schema keeps the fields that a later release has added. */
const backupSchema = v.looseObject({ ...settingsSchema.entries, ...historySchema.entries });
export type Backup = Infer<typeof backupSchema>;

/** An update of what a backup stores about its runs and checks. */
export type BackupChanges = Partial<Infer<typeof historySchema>>;

/** A backup during one piece of work, which stores each change. */
export class BackupRecord {
  constructor(
    public backup: Backup,
    private readonly save: (fields: BackupChanges) => Promise<void>,
  ) {}

  async update(fields: BackupChanges): Promise<void> {
    this.backup = { ...this.backup, ...fields };
    await this.save(fields);
  }
}

type Sending = Pick<Backup, 'target' | 'accounts'>;

export const isEncrypted = ({ target }: Sending): boolean => target.key?.master !== undefined;

/** Whether the points of a backup have the S3 users, keys and policies, and the secrets of targets. */
export const carriesAccounts = (backup: Sending): boolean => backup.accounts || isEncrypted(backup);

/** Whether a snapshot is from before a change that the operator has not confirmed. */
export const isHeldByGuard = ({ massChange }: Backup, { id }: Pick<Snapshot, 'id'>): boolean =>
  id < (massChange?.snapshot ?? 0);

/** The settings of a backup that say which files it leaves out. */
export type Excluding = Pick<Backup, 'exclude' | 'excludesCaches'>;

/** Returns what the next run leaves out. Each snapshot of a backup records what its own run has left out. */
export function backupExclusions({
  path,
  exclude = [],
  excludesCaches = false,
}: Excluding & Pick<Backup, 'path'>): BackupExclusions | undefined {
  if (exclude.length === 0 && !excludesCaches) return undefined;
  return { top: path.map(storedName), patterns: exclude, caches: excludesCaches };
}

/** Returns a checksum of the exclusion rules. Points with the same checksum leave out the same files. */
export function digestExclusions(exclusions: BackupExclusions | undefined): string | undefined {
  if (exclusions === undefined) return undefined;
  const rules = JSON.stringify([exclusions.patterns, exclusions.caches]);
  return checksum(Buffer.from(rules)).toString('hex');
}

const nameInKey = (key: Buffer): string => parseSettingKey(key).slice(BACKUP_PREFIX.length);

function parse(name: string, value: Uint8Array): Backup {
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), backupSchema), decodeSetting(value));
  if (!parsed.success) throw new DecodeError(`the definition of the backup "${name}" cannot be read`);
  // The sample of files that an earlier release has kept would go out of date.
  return { ...parsed.output, census: undefined };
}

function decode(name: string, value: Uint8Array, secrets: StoredSecrets): Backup {
  const stored = parse(name, value);
  const { sealed, ...target } = stored.target;
  if (sealed === undefined) return stored;
  try {
    const opened = v.parse(secretsSchema, secrets.open(sealed));
    return { ...stored, target: { ...target, ...opened } };
  } catch (error) {
    if (isErrno(error, 'ENOKEY')) return stored;
    throw error;
  }
}

/** @throws OperatingError EINVAL */
export function checkBackupName(name: string): void {
  if (!BACKUP_NAME.test(name)) refuse('EINVAL', 'the name of the backup is not valid', BACKUP_NAME_RULE);
}

export function noSuchBackup(name: string): never {
  refuse('ENOENT', `there is no backup "${name}"`, '"ostraka backup list POOL" shows the backups.');
}

/** Returns what the move of a bucket must know of each backup. @throws DecodeError */
export async function backupScopes(index: Pick<IndexStore, 'scan'>): Promise<BackupScope[]> {
  const rows = await index.scan(backupRange(BACKUPS_MAX));
  return rows.flatMap(({ key, value }) => {
    const backup = parse(nameInKey(key), value);
    const isScheduled = backup.everySeconds !== undefined;
    const hasReplica = isSshAddress(backup.target.address);
    return chosenPaths(backup).map((path) => ({ name: backup.name, path, isScheduled, hasReplica }));
  });
}

export class Definitions {
  /** The fields that `remember` was given, by backup. The next update stores them. */
  readonly #unsaved = new Map<string, Partial<Backup>>();

  constructor(
    private readonly index: Pick<IndexStore, 'get' | 'scan' | 'transact' | 'durable' | 'writable'>,
    private readonly secrets: StoredSecrets,
  ) {}

  async names(): Promise<string[]> {
    const rows = await this.index.scan(backupRange(BACKUPS_MAX));
    return rows.map(({ key }) => nameInKey(key));
  }

  /** @throws DecodeError */
  async all(): Promise<Backup[]> {
    const rows = await this.index.scan(backupRange(BACKUPS_MAX));
    return rows.map(({ key, value }) => this.#decode(nameInKey(key), value));
  }

  /** Leaves out the definitions that cannot be read. The status reports those. */
  async readable(): Promise<Backup[]> {
    const names = await this.names();
    const all = await Promise.all(names.map((name) => this.get(name).catch(ignoreAsUnknown)));
    return all.filter((backup) => backup !== undefined);
  }

  #decode(name: string, value: Buffer): Backup {
    return { ...decode(name, value, this.secrets), ...this.#unsaved.get(name) };
  }

  /** @throws OperatingError ENOENT, DecodeError */
  async get(name: string): Promise<Backup> {
    checkBackupName(name);
    const value = (await this.index.get(backupKey(name))) ?? noSuchBackup(name);
    return this.#decode(name, value);
  }

  /** Like every change, it resolves when it is durable. */
  async put(backup: Backup): Promise<void> {
    const { key, credentials } = backup.target;
    const hasSecrets = key?.master !== undefined || credentials !== undefined;
    const sealed = hasSecrets ? sealedDestination(backup.target, await this.secrets.sealer()) : undefined;
    const destination = sealed ?? backup.target;
    await this.index.transact((tx) =>
      tx.put(backupKey(backup.name), encodeSetting(JSON.stringify({ ...backup, target: destination }))),
    );
    this.#unsaved.delete(backup.name);
    await this.index.durable();
  }

  /**
   * Changes fields of a backup's row. It leaves the destination as it is stored, so a run does not depend on the disks
   * taking a share of the key for secrets.
   */
  async update(name: string, fields: Partial<Backup> & { readonly target?: never }): Promise<void> {
    if (!this.index.writable) return this.remember(name, fields);
    const all = { ...this.#unsaved.get(name), ...fields };
    await this.index.transact(async (tx) => {
      const stored = parse(name, (await tx.get(backupKey(name))) ?? noSuchBackup(name));
      const json = JSON.stringify({ ...stored, ...all });
      // The hourly search for a disk that is away must not wake the voters.
      if (json !== JSON.stringify(stored)) tx.put(backupKey(name), encodeSetting(json));
    });
    this.#unsaved.delete(name);
    await this.index.durable();
  }

  /** Changes fields in memory only, because the index is read-only or its disks should sleep. */
  remember(name: string, fields: Partial<Backup> & { readonly target?: never }): void {
    this.#unsaved.set(name, { ...this.#unsaved.get(name), ...fields });
  }

  hasUnsaved(name: string): boolean {
    return this.#unsaved.has(name);
  }

  async delete(name: string): Promise<void> {
    await this.index.transact((tx) => tx.delete(backupKey(name)));
    this.#unsaved.delete(name);
    await this.index.durable();
  }
}
