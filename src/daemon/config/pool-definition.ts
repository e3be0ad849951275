/**
 * Pool definitions: NAME.json in the configuration folder says which directories make up a pool on this machine. The disks' superblocks are
 * the authority on who belongs to it; a definition only says where to look, what is set, and where the pool was mounted last.
 */
import { link, lstat, open, readFile, readdir, rename, rm } from 'node:fs/promises';
import { basename, isAbsolute, join } from 'node:path';
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { asOperatingError, crashOnBug, ignoreFailure, OperatingError } from '../../base/errors.js';
import { POOL_DISKS_MAX } from '../../base/limits.js';
import { integer, uuid } from '../../base/data/schemas.js';
import type { Membership } from '../../disk/identity/membership.js';
import { openNativeDirectory, type NativeDirectory } from '../../disk/device/native-disk.js';
import { ensureFolder, renameDurably, syncFolder, type Folders } from './folders.js';
import { settingsSchema } from './settings.js';

const path = v.pipe(v.string(), v.check(isAbsolute, 'not an absolute path'));

const memberSchema = v.strictObject({
  number: integer(1, 65_535),
  id: uuid,
  role: v.picklist(['data', 'witness']),
  directory: path,
});

const definitionSchema = v.strictObject({
  version: v.literal(1),
  name: v.string(),
  poolId: uuid,
  /** The code of new blobs, for pools that are not mounted. */
  code: v.pipe(v.string(), v.regex(/^\d+\+\d+$/)),
  members: v.pipe(v.array(memberSchema), v.minLength(1), v.maxLength(POOL_DISKS_MAX)),
  settings: settingsSchema,
  /** What the disks held when `settings` was last brought up to date: see pool-settings.ts. */
  synced: v.optional(v.strictObject({ revision: integer(0), settings: settingsSchema })),
  lastMountpoint: v.nullable(path),
});

export type PoolDefinition = v.InferOutput<typeof definitionSchema>;

const NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

/** @throws OperatingError EINVAL unless `name` can be a pool's. */
export function checkPoolName(name: string): void {
  if (!NAME.test(name))
    throw new OperatingError('EINVAL', `"${name}" cannot be the name of a pool`, {
      hint: 'Use 1 to 63 letters, digits, dots, dashes and underscores, beginning with a letter or digit.',
    });
}

/** Where the definition of a pool is, or would be. */
export function definitionPath(folders: Folders, name: string): string {
  return join(folders.config, `${name}.json`);
}

/**
 * Reads the definition of a pool; undefined when this machine knows none of that name.
 * @throws OperatingError EINVAL when the file is damaged.
 */
export async function findDefinition(folders: Folders, name: string): Promise<PoolDefinition | undefined> {
  checkPoolName(name);
  const file = definitionPath(folders, name);
  let text: string;
  try {
    text = await readFile(file, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw asOperatingError(error, { path: file });
  }
  const hint = 'Remove it and take the pool over again with "ostraka import --disk DIR…".';
  let json: unknown;
  try {
    // Some editors put a byte order mark in front.
    json = JSON.parse(text.replace(/^\uFEFF/, ''));
  } catch (cause) {
    crashOnBug(cause);
    throw new OperatingError('EINVAL', 'this pool definition is not JSON', { path: file, hint, cause });
  }
  const parsed = v.safeParse(definitionSchema, json);
  if (!parsed.success)
    throw new OperatingError('EINVAL', `this pool definition is damaged: ${v.summarize(parsed.issues)}`, { path: file, hint });
  if (parsed.output.name !== name)
    throw new OperatingError('EINVAL', `this pool definition is of "${parsed.output.name}"`, {
      path: file,
      hint: 'Name the file after its pool.',
    });
  return parsed.output;
}

/** @throws OperatingError ENOENT when this machine knows no such pool. */
export async function readDefinition(folders: Folders, name: string): Promise<PoolDefinition> {
  const found = await findDefinition(folders, name);
  if (found !== undefined) return found;
  throw new OperatingError('ENOENT', `no pool "${name}" is known here`, {
    path: definitionPath(folders, name),
    hint: '"ostraka list" shows the pools known; "ostraka import --disk DIR…" takes one over from its disks.',
  });
}

export function nameTaken(name: string): OperatingError {
  return new OperatingError('EEXIST', `a pool "${name}" is known here already`, {
    hint: 'Choose another name; "ostraka list" shows those taken.',
  });
}

/** Replaces or makes a definition: the old one or the new one is there after a crash, whole. `addDefinition` and `changeDefinition` say when that is safe. */
export async function writeDefinition(folders: Folders, definition: PoolDefinition, put = renameDurably): Promise<void> {
  checkPoolName(definition.name);
  await ensureFolder(folders.config, false);
  const file = definitionPath(folders, definition.name);
  const temporary = `${file}.${process.pid}.new`;
  try {
    const handle = await open(temporary, 'w', 0o644);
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

/** This process changes one definition at a time. */
const changing = new Mutex();

/**
 * Writes the definition of a pool that is new here.
 * @throws OperatingError EEXIST another pool has got that name meanwhile. Whatever went wrong, nothing of it is left, unless that cannot be removed either
 */
export function addDefinition(folders: Folders, definition: PoolDefinition): Promise<void> {
  const put = async (temporary: string, file: string): Promise<void> => {
    await claim(folders, temporary, file);
    try {
      await syncFolder(folders.config);
    } catch (error) {
      await rm(file).catch(ignoreFailure);
      throw error;
    }
  };
  return changing.enqueue(() => writeDefinition(folders, definition, put));
}

/** Gives a file a name that nobody has, or fails with EEXIST. */
async function claim(folders: Folders, temporary: string, file: string): Promise<void> {
  try {
    await link(temporary, file);
  } catch (error) {
    if (asOperatingError(error).code === 'EEXIST') throw error;
    // Some file systems have no links (FAT, a few of the network): there the lock keeps others from the name. Whatever else is wrong the rename meets, too.
    await alone(folders, async () => {
      const there = await lstat(file).catch((missing: unknown) => {
        if (asOperatingError(missing).code !== 'ENOENT') throw missing;
      });
      if (there !== undefined) throw nameTaken(basename(file, '.json'));
      await rename(temporary, file);
    });
  }
}

/** Names of all pools known here, sorted. */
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

/** A definition that names the members of a pool as they are now; directories that it knows already stay. */
export function following(definition: PoolDefinition, membership: Membership): PoolDefinition {
  const members = membership.members.map(({ number, id, role, directory }) => {
    const known = definition.members.find((member) => member.id === id);
    return { number, id, role, directory: known?.directory ?? directory };
  });
  return { ...definition, members };
}

/** Makes the definition of a pool name its members as they are now. */
export async function followMembership(folders: Folders, name: string, membership: Membership): Promise<void> {
  await changeDefinition(folders, name, (definition) => following(definition, membership));
}

/** A change takes milliseconds. */
const DEFINITION_LOCK_MS = 10_000;
const LOCK_POLL_MS = 10;

/**
 * Puts what `change` makes of a definition in its place, and resolves with that. One change at a time, in this process and in all others: none undoes another.
 * @throws what `change` throws: nothing is changed then
 */
export function changeDefinition(
  folders: Folders,
  name: string,
  change: (definition: PoolDefinition) => PoolDefinition,
): Promise<PoolDefinition> {
  return changing.enqueue(() =>
    alone(folders, async () => {
      const definition = await readDefinition(folders, name);
      const next = change(definition);
      if (JSON.stringify(next) !== JSON.stringify(definition)) await writeDefinition(folders, next);
      return next;
    }),
  );
}

/** Holds the lock of the configuration folder meanwhile. @throws OperatingError EBUSY another process has it, and keeps it */
async function alone<T>(folders: Folders, action: () => Promise<T>): Promise<T> {
  const folder = await openNativeDirectory(folders.config).catch(ignoreFailure);
  try {
    // A folder that is not there, or cannot be written, needs none: the action says so if it matters.
    if (folder !== undefined) await takeLock(folder);
    return await action();
  } finally {
    await folder?.close();
  }
}

async function takeLock(folder: NativeDirectory): Promise<void> {
  for (const endMs = systemClock.monotonicMs() + DEFINITION_LOCK_MS; ; await systemClock.sleep(LOCK_POLL_MS))
    try {
      await folder.lock();
      return;
    } catch (error) {
      const { code } = asOperatingError(error);
      // Some network file systems have no locks.
      if (code === 'EROFS' || code === 'EACCES' || code === 'ENOLCK' || code === 'ENOSYS') return;
      if (code !== 'EBUSY') throw error;
      if (systemClock.monotonicMs() > endMs)
        throw new OperatingError('EBUSY', 'another process is changing the definition of a pool, and does not end', {
          path: folder.directory,
          hint: 'Try again in a moment.',
        });
    }
}
