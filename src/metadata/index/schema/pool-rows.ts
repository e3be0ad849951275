/** Rows about the pool itself: its settings, and the disks that are recorded as offline. */
import * as v from 'valibot';
import { integer, type Infer } from '../../../base/data/schemas.js';
import { ByteWriter, tryDecode } from '../../../base/data/bytes.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import { OPTIONAL_FEATURES, type OptionalFeature } from '../../../data/disk/identity/features.js';
import type { IndexRange, Row, IndexStore } from '../api/index-store.js';
import { KeyReader, startKey } from '../kv/keys.js';
import { TABLES, parseNumberKey, tableRange } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(64);

/** Returns the key of a setting. Its value is the text that the operator gave. */
export const settingRowKey = (name: string): Buffer => startKey(TABLES.setting).restText(name).end();
/** More rows than any version keeps in the table of settings. */
export const SETTING_ROWS_MAX = 256;
export const settingRange = (limit: number): IndexRange => tableRange(TABLES.setting, limit);
export const parseSettingKey = (key: Uint8Array): string => new KeyReader(key).restText();

export function encodeSetting(value: string): Buffer {
  return writer.reset().u8(VERSION).text(value).copy();
}

/** @throws DecodeError */
export function decodeSetting(value: Uint8Array): string {
  return decodeRow(value, 'setting', (reader) => reader.text());
}

/** Counts the changes of the operator's settings, so that the newer of two copies can be recognised. */
export const settingsRevisionKey = (): Buffer => settingRowKey('.settings-revision');

/**
 * The key of a row that exists while `scrub-interval` has the value with which the pool began, and nobody has set it.
 * It holds the time of the pool's first opening, in seconds since 1970.
 */
export const scrubPresetKey = (): Buffer => settingRowKey('.scrub-preset');

/** Returns the revision among rows of the table of settings, or 0 if there is none that can be read. */
export function findSettingsRevision(rows: readonly Row[]): number {
  const row = rows.find(({ key }) => key.equals(settingsRevisionKey()));
  const text = row === undefined ? undefined : settingText(row.value);
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : 0;
}

/** Returns whether this is an intact row of an operator's setting, or of the settings revision. */
export function isOperatorSetting({ key, value }: Row): boolean {
  if (key[0] !== TABLES.setting || settingText(value) === undefined) return false;
  return key.equals(settingsRevisionKey()) || !parseSettingKey(key).startsWith('.');
}

function settingText(value: Uint8Array): string | undefined {
  return tryDecode(() => decodeSetting(value));
}

/**
 * The key of a marker that exists while the pool is closed after a clean stop with all disks online and no stranded
 * records; `clean-stop.ts` defines its value. The next start removes it durably before it writes anything else. Markers
 * begin with a dot, which no setting does.
 */
export const cleanStopKey = (): Buffer => settingRowKey('.clean-stop');

/**
 * The key of the marker that holds a `LastSearch` as JSON. Only a partition of a cluster has it, and without it
 * searches all segments.
 */
export const lastSearchKey = (): Buffer => settingRowKey('.last-search');

const lastSearchSchema = v.object({
  /** The epoch in which a search for stranded records last reached all stores. */
  epoch: integer(0),
  /** The value of `keepUnknownKey` at that time. */
  kept: v.nullable(integer(0)),
  /** When all segments were last searched, in seconds since 1970. */
  fullSeconds: integer(0),
  /** The segments that have missed a deletion. */
  segments: v.array(integer(0)),
});
/** What a partition remembers of its last search for stranded records. */
export type LastSearch = Infer<typeof lastSearchSchema>;

/** Returns undefined if the marker is absent or damaged. */
export async function jsonSetting<T>(
  index: Pick<IndexStore, 'get'>,
  key: Buffer,
  schema: v.GenericSchema<unknown, T>,
): Promise<T | undefined> {
  const value = await index.get(key);
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), value && settingText(value));
  return parsed.success ? parsed.output : undefined;
}

/** Reads the marker of the last search for stranded records. */
export const lastSearch = (index: Pick<IndexStore, 'get'>): Promise<LastSearch | undefined> =>
  jsonSetting(index, lastSearchKey(), lastSearchSchema);

/**
 * The key of the marker that holds the results of a partition's passes over all blobs and stores, as JSON
 * (pool/jobs/last-passes.ts).
 */
export const lastPassesKey = (): Buffer => settingRowKey('.last-passes');

/**
 * The key of the marker that names the group of disks that `ostraka index place` has chosen for the voters, as JSON.
 */
export const indexGroupKey = (): Buffer => settingRowKey('.index-group');

/** The key of the marker that holds how long each disk has been out of use, as JSON (pool/members/outage-times.ts). */
export const outageTimesKey = (): Buffer => settingRowKey('.outage-times');

/** The key of the marker that holds the number of errors of each disk, as JSON (pool/members/disk-errors.ts). */
export const diskErrorsKey = (): Buffer => settingRowKey('.disk-errors');

/**
 * The key of the marker that holds the disks' device types for smartctl, as JSON
 * (admin/monitoring/events/smart-types.ts).
 */
export const smartTypesKey = (): Buffer => settingRowKey('.smart-types');

/** The key of the marker that holds the last day that the pool has believed, as JSON (clock-watch.ts). */
export const clockKey = (): Buffer => settingRowKey('.clock');

/** The key of a marker that exists once the index may have rows of an optional feature. */
export const featureKey = (feature: OptionalFeature): Buffer => settingRowKey(`.${feature}`);

/** Returns the optional features that an index uses. */
export async function readIndexFeatures(index: Pick<IndexStore, 'get'>): Promise<OptionalFeature[]> {
  const used: OptionalFeature[] = [];
  for (const feature of OPTIONAL_FEATURES) {
    if ((await index.get(featureKey(feature))) !== undefined) used.push(feature);
  }
  return used;
}

/** The key of the row that holds the tokens of the admin API. */
export const tokensKey = (): Buffer => settingRowKey('admin-tokens');

/** The key of the row that holds the name of the console's operator, and the hash of the password. */
export const operatorKey = (): Buffer => settingRowKey('console-operator');

/** The key of the row that holds the points that the operator has dismissed in `ostraka doctor`. */
export const dismissedKey = (): Buffer => settingRowKey('doctor-dismissed');

/**
 * The key of the row that lists the access keys that have been the root credentials of `ostraka server`. An older index
 * may still have them.
 */
export const rootKeysKey = (): Buffer => settingRowKey('server-root-keys');

/** The key of the row that holds, sealed, what `ostraka server` would otherwise keep only on its machine. */
export const serverSettingsKey = (): Buffer => settingRowKey('server-settings');

/**
 * The key of one of the rows that hold, sealed, the entries that the files of `ostraka apply` manage
 * (pool/managed-entries.ts).
 */
export const managedEntriesKey = (row: number): Buffer => settingRowKey(`.managed/${row}`);

/**
 * The key of the row that holds, sealed, digests of what `ostraka apply` and `server --config` of release 0.5 have
 * applied.
 */
export const appliedFactsKey = (): Buffer => settingRowKey('applied-facts');

/**
 * The prefix of the settings that define backups. Each backup has a row among the operator's settings, so a recovery of
 * the index keeps the present definitions.
 */
export const BACKUP_PREFIX = 'backup/';
export const backupKey = (name: string): Buffer => settingRowKey(BACKUP_PREFIX + name);
export const backupRange = (limit: number): IndexRange => startKey(TABLES.setting).restText(BACKUP_PREFIX).range(limit);

/** The key of the row that holds the snapshots that were sent last as streams. */
export const sentBasesKey = (): Buffer => settingRowKey('.sent-bases');

/** The key of the row that holds the fingerprints of the accounts that other pools have sent. */
export const importedAccountsKey = (): Buffer => settingRowKey('.imported-accounts');

/**
 * Holds the id of the key that seals new secrets. Its name has no dot, so that a restore keeps it together with the
 * backups' rows.
 */
export const secretKeyKey = (): Buffer => settingRowKey('secret-key');

/** The key of a marker that exists while the voters' files may still hold secrets that have been sealed since. */
export const plainRemnantsKey = (): Buffer => settingRowKey('.plain-remnants');

/** The key of a marker that exists while an export is being imported. A pool that has it is not served. */
export const restoringKey = (): Buffer => settingRowKey('.restoring');

/**
 * The key of the marker that holds an epoch after a recovery. Records of unknown blobs from earlier epochs are kept
 * until the operator discards them.
 */
export const keepUnknownKey = (): Buffer => settingRowKey('.keep-unknown');

/** The key of the marker that holds the epoch of the last recovery or import. */
export const restoredKey = (): Buffer => settingRowKey('.restored');

/** Returns that epoch, or 0 if the marker is absent or damaged. */
export async function restoredEpoch(index: Pick<IndexStore, 'get'>): Promise<number> {
  const value = await index.get(restoredKey());
  const text = value && settingText(value);
  return text !== undefined && /^\d{1,7}$/.test(text) ? Number(text) : 0;
}

/**
 * The key of the marker that holds the epoch of a recovery until all other partitions have stated what they borrow. No
 * older blob is freed meanwhile.
 */
export const unverifiedLoansKey = (): Buffer => settingRowKey('.unverified-loans');

/** Returns that epoch, or 0. A damaged marker protects all epochs. */
export async function unverifiedLoansEpoch(index: Pick<IndexStore, 'get'>): Promise<number> {
  const value = await index.get(unverifiedLoansKey());
  if (value === undefined) return 0;
  const text = settingText(value) ?? '';
  return /^\d+$/.test(text) ? Number(text) : Number.MAX_SAFE_INTEGER;
}

/**
 * The key of a marker that exists from a recovery until the operator has decided, and all lenders know what this
 * partition still borrows.
 */
export const unstatedLoansKey = (): Buffer => settingRowKey('.unstated-loans');

/** Whether the operator has yet to decide about a recovery. */
export async function isUndecided(index: Pick<IndexStore, 'get'>): Promise<boolean> {
  const value = await index.get(keepUnknownKey());
  return value !== undefined && settingText(value) !== '0';
}

/** Returns the key that records a disk as offline. Blobs stored since then may lack a shard because of it (I2). */
export const diskOutKey = (disk: DiskNumber): Buffer => startKey(TABLES.diskOut).number(disk).end();
export const diskOutRange = (limit: number): IndexRange => tableRange(TABLES.diskOut, limit);
export const parseDiskOutKey = (key: Uint8Array): DiskNumber => parseNumberKey(key);

/** Records that a disk is offline. */
export interface DiskOutRow {
  /** The epoch of the daemon that recorded the disk as offline. */
  readonly epoch: number;
  /** The time of the record, in seconds since 1970. */
  readonly seconds: number;
}

export function encodeDiskOut(row: DiskOutRow): Buffer {
  return writer.reset().u8(VERSION).varint(row.epoch).varint(row.seconds).copy();
}

/**
 * Decodes a `DiskOutRow`.
 * @throws DecodeError
 */
export function decodeDiskOut(value: Uint8Array): DiskOutRow {
  return decodeRow(value, 'offline disk', (reader) => ({ epoch: reader.varint(), seconds: reader.varint() }));
}
