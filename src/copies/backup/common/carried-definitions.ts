/**
 * What a point carries apart from its tree and the accounts, as JSON. A pool that receives it keeps it with the state,
 * for a restore.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { flag, type Infer, integer, text, texts } from '../../../base/data/schemas.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { BLOB_SHARDS_MAX, CHANGE_STEP_BYTES, MiB } from '../../../base/limits.js';
import { COMPRESSION_LEVEL_MAX } from '../../../base/values/compression.js';
import { decodeReceived, encodeReceived, receivedKey } from '../../../metadata/index/schema/mirror-rows.js';
import {
  privateAncestorsSchema,
  inodeIdentity,
  quotasSchema,
  treeSettingsSchema,
} from '../../../engine/namespace/api/restore-plan.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { ACCOUNT_LIMITS, CLASSES_MAX } from '../../../engine/namespace/limits.js';
import { TARGETS_MAX } from '../../../engine/objects/outbox/limits.js';
import { listPrivateAncestors, readSettings } from '../../../engine/history/mirrors/tree-settings.js';
import { findPathRow } from '../../../engine/history/mirrors/tree-states.js';
import { PRESENT, SavedState } from '../../../engine/history/snapshots/saved-state.js';
import { INCLUDED_PATHS_MAX, isIncluded } from '../../../engine/namespace/api/included-paths.js';
import { configurationSchema } from './carried-configuration.js';
import { type Backup, backupExclusions, carriesAccounts, isEncrypted } from './definitions.js';
import { type BackupContext, stored } from './backup-context.js';
import type { OwnedRanges } from './owned-ranges.js';
import { buildPartRecord, partRecordSchema, watchOwnership } from './part-record.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** With its escapes, this fits into one message of a session over ssh. */
const DEFINITIONS_BYTES_MAX = 3 * MiB;

const classSchema = v.object({
  name: v.pipe(text, v.regex(/^[A-Z][\w-]{0,31}$/)),
  k: integer(1, BLOB_SHARDS_MAX),
  m: integer(0, BLOB_SHARDS_MAX),
  compressionLevel: integer(0, COMPRESSION_LEVEL_MAX),
  group: text,
});
/** Only `access` is secret. */
const targetSchema = v.object({
  name: text,
  address: text,
  buckets: texts,
  backlogMax: integer(0),
  access: v.optional(text),
});

const carriedSchema = v.object({
  version: v.literal(1),
  /** The id of the pool in which the state arose, and the path of the tree there. */
  pool: text,
  path: texts,
  /** Most files had changed since this time, and the operator had not confirmed that. */
  unconfirmedSince: v.optional(v.number()),
  /** The tree has only these directories. */
  included: v.optional(v.pipe(v.array(texts), v.maxLength(INCLUDED_PATHS_MAX))),
  exclusionsId: v.optional(text),
  /** What the backup has excluded. Release 0.6.0 has stored only the id. */
  excluded: v.optional(v.object({ patterns: texts, caches: flag })),
  /** A configuration that a later release has written must not cost the rest. */
  configuration: v.fallback(v.optional(configurationSchema), undefined),
  /** The number of files that the guard has counted. A mirror does not know it otherwise. */
  files: v.optional(integer(0)),
  /** The identity of the tree's directory, which a full restore keeps. */
  identity: text,
  /** The private directories above the tree. */
  barriers: privateAncestorsSchema,
  /**
   * Whether the server blocks public access. This field and the next keep the grants of restored buckets from reaching
   * new users.
   */
  blocksPublicAccess: flag,
  deletedUsers: v.pipe(texts, v.maxLength(ACCOUNT_LIMITS.userNames)),
  settings: treeSettingsSchema,
  ownerQuotas: quotasSchema,
  classes: v.pipe(v.array(classSchema), v.maxLength(CLASSES_MAX)),
  targets: v.pipe(v.array(targetSchema), v.maxLength(TARGETS_MAX)),
  cluster: v.optional(partRecordSchema),
});
/** The definitions that travel with a restore point, such as storage classes, quotas and targets. */
export type Carried = Infer<typeof carriedSchema>;

/** Parses the JSON of the definitions that a point carries. Returns undefined if it is absent or invalid. */
export function parseDefinitions(json: string | undefined): Carried | undefined {
  const parsed = v.safeParse(v.pipe(text, v.parseJson(), carriedSchema), json);
  return parsed.success ? parsed.output : undefined;
}

/** Names the files that the backup has left out of a point, if any. */
export function excludedFilesText({ exclusionsId, excluded }: Carried): string | undefined {
  if (exclusionsId === undefined) return undefined;
  const patterns = excluded?.patterns.map((pattern) => `"${pattern}"`) ?? [];
  if (excluded?.caches === true) patterns.push('tagged caches');
  return `the files that the backup has excluded${patterns.length > 0 ? `: ${patterns.join(', ')}` : ''}`;
}

/** Returns a view of the index as a snapshot shows it or, without a snapshot, of the live rows. */
export function openSavedState({ pool, clock }: BackupContext, snapshot?: Snapshot): SavedState {
  return new SavedState(pool.index, snapshot ?? PRESENT, clock, snapshot?.full);
}

/** Returns the JSON. It lacks the secrets unless they are wanted and can be sealed or opened. */
async function encode(
  { pool }: BackupContext,
  carried: Carried,
  convert: 'seal' | 'open',
  withSecrets: boolean,
): Promise<string> {
  const converted = async (access?: string): Promise<string | undefined> =>
    withSecrets && access !== undefined ? pool.secrets[convert](access) : undefined;
  const targets = [];
  for (const target of carried.targets) {
    targets.push({ ...target, access: await converted(target.access).catch(ignoreAsUnknown) });
  }
  return JSON.stringify({ ...carried, targets });
}

function bounded(json: string, bytesMax: number): string {
  return Buffer.byteLength(json) <= bytesMax ? json : refuse('E2BIG', `they take more than ${bytesMax} bytes`);
}

/**
 * Returns, as JSON, what a point carries apart from its tree and the accounts. It only reads.
 * @param owned what a partition owned when it took the snapshot; the default is what it owns now
 */
export async function exportDefinitions(
  backupContext: BackupContext,
  snapshot: Snapshot,
  path: readonly string[],
  withSecrets: boolean,
  owned?: OwnedRanges,
  {
    included,
    massChange,
    guard,
    ...given
  }: Pick<Backup, 'included' | 'massChange' | 'guard'> &
    Pick<Carried, 'exclusionsId' | 'excluded' | 'configuration'> = {},
): Promise<string> {
  const { metadataStore, objects, outbox } = backupContext.pool.namespace;
  const state = openSavedState(backupContext, snapshot);
  const all = await readSettings(state, stored(path), metadataStore.classes, backupContext.clock);
  const names = included?.map(stored);
  const isCopied = (text: string): boolean => isIncluded(names, text.split('/').slice(1));
  const settings = {
    ...all,
    quotas: all.quotas.filter(([directory]) => isCopied(directory)),
    rules: all.rules.filter((rule) => isCopied(rule.path)),
  };
  const isWholePool = path.length === 0 && included === undefined;
  const named = new Set(settings.rules.flatMap(({ notification }) => notification.map(({ target }) => target)));
  const carried: Carried = {
    version: 1,
    pool: backupContext.id,
    path: [...path],
    included,
    ...given,
    files: guard?.last.files,
    unconfirmedSince: massChange?.report.since,
    identity: inodeIdentity((await findPathRow(state, stored(path))) ?? { btime: undefined }),
    blocksPublicAccess: backupContext.blocksPublicAccess?.() === true,
    deletedUsers: objects.accounts.deletedUsers().map(({ name }) => name),
    barriers: await listPrivateAncestors(state, stored(path)),
    settings,
    ownerQuotas: [...metadataStore.ownerQuotas.rows].map(([owner, { bytesMax = null, inodesMax = null }]) => [
      owner,
      bytesMax,
      inodesMax,
    ]),
    classes: metadataStore.classes
      .all()
      .filter(({ number }) => number !== 0)
      .map(({ name, k, m, compressionLevel, group }) => ({ name, k, m, compressionLevel, group })),
    targets: outbox
      .targets()
      .filter(({ name, kind }) => kind !== 's3' && (isWholePool || named.has(name)))
      .map(({ name, address, buckets, backlogMax, access }) => ({ name, address, buckets, backlogMax, access })),
    cluster:
      backupContext.cluster &&
      (await buildPartRecord(backupContext, backupContext.cluster, state, owned ?? watchOwnership(backupContext)())),
  };
  return bounded(await encode(backupContext, carried, 'open', withSecrets), DEFINITIONS_BYTES_MAX);
}

/**
 * Returns the definitions that a backup sends with a snapshot, as JSON. The secrets of targets go only to an encrypted
 * repository, or together with those of the accounts. A failure becomes a note.
 */
export async function collectDefinitions(
  backupContext: BackupContext,
  backup: Backup & Pick<Carried, 'exclusionsId'>,
  snapshot: Snapshot,
  notes: Set<string>,
): Promise<Buffer | undefined> {
  const { path, included, massChange, guard, exclusionsId, snapshots } = backup;
  const { owned, exclusions = backupExclusions(backup) } = snapshots.find(({ id }) => id === snapshot.id) ?? {};
  const excluded =
    exclusionsId === undefined
      ? undefined
      : exclusions && { patterns: [...exclusions.patterns], caches: exclusions.caches };
  const withSecrets = carriesAccounts(backup);
  const isOfServer = withSecrets || (path.length === 0 && included === undefined);
  const configuration = await (isOfServer ? backupContext.configuration?.(isEncrypted(backup)) : undefined)?.catch(
    (thrown: unknown) =>
      void notes.add(`The settings, schedules and alerts were left out, because ${asOperatingError(thrown).message}.`),
  );
  try {
    const details = { included, massChange, guard, exclusionsId, excluded, configuration };
    const json = await exportDefinitions(backupContext, snapshot, path, withSecrets, owned, details);
    return Buffer.from(json);
  } catch (thrown) {
    notes.add(leftOut(thrown));
    return undefined;
  }
}

const leftOut = (thrown: unknown): string =>
  `The quotas, storage classes and notification rules were left out, because ${asOperatingError(thrown).message}.`;

async function keyOfState(backupContext: BackupContext, snapshot: Snapshot, path: readonly string[]): Promise<Buffer> {
  const directory = await findPathRow(openSavedState(backupContext, snapshot), stored(path));
  return receivedKey(directory?.ino ?? 0, snapshot.id);
}

/** Adds a sender's definitions to the row of a received state, which ends with its snapshot. Returns notes. */
export async function keepDefinitions(
  backupContext: BackupContext,
  snapshot: Snapshot,
  path: readonly string[],
  json: string,
  withSecrets: boolean,
): Promise<string[]> {
  try {
    const carried = parseDefinitions(json) ?? refuse('EBADMSG', 'the receiver cannot read them');
    const definitions = bounded(await encode(backupContext, carried, 'seal', withSecrets), CHANGE_STEP_BYTES);
    const key = await keyOfState(backupContext, snapshot, path);
    await backupContext.pool.namespace.metadataStore.change(async (change) => {
      const value = await change.get(key);
      if (value !== undefined) change.put(key, encodeReceived({ ...decodeReceived({ key, value }), definitions }));
    });
    await backupContext.pool.index.durable();
    return [];
  } catch (thrown) {
    return [leftOut(thrown)];
  }
}

/** Returns the JSON of the definitions that `keepDefinitions` has stored for a received state, if any. */
export async function keptDefinitions(
  backupContext: BackupContext,
  snapshot: Snapshot,
  path: readonly string[],
  withSecrets: boolean,
): Promise<string | undefined> {
  const key = await keyOfState(backupContext, snapshot, path);
  const value = await backupContext.pool.index.get(key);
  if (value === undefined) return undefined;
  const carried = parseDefinitions(decodeReceived({ key, value }).definitions);
  return carried === undefined ? undefined : encode(backupContext, carried, 'open', withSecrets);
}
