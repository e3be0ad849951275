/**
 * Finds the pool that the directories of `ostraka server` hold, or creates it. One superblock among them, even a
 * damaged one, rules a new pool out. So does any sign that an empty directory stands where a volume belongs.
 */
import { mkdir, readdir, rmdir } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { isContainer, refuseBareDirectories } from '../../../admin/disks/bare-directories.js';
import { importPool } from '../../../admin/offline/import-pool.js';
import { asOperatingError, isErrno, OperatingError, orElse, refuse } from '../../../base/errors.js';
import { POOL_DISKS_MAX } from '../../../base/limits.js';
import { exists } from '../../../base/owned-files.js';
import { plural } from '../../../base/plural.js';
import { formatCode, type Code } from '../../../base/values/code.js';
import {
  changeDefinition,
  dataPlaces,
  definedPools,
  findDefinition,
  readDefinition,
  type PoolDefinition,
} from '../../../pool/config/pool-definition.js';
import { newestState } from '../../../pool/config/state-on-disks.js';
import { findPools, type FoundPool } from '../../../data/disk/identity/find-pools.js';
import { STATE_DIRECTORY } from '../../../data/disk/identity/superblock-file.js';
import { SUPERBLOCK_FILE } from '../../../data/disk/identity/superblock.js';
import { areAllMarked } from '../../../data/disk/identity/unfinished.js';
import { placeOpener } from '../../../data/disk/places.js';
import { pathResolver } from '../../../frontend/fuse/physical-path.js';
import type { NewEncryption } from '../../../pool/offline/create-pool.js';
import { findForeignDisks } from '../../../pool/pool-disks.js';
import { readNewSecret } from '../../keys/read-secret.js';
import { credentialFile } from '../../keys/unlock-pool.js';
import type { CommandContext } from '../../shared/context.js';
import { ignoreAsUnknown, ignoreInCleanup } from '../../../base/expected-errors.js';

const DEFAULT_NAME = 'main';

/** The pool that the arguments of `ostraka server` describe. */
export interface WantedPool {
  /** Throws to prevent a new pool. */
  readonly beforeCreating: () => Promise<void>;
  readonly directories: readonly string[];
  readonly name?: string | undefined;
  readonly code?: Code | undefined;
  readonly witness?: readonly string[] | undefined;
}

/** Expands MinIO's {1...4}, and the shell's {1..4} and {a,b} where no shell has. @throws OperatingError EINVAL */
export function expandDirectories(words: readonly string[]): string[] {
  const left = [...words];
  const found: string[] = [];
  for (let word = left.shift(); word !== undefined; word = left.shift()) {
    if (/^\w+:\/\//.test(word)) {
      refuse(
        'EINVAL',
        'this command takes only local directories',
        'See "ostraka init" for stores, and "ostraka cluster" for several machines.',
      );
    }
    if (word === '') refuse('EINVAL', 'the name of a directory is empty');
    const [braces, from, to, list] = /\{(?:(\d+)\.{2,3}(\d+)|([^{}]*,[^{}]*))\}/.exec(word) ?? [];
    const count = from === undefined ? (list?.split(',').length ?? 1) : Number(to) - Number(from) + 1;
    if (count < 1 || found.length + left.length + count > POOL_DISKS_MAX) {
      refuse('EINVAL', `give 1 to ${POOL_DISKS_MAX} directories`);
    }
    if (braces === undefined) {
      found.push(resolve(word));
      continue;
    }
    // {01...10} keeps the width of its first number.
    const numberAt = (at: number): string => String(Number(from) + at).padStart(from?.length ?? 0, '0');
    const items = list?.split(',') ?? Array.from({ length: count }, (_, at) => numberAt(at));
    left.unshift(...items.map((item) => word.replace(braces, () => item)));
  }
  return found;
}

async function refuseMinio(directories: readonly string[]): Promise<void> {
  for (const disk of directories) {
    const names = await readdir(disk).catch(orElse<string[]>([]));
    if (names.includes('.minio.sys')) {
      throw new OperatingError(
        'ENOTEMPTY',
        'this directory holds the data of a MinIO server, which only MinIO can read',
        {
          disk,
          hint:
            'Nothing was changed. Start this server on empty directories, ' +
            'keep MinIO running, and copy its buckets with "ostraka migrate".',
        },
      );
    }
  }
}

const ownState = (): string | undefined =>
  process.env.OSTRAKA_STATE_DIR ? resolve(process.env.OSTRAKA_STATE_DIR) : undefined;

/** A damaged definition must not keep another pool from being served, so it counts as undefined. */
async function knownDefinitions(folders: CommandContext['folders']): Promise<(PoolDefinition | undefined)[]> {
  const names = await definedPools(folders);
  return Promise.all(names.map((name) => findDefinition(folders, name).catch(ignoreAsUnknown)));
}

/** Returns the disk or witness of a pool that contains the directory, which need not exist. */
async function diskAround(directory: string): Promise<string | undefined> {
  const physical = await pathResolver();
  let { path } = await physical(directory);
  while (path !== dirname(path)) {
    path = dirname(path);
    if (await exists(join(path, SUPERBLOCK_FILE))) return path;
  }
  return undefined;
}

/** A second pool there would serve empty buckets under the names and keys of the first. */
async function refuseInsideDisk(directories: readonly string[]): Promise<void> {
  for (const directory of directories) {
    const disk = await diskAround(directory);
    if (disk === undefined) continue;
    refuse(
      'EEXIST',
      `${directory} lies inside ${disk}, which is a disk of a pool`,
      'No pool was created. Give that disk itself. To let its pool grow, run "ostraka disk add" with a directory outside it.',
    );
  }
}

/** A server's output is a log that others read and keep, so the pool gets no recovery key yet. */
async function encryptionOf(context: CommandContext, name: string): Promise<NewEncryption | undefined> {
  const file = context.keyFile ?? (await credentialFile(name));
  if (file === undefined) return undefined;
  return { secrets: async (directories) => [await readNewSecret(context, file, '--key-file', { directories })] };
}

async function create(
  context: CommandContext,
  { directories, name = DEFAULT_NAME, code, witness = [], beforeCreating }: WantedPool,
): Promise<PoolDefinition> {
  const { folders, output } = context;
  const all = [...directories, ...witness];
  await refuseInsideDisk(all);
  const known = await knownDefinitions(folders);
  const earlier = known.find(
    (each) => each?.name === name || each?.members.some(({ directory }) => all.includes(directory)),
  );
  if (earlier !== undefined) {
    const isHere = earlier.members.some(({ directory }) => all.includes(directory));
    const places = dataPlaces(earlier.members).join(', ');
    const message = `pool "${earlier.name}" was in ${places}, and none of its disks is given`;
    const hint = `No pool was created. Mount its disks, or remove it with "ostraka destroy ${earlier.name}".`;
    if (isHere) refuse('ENXIO', message, hint);
    refuse('EEXIST', message, `${hint} A second pool needs --name.`);
  }
  await refuseBareDirectories(all);
  await beforeCreating();
  // Only the first start needs this, which is a fifth of the command's code.
  const { createPool } = await import('../../../pool/offline/create-pool.js');
  const made: string[] = [];
  try {
    for (const directory of all) {
      if (!(await exists(directory)) && (await exists(dirname(directory)))) {
        await mkdir(directory);
        made.push(directory);
      }
    }
    const server = { stateFolder: ownState() ?? join(directories[0] ?? '', STATE_DIRECTORY) };
    const { definition, keys, warnings, notes } = await createPool({
      folders,
      name,
      disks: directories,
      code,
      witnesses: witness,
      zones: [],
      server,
      encryption: await encryptionOf(context, name),
    });
    output.warnings(warnings);
    output.lines([
      ...notes,
      `Created pool "${name}" on ${plural(directories.length, 'directory', 'directories')}, ` +
        `with code ${definition.code}.`,
    ]);
    if (keys !== undefined) {
      context.unlocked = { poolId: definition.poolId, keys };
      output.warning(
        'the pool is encrypted, and its data is lost if this key is. ' +
          `Make a second key with "ostraka encryption replace-recovery-key ${name} --key-file FILE".`,
      );
    }
    return definition;
  } catch (thrown) {
    for (const directory of made) await rmdir(directory).catch(ignoreInCleanup);
    throw asOperatingError(thrown);
  }
}

async function adopt(
  { folders, output }: CommandContext,
  wanted: WantedPool,
  { membership, found }: FoundPool,
): Promise<PoolDefinition> {
  // A copy of a disk from another time must not keep the others from being served.
  const foreign = await findForeignDisks(placeOpener(), membership.poolId, [...found.values()]);
  for (const [disk, { message }] of foreign) output.warning(`${disk} is not used: ${message}`);
  const directories = [...found.values()].filter((directory) => !foreign.has(directory));
  const known = await knownDefinitions(folders);
  const same = known.find(
    (each) =>
      each?.poolId === membership.poolId && each.members.some(({ directory }) => directories.includes(directory)),
  );
  const disks = dataPlaces(membership.members).filter((directory) => directories.includes(directory));
  const stateFolder = ownState() ?? (await newestState(disks)) ?? join(disks[0] ?? '', STATE_DIRECTORY);
  const name = wanted.name ?? same?.name;
  const { definition } = await importPool({ folders, directories, name, stateFolder, staysOpen: true });
  if (wanted.code !== undefined && formatCode(wanted.code) !== definition.code) {
    output.warning(`the pool keeps its code ${definition.code}. "ostraka class" changes it.`);
  }
  if (definition.server !== undefined || definition.s3 !== undefined || definition.lastMountpoint !== null) {
    return definition;
  }
  // `init` or `import` has only just defined the pool. Its state directory stays, because it may hold a witness.
  await changeDefinition(folders, definition.name, (now) => ({ ...now, server: { stateFolder: folders.state } }));
  return readDefinition(folders, definition.name);
}

/** Whether the creation of the pool was interrupted. */
function isUnfinished({ found }: FoundPool): Promise<boolean> {
  return areAllMarked(placeOpener(), [...found.values()]);
}

/**
 * Returns the definition of the pool in the directories. It creates the pool if they hold none.
 * @throws OperatingError
 */
export async function serverPool(context: CommandContext, wanted: WantedPool): Promise<PoolDefinition> {
  const all = [...wanted.directories, ...(wanted.witness ?? [])];
  // The daemon has another pid than this process, so it learns of the container from the environment.
  if (isContainer()) process.env.container ||= 'oci';
  await refuseMinio(all);
  const { pools, failures } = await findPools(placeOpener(), all);
  const [pool, other] = pools;
  if (other !== undefined) {
    const places = pools.map(
      ({ membership, found }) => `"${membership.poolName}" in ${[...found.values()].join(', ')}`,
    );
    refuse(
      'EINVAL',
      `the directories belong to ${pools.length} pools: ${places.join('; ')}`,
      'Give those of one pool.',
    );
  }
  if (pool === undefined || (await isUnfinished(pool))) {
    // `create` has a better message for a directory that is missing or cannot be entered.
    for (const { error } of failures) {
      if (!['ENOENT', 'EACCES'].includes(error.code)) throw error;
    }
    return create(context, wanted);
  }

  const definition = await adopt(context, wanted, pool);
  // A pool that is there already holds data of its own, so it is served.
  for (const directory of pool.found.values()) {
    const disk = await diskAround(directory);
    if (disk !== undefined) context.output.warning(`${directory} lies inside ${disk}, which is a disk of a pool too.`);
  }
  for (const { directory, error } of failures) {
    const isExtra = isErrno(error, 'ENOENT') && !definition.members.some((member) => member.directory === directory);
    const isWitness =
      wanted.witness?.includes(directory) === true ||
      definition.members.some((each) => each.directory === directory && each.role === 'witness');
    const diskVerb = pool.missing.length > 0 ? 'replace' : 'add';
    const remedy = isWitness
      ? 'To use it, run "ostraka disk add --witness".'
      : `To use it, run "ostraka disk ${diskVerb}", or use the console.`;
    if (isExtra) context.output.warning(`${directory} is not a disk of the pool. ${remedy}`);
    else if (!isErrno(error, 'ENOENT')) context.output.warning(`${directory} is not used: ${error.message}`);
  }
  return definition;
}
