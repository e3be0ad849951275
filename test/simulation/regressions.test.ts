/** Replays shrunk histories in which the simulation found a bug. Each is named after that bug. */
import t from 'tap';
import type { Operation } from './clients/client.js';
import { run } from './driver.js';
import { historyOf, type History, type Step } from './history.js';

const shape = { disks: 4, code: { k: 2, m: 1 }, durability: 'interval' } as const;
const operation = (client: number, name: Operation, seed: number, afterMs: number): Step => ({
  kind: 'operation',
  client,
  operation: name,
  seed,
  afterMs,
});

const histories: Readonly<Record<string, History>> = {
  // Its successor's marks named them: all voters were broken at the next start, and the pool read-only.
  'a leader that was succeeded takes log files away that its successor counts on': {
    seed: 144,
    shape,
    clients: 3,
    steps: [
      { kind: 'takeOver', forMs: 781 },
      operation(1, 'write', 1161233368, 80),
      operation(1, 'link', 894646619, 2200),
      operation(2, 'release', 1509774260, 142),
      { kind: 'takeOver', forMs: 1748 },
      { kind: 'crash', power: false, again: [] },
    ],
  },
  // The new leader lost all of its voters at once, since their replicas were not as it had left them.
  'a leader that was succeeded goes on with the replicas of its voters': {
    seed: 105,
    shape: { ...shape, durability: 'close' },
    clients: 3,
    steps: [
      operation(1, 'read', 809097854, 3746),
      { kind: 'takeOver', forMs: 2142 },
      operation(0, 'release', 133006498, 2530),
      operation(2, 'fsync', 248709207, 1310),
      operation(0, 'rmdir', 45952951, 6),
    ],
  },
  // A repair starts with an index backup, which required 64 MiB of free space on every disk.
  'a pool of small disks cannot be repaired': {
    seed: 13,
    shape: { ...shape, capacityMiB: 32 },
    clients: 1,
    steps: [{ kind: 'repair' }],
  },
  // The entry was kept because k shards were present. The others were unsynced on the disks that left, and their loss
  // went unnoticed when those disks returned.
  'what was not synced on a disk that leaves with a crash is not known to be missing': {
    seed: 24,
    shape: { ...shape, code: { k: 2, m: 2 } },
    clients: 3,
    steps: [
      operation(0, 'create', 1815097578, 4),
      operation(0, 'save', 443524757, 6),
      { kind: 'crash', power: false, losses: [660118312, 398263860], again: [] },
    ],
  },
  // The hole of a freed record was not synced, and no start searched for the record that had come back.
  'a stop counts as clean although a disk has lost its last frees': {
    seed: 1401783457,
    shape: { ...shape, disks: 2, code: { k: 1, m: 1 }, capacityMiB: 512, encoded: true, duplicates: true },
    clients: 2,
    steps: [
      operation(1, 'read', 1801177234, 497),
      { kind: 'disks', change: 'add', seed: 603126056, afterMs: 854 },
      operation(1, 'copyRange', 513846161, 109),
      { kind: 'fault', fault: 'dies', seed: 63178892 },
      { kind: 'calm' },
      operation(0, 'duplicate', 384296217, 7),
      operation(0, 'bigWrite', 847754869, 0),
      { kind: 'calm' },
      { kind: 'fault', fault: 'comesBackEmpty', seed: 242623944 },
    ],
  },
  // What had been written was waited for, but not times or modes that were set with nothing unsaved.
  'a close that is durable leaves out the times that were set before it': {
    seed: 668224511,
    shape: { ...shape, code: { k: 2, m: 2 }, durability: 'close', capacityMiB: 32 },
    clients: 3,
    steps: [
      operation(2, 'create', 366441412, 6),
      operation(2, 'date', 1314983887, 72),
      operation(2, 'release', 2026119663, 1),
      { kind: 'crash', power: false, losses: [1713328604], again: [{ afterMs: 2, power: true }] },
    ],
  },
};

for (const [name, history] of Object.entries(histories)) {
  void t.test(name, async (test) => {
    const { error, counts } = await run(history);
    test.equal(error?.message, undefined);
    test.equal(counts.failed, 0, 'no call is refused');
  });
}

// This was a bug in the model. A quota refused a write during a copy, and the copy committed between the two reads that
// checked the result.
void t.test('a file is judged while a copy into it is under way', async (test) => {
  const history = historyOf(3315697035);
  // Further clients or encoded blobs would change the timing.
  const steps = history.steps.filter(
    (step) => !['snapshots', 'versions', 'classes', 'convert'].includes(step.kind === 'job' ? step.job : step.kind),
  );
  test.equal((await run({ ...history, shape: { ...history.shape, encoded: false }, steps })).error?.message, undefined);
});

// This was a bug in the model. Entries that are not durable reached the replica of a voter that the next leader could
// not see.
void t.test('a leader that was succeeded rebuilds a replica from its working one', async (test) => {
  test.equal((await run(historyOf(4202465611))).error?.message, undefined);
});

// This was a bug in the model. The client wrote without a new time, and the pool did not use S3.
void t.test('a file that was written after the index backup may be lost on a return to it', async (test) => {
  test.equal((await run(historyOf(3947270368))).error?.message, undefined);
});

// This was a bug in the model. The fault named the replaced disk, so the operator did not replace its successor.
void t.test('a disk dies after it has replaced another in the same directory', async (test) => {
  test.equal((await run(historyOf(2756679164))).error?.message, undefined);
});
