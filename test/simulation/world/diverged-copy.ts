/**
 * Copies all disks of a world to a second machine. The real pool can open them there, and give them another history.
 */
import { createHash } from 'node:crypto';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import type { DiskNumber } from '../../../src/base/data/ids.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import type { PoolEnvironment } from '../../../src/pool/environment.js';
import { openPool } from '../../../src/pool/open-pool.js';
import type { Survival } from '../../support/simulated/file.js';
import { SimulatedMachine } from '../../support/simulated/machine.js';
import type { SimulatedMedium } from '../../support/simulated/medium.js';
import { simulatedOpener } from '../../support/simulated/opener.js';
import { SimulatedStripeIo } from '../../support/simulated/stripe.js';
import { createNamespace } from '../../../src/engine/filesystem/served-namespace.js';
import { journalMemory, memoryJournal } from '../../../src/metadata/quorum/files/journal.js';
import { openQuorumLog } from '../../../src/metadata/quorum/open.js';
import { createStorage } from '../../../src/data/storage/create-storage.js';
import { writeOn } from '../clients/stale-process.js';
import { SimulatedReplicas, SimulatedWorking } from './replicas.js';
import { expect } from '../violation.js';
import { ProcessClock, VirtualTime } from './virtual-time.js';
import { SHARD_BYTES_MAX } from './shape.js';
import type { World } from './world.js';

const LIMIT_MS = 30 * 60_000;
const quiet = (): void => undefined;

function copyMachine(world: World, time: VirtualTime, random: Random, survival: Survival): SimulatedMachine {
  const machine = new SimulatedMachine(random, (_operation, run) => void time.after(0.1, run));
  for (const { number, state } of world.membership.members) {
    const directory = world.directory(number);
    const medium = world.machine.mounted(directory);
    if (medium === undefined || medium.gone || state === 'failed') continue;
    const copy = medium.copy();
    copy.settle(survival, directory);
    machine.mount(directory, copy);
  }
  return machine;
}

/** A checksum over the names and contents of all files of a disk. */
export function fingerprint(medium: SimulatedMedium): string {
  const hash = createHash('sha1');
  for (const path of medium.paths().sort()) hash.update(path).update(medium.file(path).read(0, medium.file(path).size));
  return hash.digest('hex');
}

/**
 * Runs `use` on a second machine that has a copy of all disks.
 * @param survival chooses the unsynced writes that it has
 */
export async function onCopy(
  world: World,
  random: Random,
  use: (environment: PoolEnvironment, machine: SimulatedMachine) => Promise<void>,
  survival: Survival = () => () => true,
): Promise<void> {
  const { membership, mutation } = world;
  const time = new VirtualTime();
  const machine = copyMachine(world, time, random, survival);
  const replicas = new SimulatedReplicas();
  for (const [id, state] of world.replicas.states) replicas.states.set(id, state);
  const environment: PoolEnvironment = {
    clock: new ProcessClock(time),
    random: mutation.random?.(random) ?? random,
    keys: world.keys,
    opener: simulatedOpener(machine),
    stripeIo: new SimulatedStripeIo(),
    replicas: replicas.store(),
    owner: { uid: 0, gid: 0, pid: 1 },
    openWorkingReplica: async () => new SimulatedWorking(undefined),
    openJournal: async () => memoryJournal(journalMemory(MiB), { poolId: membership.poolId, bootId: 'copy' }),
    makeWitness: undefined,
    removeJournal: async () => undefined,
    layers: {
      createNamespace: (options) =>
        createNamespace({ ...options, index: mutation.copyIndex?.(options.index) ?? options.index }),
      openQuorumLog: (options) => openQuorumLog(mutation.quorumOptions?.(options) ?? options),
      createStorage: (options) =>
        createStorage({ ...options, segmentBytesMax: 512 * KiB, blobBytesMax: world.shape.code.k * SHARD_BYTES_MAX }),
    },
  };
  let ended = false;
  const used = use(environment, machine).finally(() => (ended = true));
  used.catch(quiet);
  expect(await time.run(() => ended, LIMIT_MS), 'progress', 'the copy of the pool has not been closed');
  await used;
  machine.crash({ power: true });
}

/**
 * Returns the disks of the copy, by number. It is opened up to three times, so that its epoch may be ahead of the
 * original's or not.
 */
export async function divergedCopy(world: World, seed: number): Promise<Map<DiskNumber, SimulatedMedium>> {
  const { definition } = world;
  const random = seededRandom(seed ^ 0x0c0b1e5);
  const disks = new Map<DiskNumber, SimulatedMedium>();
  await onCopy(world, random, async (environment, machine) => {
    for (let left = 1 + random.below(3); left > 0; left--) {
      const pool = await openPool({
        environment,
        definition,
        readOnly: false,
        log: quiet,
        progress: quiet,
        onInvalidate: quiet,
      });
      const followers = pool.log.writable
        ? pool.diskSet.members().flatMap(({ member, disk }) => (disk ? [{ member, disk }] : []))
        : [];
      for (const { member, disk } of followers) disks.set(member.number, machine.medium(disk.directory));
      await writeOn(pool.namespace, `copy-${left}`, 2, random);
      await pool.close();
    }
  });
  return disks;
}
