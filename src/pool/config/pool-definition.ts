/**
 * Reads and writes pool definitions. NAME.json in the configuration directory lists the directories of a pool on this
 * machine, a copy of its settings, its last mount point, and how it serves S3. The directories only help to find the
 * disks: their superblocks decide which disks belong to the pool.
 */
import { link, lstat, readdir, rename, rm } from 'node:fs/promises';
import { basename, isAbsolute, join } from 'node:path';
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { autoClose } from '../../base/auto-close.js';
import { integer, uuid } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { POOL_DISKS_MAX } from '../../base/limits.js';
import { createTemporary, prepareFile } from '../../base/owned-files.js';
import { type Code, formatCode } from '../../base/values/code.js';
import { openNativeDirectory, type NativeDirectory, LOCK_FILE } from '../../data/disk/device/native-disk.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import { isValidStoreAddress } from '../../data/disk/s3/address.js';
import { clusterSettingsSchema } from './cluster-settings.js';
import { consoleSettingsSchema, type ConsoleSettings } from './console-settings.js';
import { ensureFolder, renameDurably, syncFolder, type Folders } from './folders.js';
import { readJsonFile } from './json-file.js';
import { partitionName } from './partition-name.js';
import { s3SettingsSchema, websiteSettingsSchema, type S3Settings, type WebsiteSettings } from './s3-settings.js';
import { serverSettingsSchema } from './server-settings.js';
import { settingsSchema } from './settings.js';
import { ignoreInCleanup, ignoreReportedElsewhere } from '../../base/expected-errors.js';

const path = v.pipe(v.string(), v.check(isAbsolute, 'not an absolute path'));

const isPlace = (text: string): boolean =>
  text.startsWith('s3:') ? isValidStoreAddress(text) : isAbsolute(text) || isStoreAddress(text);

const memberSchema = v.strictObject({
  number: integer(1, 65_535),
  id: uuid,
  role: v.picklist(['data', 'witness']),
  directory: v.pipe(v.string(), v.check(isPlace, 'neither an absolute path nor the address of a store')),
});

const definitionSchema = v.strictObject({
  version: v.literal(1),
  name: v.string(),
  poolId: uuid,
  /** The erasure code, for the status of a pool that is not mounted. */
  code: v.pipe(v.string(), v.regex(/^\d+\+\d+$/)),
  members: v.pipe(v.array(memberSchema), v.minLength(1), v.maxLength(POOL_DISKS_MAX)),
  settings: settingsSchema,
  /** What the disks held when `settings` was last brought up to date: see pool/pool-settings.ts. */
  synced: v.optional(v.strictObject({ revision: integer(0), settings: settingsSchema })),
  lastMountpoint: v.nullable(path),
  /** Present while S3 is enabled. */
  s3: v.optional(s3SettingsSchema),
  /** Present while websites are enabled. */
  website: v.optional(websiteSettingsSchema),
  /** Present while the console is enabled. */
  console: v.optional(consoleSettingsSchema),
  /** Present if `ostraka server` has created or imported the pool. */
  server: v.optional(serverSettingsSchema),
  /** Present if the pool is a partition of a cluster. */
  cluster: v.optional(clusterSettingsSchema),
  /** Present if the pool is encrypted. Commands use `keyFile` if they are given no other key. */
  encryption: v.optional(v.strictObject({ keyFile: v.optional(path) })),
});

export type PoolDefinition = v.InferOutput<typeof definitionSchema>;

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

export function isPoolName(text: string): boolean {
  return NAME.test(text);
}

/** @throws OperatingError EINVAL unless `name` is a valid pool name */
export function checkPoolName(name: string): void {
  if (!NAME.test(name)) {
    throw new OperatingError('EINVAL', `"${name}" is not a valid pool name`, {
      hint: 'Use 1 to 63 letters, digits, dots, dashes and underscores, beginning with a letter or digit.',
    });
  }
}

/** Returns the path of a pool's definition, whether or not it exists. */
export function definitionPath(folders: Folders, name: string): string {
  return join(folders.config, `${name}.json`);
}

/**
 * Reads the definition of a pool, or returns undefined if there is none.
 * @throws OperatingError EINVAL if the file is damaged
 */
export async function findDefinition(folders: Folders, name: string): Promise<PoolDefinition | undefined> {
  checkPoolName(name);
  const file = definitionPath(folders, name);
  const damaged = (reason: string): OperatingError =>
    new OperatingError('EINVAL', `this pool definition is damaged: ${reason}`, {
      path: file,
      hint: 'Correct the file. Or move it away, and import the pool again with "ostraka import --disk DIR…".',
    });
  let json: unknown;
  try {
    json = await readJsonFile(file);
  } catch (thrown) {
    const error = asOperatingError(thrown, { path: file });
    if (error.code === 'ENOENT') return undefined;
    throw error.code === 'EINVAL' ? damaged(error.message) : error;
  }
  const parsed = v.safeParse(definitionSchema, json);
  if (!parsed.success) throw damaged(describeIssue(parsed.issues[0]));
  if (parsed.output.name !== name) {
    throw new OperatingError('EINVAL', `this file defines a pool with another name, "${parsed.output.name}"`, {
      path: file,
      hint: 'Name the file after its pool.',
    });
  }
  return parsed.output;
}

function describeIssue(issue: v.BaseIssue<unknown>): string {
  const field = v.getDotPath(issue) ?? '';
  if (field === '') return 'it is not an object';
  if (issue.expected === 'never') return `there is no field "${field}"`;
  if (issue.input === undefined) return `the field "${field}" is missing`;
  return `"${field}" has a wrong value (${issue.message})`;
}

/**
 * Reads the definition of a pool that must exist.
 * @throws OperatingError ENOENT when this machine knows no such pool.
 */
export async function readDefinition(folders: Folders, name: string): Promise<PoolDefinition> {
  const found = await findDefinition(folders, name);
  if (found !== undefined) return found;
  throw new OperatingError('ENOENT', `no pool "${name}" is defined on this machine`, {
    path: definitionPath(folders, name),
    hint: '"ostraka list" shows the defined pools. "ostraka import --disk DIR…" adds an existing one.',
  });
}

/** Returns the error for a name that another pool has. */
export function nameTaken(name: string): OperatingError {
  return new OperatingError('EEXIST', `a pool named "${name}" already exists`, {
    hint: 'Choose another name. "ostraka list" shows the names in use.',
  });
}

/**
 * Creates or replaces a definition atomically. It takes no lock: `addDefinition` and `changeDefinition` guard against
 * other writers.
 */
export async function writeDefinition(
  folders: Folders,
  definition: PoolDefinition,
  put = renameDurably,
): Promise<void> {
  checkPoolName(definition.name);
  await ensureFolder(folders.config, false);
  const file = definitionPath(folders, definition.name);
  const temporary = `${file}.${process.pid}.new`;
  try {
    const handle = await createTemporary(temporary, 0o644);
    try {
      await handle.writeFile(JSON.stringify(v.parse(definitionSchema, definition), undefined, 2) + '\n');
      await handle.sync();
    } finally {
      await handle.close();
    }
    await put(temporary, file);
  } catch (thrown) {
    const error = asOperatingError(thrown, { path: file });
    throw error.code === 'EEXIST' ? nameTaken(definition.name) : error;
  } finally {
    await rm(temporary, { force: true });
  }
}

/** The lock that makes this process change one definition at a time. */
const changing = new Mutex();

/**
 * Writes the definition of a pool that is new on this machine. After a failure the file is removed again, if possible.
 * @throws OperatingError EEXIST if another pool has taken the name in the meantime
 */
export function addDefinition(folders: Folders, definition: PoolDefinition): Promise<void> {
  const put = async (temporary: string, file: string): Promise<void> => {
    await claim(folders, temporary, file);
    try {
      await syncFolder(folders.config);
    } catch (error) {
      await rm(file).catch(ignoreInCleanup);
      throw error;
    }
  };
  return changing.enqueue(() => writeDefinition(folders, definition, put));
}

/** Gives the temporary file its final name, or fails with EEXIST if that name exists. */
async function claim(folders: Folders, temporary: string, file: string): Promise<void> {
  try {
    await link(temporary, file);
  } catch (error) {
    if (asOperatingError(error).code === 'EEXIST') throw error;
    // FAT and some network file systems have no hard links, so the lock protects the name there. Any other error recurs
    // in the rename.
    await withConfigLock(folders, async () => {
      const there = await lstat(file).catch((missing: unknown) => {
        if (asOperatingError(missing).code !== 'ENOENT') throw missing;
      });
      if (there !== undefined) throw nameTaken(basename(file, '.json'));
      await rename(temporary, file);
    });
  }
}

/** Returns the names of all defined pools, sorted. */
export async function definedPools(folders: Folders): Promise<string[]> {
  let names: string[];
  try {
    names = await readdir(folders.config);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
    throw asOperatingError(error, { path: folders.config });
  }
  return names
    .filter((name) => name.endsWith('.json'))
    .map((name) => name.slice(0, -'.json'.length))
    .filter((name) => NAME.test(name))
    .sort();
}

/**
 * Returns the definition with its members updated to `membership`. Members that it already lists keep their
 * directories.
 */
export function following(definition: PoolDefinition, membership: Membership): PoolDefinition {
  const members = membership.members.map(({ number, id, role, directory }) => {
    const known = definition.members.find((member) => member.id === id);
    return { number, id, role, directory: known?.directory ?? directory };
  });
  return { ...definition, members };
}

/** Returns the definition with another directory for one member. */
export function withMemberDirectory(definition: PoolDefinition, id: string, directory: string): PoolDefinition {
  return {
    ...definition,
    members: definition.members.map((member) => (member.id === id ? { ...member, directory } : member)),
  };
}

/** Updates the members in a pool's definition file, and the code that the status of the closed pool shows. */
export async function followMembership(
  folders: Folders,
  name: string,
  membership: Membership,
  standard?: Code,
): Promise<void> {
  const code = standard && { code: formatCode(standard) };
  await changeDefinition(folders, name, (definition) => ({ ...following(definition, membership), ...code }));
}

/** Stores how the pool serves S3. Undefined disables it. */
export async function storeS3Settings(folders: Folders, name: string, s3: S3Settings | undefined): Promise<void> {
  await changeDefinition(folders, name, (definition) => ({ ...definition, s3 }));
}

/** Stores where the pool serves websites. Undefined disables them. */
export async function storeWebsiteSettings(
  folders: Folders,
  name: string,
  website: WebsiteSettings | undefined,
): Promise<void> {
  await changeDefinition(folders, name, (definition) => ({ ...definition, website }));
}

/** Stores how the pool serves its console. Undefined disables it. */
export async function storeConsoleSettings(
  folders: Folders,
  name: string,
  settings: ConsoleSettings | undefined,
): Promise<void> {
  await changeDefinition(folders, name, (definition) => ({ ...definition, console: settings }));
}

/** A change takes milliseconds. */
const DEFINITION_LOCK_MS = 10_000;
const LOCK_POLL_MS = 10;

/**
 * Replaces a definition with the result of `change`, and resolves with it. Changes are serialised across all processes,
 * so none is lost.
 * @throws whatever `change` throws, in which case the file is unchanged
 */
export function changeDefinition(
  folders: Folders,
  name: string,
  change: (definition: PoolDefinition) => PoolDefinition,
): Promise<PoolDefinition> {
  return changing.enqueue(() =>
    withConfigLock(folders, async () => {
      const definition = await readDefinition(folders, name);
      const next = change(definition);
      if (JSON.stringify(next) !== JSON.stringify(definition)) await writeDefinition(folders, next);
      return next;
    }),
  );
}

/**
 * Runs `action` with the configuration directory locked.
 * @throws OperatingError EBUSY if another process keeps the lock too long
 */
export async function withConfigLock<T>(folders: Folders, action: () => Promise<T>): Promise<T> {
  await using folder = autoClose(await openNativeDirectory(folders.config).catch(ignoreReportedElsewhere));
  // A missing or read-only directory needs no lock. The action reports the problem if it matters.
  if (folder !== undefined) await takeLock(folder);
  return await action();
}

async function takeLock(folder: NativeDirectory): Promise<void> {
  await prepareFile(join(folder.directory, LOCK_FILE));
  const endMs = systemClock.monotonicMs() + DEFINITION_LOCK_MS;
  for (;;) {
    try {
      await folder.lock();
      return;
    } catch (error) {
      const { code } = asOperatingError(error);
      // Some network file systems have no locks.
      if (code === 'EROFS' || code === 'EACCES' || code === 'ENOLCK' || code === 'ENOSYS') return;
      if (code !== 'EBUSY') throw error;
      if (systemClock.monotonicMs() > endMs) {
        throw new OperatingError('EBUSY', 'timed out waiting for another process that is changing a pool definition', {
          path: folder.directory,
          hint: 'Try again in a moment.',
        });
      }
    }
    await systemClock.sleep(LOCK_POLL_MS);
  }
}

/** Returns the directories or addresses of the members that hold data. */
export function dataPlaces(members: readonly { readonly role: string; readonly directory: string }[]): string[] {
  return members.flatMap(({ role, directory }) => (role === 'data' ? [directory] : []));
}

/** Returns the pools of a cluster's partitions that this machine knows, in their order. */
export async function definedPartitions(folders: Folders, cluster: string): Promise<string[]> {
  const defined = await definedPools(folders);
  const pools = [cluster];
  while (defined.includes(partitionName(cluster, pools.length))) pools.push(partitionName(cluster, pools.length));
  return pools;
}
