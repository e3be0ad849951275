/**
 * Creates a pool, for `ostraka init`. All directories are checked before any is initialised. After a failure, it
 * removes what it had created and nothing else.
 */
import { lstat, mkdir, rm, rmdir, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { must } from '../../base/assert.js';
import { systemRandom } from '../../base/async/clock.js';
import { autoClose } from '../../base/auto-close.js';
import type { KeySlot } from '../../base/crypto/key-slot-format.js';
import { createSlot, type NewSlot } from '../../base/crypto/key-slots.js';
import { KEY_BYTES, PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, OperatingError, orElse } from '../../base/errors.js';
import { newUuid } from '../../base/data/ids.js';
import { POOL_DISKS_MAX } from '../../base/limits.js';
import { plural } from '../../base/plural.js';
import { formatCode, type Code } from '../../base/values/code.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import { LOCK_FILE } from '../../data/disk/device/native-disk.js';
import { isStoreAddress, withDirectory } from '../../data/disk/identity/disk-opener.js';
import { UNFINISHED_MARK, checkUnused } from '../../data/disk/identity/superblock-file.js';
import { RESERVE_FILE } from '../../data/disk/device/reserve-file.js';
import { TRIAL_FILE } from '../../data/disk/device/trial.js';
import { withUnfinished, isMarked } from '../../data/disk/identity/unfinished.js';
import { SUPERBLOCK_FILE } from '../../data/disk/identity/superblock.js';
import { QUORUM_DIRECTORY } from '../../metadata/quorum/format/voter-format.js';
import { Forecast, type ForecastDisk } from '../../data/storage/disks/forecast.js';
import {
  checkCandidate,
  fileSystemWarnings,
  refuseNested,
  refuseTwice,
  type CandidateDirectory,
} from '../members/candidates.js';
import {
  checkCodeFitsDisks,
  checkIndexCopies,
  countVoters,
  defaultCode,
  planVoters,
  type VoterPlan,
} from '../config/code.js';
import { creationEnvironment, type CreationEnvironment } from '../creation-environment.js';
import { ensureFolder, poolPaths, type Folders } from '../config/folders.js';
import { sharedDeviceWarnings } from '../members/devices.js';
import { initialisePool } from './initialise-pool.js';
import {
  addDefinition,
  checkPoolName,
  findDefinition,
  nameTaken,
  type PoolDefinition,
} from '../config/pool-definition.js';
import { openPlace, placeOpener, readCapacity } from '../../data/disk/places.js';
import { indexRisks } from '../members/index-risks.js';
import { isSameDiskPlace, splitZones, tryStores } from '../members/store-disks.js';
import { describeZoneLoss } from '../members/zone-loss.js';
import { previewCodes, sizeWarnings, type SpacePreview } from './space-preview.js';
import { ignoreAsUnknown, ignoreInCleanup } from '../../base/expected-errors.js';

export interface CreateOptions {
  readonly folders: Folders;
  readonly name: string;
  readonly disks: readonly string[];
  /** If undefined, the code is chosen by the number of disks. */
  readonly code: Code | undefined;
  readonly witnesses: readonly string[];
  /** As `splitZones` takes them. */
  readonly zones: readonly string[];
  /** Accepts an index that survives fewer losses than the code does. */
  readonly fewerIndexCopies?: boolean | undefined;
  /** Makes the pool encrypted. */
  readonly encryption?: NewEncryption | undefined;
  /** Makes it the pool of `ostraka server`. Its state directory may fail with a disk, so it gets no witness there. */
  readonly server?: PoolDefinition['server'];
}

/** How a new pool is to be encrypted. */
export interface NewEncryption {
  /**
   * Returns the keys that are to unlock the pool. It is called once the directories have been checked, with all of
   * them.
   */
  readonly secrets: (directories: readonly string[]) => Promise<readonly Omit<NewSlot, 'number'>[]>;
  /** The key file that the definition is to name. */
  readonly keyFile?: string | undefined;
}

export interface CreatedPool {
  readonly definition: PoolDefinition;
  readonly membership: Membership;
  /** The keys of an encrypted pool. */
  readonly keys: PoolKeys | undefined;
  /** Risks in the pool's layout. */
  readonly warnings: readonly string[];
  /** What was done automatically, such as creating a witness. */
  readonly notes: readonly string[];
}

interface Examined {
  readonly candidates: readonly CandidateDirectory[];
  readonly disks: readonly CandidateDirectory[];
  readonly zones: ReadonlyMap<string, string>;
  readonly zoneOf: readonly (string | undefined)[];
  readonly code: Code;
  /** The indexes of the disks that are stores. */
  readonly stores: readonly number[];
}

async function examine(options: CreateOptions, dryRun: boolean): Promise<Examined> {
  const { folders, name } = options;
  checkPoolName(name);
  if ((await findDefinition(folders, name)) !== undefined) throw nameTaken(name);
  if (options.disks.length + options.witnesses.length > POOL_DISKS_MAX) {
    throw new OperatingError('EINVAL', `a pool has at most ${POOL_DISKS_MAX} disks`, { hint: 'Create two pools.' });
  }
  const candidates: CandidateDirectory[] = [];
  for (const path of options.disks) candidates.push(await checkCandidate(path, 'data', dryRun));
  for (const path of options.witnesses) candidates.push(await checkCandidate(path, 'witness'));
  refuseTwice(candidates);
  const directories = candidates.map(({ directory }) => directory);
  for (const directory of directories) await refuseNested(directory, directories);
  const disks = candidates.filter(({ role }) => role === 'data');
  const zones = await parseZones(options.zones, disks);
  const zoneOf = disks.map(({ directory }) => zones.get(directory));
  const code = options.code ?? defaultCode(disks.length);
  const stores = disks.flatMap(({ directory }, index) => (isStoreAddress(directory) ? [index] : []));
  return { candidates, disks, zones, zoneOf, code, stores };
}

async function measure(
  { disks, zoneOf }: Pick<Examined, 'disks' | 'zoneOf'>,
  groups: readonly string[] = [],
): Promise<ForecastDisk[]> {
  const measured: ForecastDisk[] = [];
  for (const [index, { directory }] of disks.entries()) {
    measured.push({
      ...(await readCapacity(directory)),
      directory,
      zone: zoneOf[index],
      group: groups[index] ?? '',
      active: true,
    });
  }
  return measured;
}

/**
 * Makes the checks of `createPool` that need no write, and compares codes.
 * @param groups the group of each disk
 */
export async function previewPool(options: CreateOptions, groups: readonly string[]): Promise<SpacePreview> {
  const { candidates, disks, zoneOf, code, stores } = await examine(options, true);
  for (const { directory } of candidates) {
    await withDirectory(placeOpener(), directory, async (opened) =>
      (await isMarked(opened)) ? undefined : checkUnused(opened),
    );
  }
  const measured = await measure({ disks, zoneOf }, groups);
  const warnings = [
    ...sizeWarnings(measured),
    ...fileSystemWarnings(disks),
    ...(await sharedDeviceWarnings(disks.map((disk, index) => ({ ...disk, zone: zoneOf[index] })))),
  ];
  const forecast = new Forecast(measured);
  const chosen = [{ ...code, group: '' }];
  let plan: VoterPlan;
  try {
    checkCodeFitsDisks(code, zoneOf);
    plan = planVoters(code, zoneOf, options.witnesses.length, stores);
  } catch (thrown) {
    // If the default does not fit, the list shows what does.
    if (options.code !== undefined) throw thrown;
    return {
      codes: previewCodes(forecast, [], groups),
      warnings: [...warnings, `${asOperatingError(thrown).message}. Give --code.`],
    };
  }
  if (!options.fewerIndexCopies) checkIndexCopies(code, countVoters(plan, options.witnesses.length));
  return { codes: previewCodes(forecast, chosen, groups), warnings: [...warnings, ...forecast.warnings(chosen)] };
}

/**
 * Checks and initialises the directories, and defines the pool on this machine.
 * @throws OperatingError with the directory at fault; no pool was created then
 */
export async function createPool(options: CreateOptions): Promise<CreatedPool> {
  const { folders, name, encryption } = options;
  const { candidates, disks, zones, zoneOf, code, stores } = await examine(options, false);
  checkCodeFitsDisks(code, zoneOf);
  const plan = planVoters(code, zoneOf, options.witnesses.length, stores, options.server === undefined);
  const voters = countVoters(plan, options.witnesses.length);
  if (!options.fewerIndexCopies) checkIndexCopies(code, voters);
  const keys = encryption && new PoolKeys(systemRandom.bytes(KEY_BYTES));
  const environment = creationEnvironment(() => undefined, keys);
  const removed = await removeUnfinished(environment, candidates);
  for (const { directory } of candidates) await withDirectory(environment.opener, directory, checkUnused);
  const storeWarnings = await tryStores(disks.map(({ directory }) => directory));
  const unusable = new Forecast(await measure({ disks, zoneOf })).warnings([{ ...code, group: '' }]);
  const own = poolPaths(folders, name).witness;
  if (plan.ownWitness) await checkOwnWitness(own);
  const membership = formMembership(
    environment,
    name,
    code,
    plan,
    candidates,
    zones,
    plan.ownWitness ? own : undefined,
  );
  const definition: PoolDefinition = {
    version: 1,
    name,
    poolId: membership.poolId,
    code: formatCode(code),
    members: membership.members.map(({ number, id, role, directory }) => ({ number, id, role, directory })),
    settings: {},
    lastMountpoint: null,
    ...(options.server && { server: options.server }),
    ...(encryption !== undefined && { encryption: { keyFile: encryption.keyFile } }),
  };
  const secrets = (await encryption?.secrets(membership.members.map(({ directory }) => directory))) ?? [];
  const slots: KeySlot[] = [];
  for (const secret of secrets) {
    slots.push(
      await createSlot(environment, must(keys, 'it is encrypted'), membership.poolId, {
        ...secret,
        number: slots.length + 1,
      }),
    );
  }
  await write(environment, membership, slots, definition, folders, plan.ownWitness ? own : undefined);
  const { warnings, notes } = remarks(code, plan, disks, voters, own);
  const placed = disks.map((disk) => ({ ...disk, zone: zones.get(disk.directory) }));
  warnings.push(...(await sharedDeviceWarnings(placed)));
  warnings.push(...indexRisks(membership), ...storeWarnings, ...unusable);
  if (stores.length > 0 || zones.size > 0) notes.push(await describeZoneLoss(code, placed));
  if (removed.length > 0) {
    notes.unshift(`Removed the remains of an interrupted "ostraka init" from ${removed.join(', ')}.`);
  }
  return { definition, membership, keys, warnings, notes };
}

/** The files that creating a pool puts on a disk, in a safe order for removal. */
const MADE_FILES = [QUORUM_DIRECTORY, RESERVE_FILE, TRIAL_FILE, SUPERBLOCK_FILE, LOCK_FILE, UNFINISHED_MARK];

/** Removes what creating a pool has put on a disk. */
async function removeMade(directory: string): Promise<void> {
  if (!isStoreAddress(directory)) {
    for (const name of MADE_FILES) await rm(join(directory, name), { recursive: true, force: true });
    return;
  }
  await using store = autoClose(await openPlace(directory));
  await store.lock();
  const names = await store.list('');
  for (const name of MADE_FILES) {
    if (names.includes(name)) await store.unlink(name);
  }
  await store.syncDirectory('');
  if ('erase' in store) await store.erase();
}

/**
 * Removes the remains of an interrupted `init` from these directories and from the others that it was given. Returns
 * all of them.
 */
async function removeUnfinished(
  { opener }: CreationEnvironment,
  candidates: readonly CandidateDirectory[],
): Promise<string[]> {
  const removed = new Set<string>();
  for (const { directory } of candidates) {
    await withUnfinished(opener, directory, async (directories) => {
      for (const each of directories) {
        await removeMade(each);
        removed.add(each);
      }
    });
  }
  return [...removed];
}

async function parseZones(
  given: readonly string[],
  disks: readonly CandidateDirectory[],
): Promise<Map<string, string>> {
  const zones = new Map<string, string>();
  const places = disks.map(({ directory }) => directory);
  for (const { place: directory, label } of splitZones(given, places)) {
    const found = await stat(directory).catch(ignoreAsUnknown);
    const disk = disks.find(
      (each) =>
        isSameDiskPlace(each.directory, directory) ||
        (found !== undefined && each.device === found.dev && each.inode === found.ino),
    );
    if (disk === undefined) {
      throw new OperatingError('EINVAL', `zone "${label}" is given for a directory that is not a disk of this pool`, {
        path: directory,
        hint: 'Give zones for directories that are given with --disk.',
      });
    }
    zones.set(disk.directory, label);
  }
  return zones;
}

/**
 * A new pool must not reuse the witness of an earlier pool with the same name. An empty directory is not a witness, and
 * is removed.
 */
async function checkOwnWitness(path: string): Promise<void> {
  await rmdir(path).catch(ignoreInCleanup);
  const there = await lstat(path).then(() => true, orElse(false));
  if (there) {
    throw new OperatingError('ENOTEMPTY', 'a witness of another pool with this name already exists', {
      path,
      hint: 'Choose another name, import that pool, or remove this directory if that pool no longer exists.',
    });
  }
}

function formMembership(
  { random }: CreationEnvironment,
  name: string,
  { k, m }: Code,
  plan: VoterPlan,
  candidates: readonly CandidateDirectory[],
  zones: ReadonlyMap<string, string>,
  ownWitness: string | undefined,
): Membership {
  const members = candidates.map(({ directory, role }, index) => ({
    number: index + 1,
    id: newUuid(random),
    role,
    state: 'active' as const,
    // Data disks come first, so their index here is that in the plan.
    voter: role === 'witness' || plan.data.includes(index),
    zone: zones.get(directory),
    directory,
  }));
  if (ownWitness !== undefined) {
    members.push({
      number: members.length + 1,
      id: newUuid(random),
      role: 'witness',
      state: 'active',
      voter: true,
      zone: undefined,
      directory: ownWitness,
    });
  }
  return { epoch: 0, version: 1, poolId: newUuid(random), poolName: name, k, m, lastNumber: members.length, members };
}

/** Initialises the disks and then writes the definition. After a failure it removes what it created. */
async function write(
  environment: CreationEnvironment,
  membership: Membership,
  slots: KeySlot[],
  definition: PoolDefinition,
  folders: Folders,
  ownWitness: string | undefined,
): Promise<void> {
  const undo: (() => Promise<void>)[] = [];
  try {
    if (ownWitness !== undefined) {
      await ensureFolder(dirname(ownWitness), false);
      await mkdir(ownWitness, { mode: 0o700 }).catch((error: unknown) => {
        throw asOperatingError(error, {
          path: ownWitness,
          hint: 'Set OSTRAKA_STATE_DIR to a directory that you may write to, or give a --witness.',
        });
      });
      undo.push(() => rm(ownWitness, { recursive: true }));
    }
    const onOurs = (): void => {
      for (const { directory } of membership.members) {
        if (isStoreAddress(directory)) {
          undo.push(() => removeMade(directory));
        } else {
          for (const name of [...MADE_FILES].reverse()) {
            undo.push(() => rm(join(directory, name), { recursive: true, force: true }));
          }
        }
      }
    };
    await initialisePool(environment, membership, onOurs, slots);
    await addDefinition(folders, definition);
  } catch (error) {
    // If the definition could not be removed again, its disks must stay too.
    const known = await findDefinition(folders, definition.name).catch(ignoreAsUnknown);
    if (known?.poolId === definition.poolId) {
      const { code, message } = asOperatingError(error);
      throw new OperatingError(
        code,
        `the pool was created, but its definition may not survive a power cut: ${message}`,
        {
          path: folders.config,
          hint: 'Check the file system of that directory. "ostraka import --disk DIR…" restores a lost definition.',
        },
      );
    }
    // Undo in reverse order. If that fails too, the first error is the one to report.
    for (const action of undo.reverse()) await action().catch(ignoreInCleanup);
    throw error;
  }
}

function remarks(
  code: Code,
  plan: VoterPlan,
  disks: readonly CandidateDirectory[],
  voters: number,
  own: string,
): { warnings: string[]; notes: string[] } {
  const warnings: string[] = [];
  const notes: string[] = [];
  if (code.m === 0) {
    warnings.push(
      `code ${formatCode(code)} has no redundancy: losing one disk loses data. Use at least two disks and one parity shard.`,
    );
  }
  warnings.push(...fileSystemWarnings(disks));
  if (plan.ownWitness) {
    notes.push(
      `Created a witness at ${own}. It stores a copy of the index, because the disks alone are too few voters.`,
    );
  }
  if (plan.tolerated < code.m && !disks.some(({ directory }) => isStoreAddress(directory))) {
    warnings.push(
      `with ${plural(voters, 'voter')}, losing ${plan.tolerated + 1} of them makes the pool read-only; ${plural(2 * code.m + 1 - voters, 'more witness', 'more witnesses')} (--witness) would avoid that.`,
    );
  }
  return { warnings, notes };
}
