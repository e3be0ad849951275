/**
 * `npm run bench -- growth` measures whether the costs of a partition grow with its objects. It uses a real etcd and
 * real replicas, with the stores in memory and all nodes in this process. Its times therefore lack the lease and the
 * start of a process, which are constant.
 */
import { randomBytes, randomInt, randomUUID } from 'node:crypto';
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { MERGE_RUNS } from '../../../src/cluster/log/run-chains.js';
import { openPartitionReplica } from '../../../src/cluster/node/partition/follow.js';
import type { Pool } from '../../../src/pool/pool.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { putObject, type TestPartition } from '../../support/cluster/partition.js';
import { sleep, type Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { markdownTable } from '../reports/markdown.js';
import { median } from '../reports/report.js';
import { filledPartition, FOLDERS, meterCheckpoints, OBJECT_BYTES, settleCheckpoint } from './filled-partition.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

const INCREMENT_PUTS = 256;
const WRITERS = 64;
/** Single starts differ by a third or more, which is nearly the growth to be detected. */
const ROUNDS = 21;
/** The background work of a new leader begins within 5 s. */
const WATCHED_MS = 12_000;

const options = new Command('npm run bench -- growth')
  .option('--objects <COUNT,...>', 'the sizes of the partition', '200000,2000000')
  .option('--keep <FOLDER>', 'keep the filled partitions there for later runs')
  .option('--bulk', 'fill with the largest increments, which need the fewest merges', false)
  .option('--load', 'also let a node without a replica load the index')
  .parse()
  .opts<{ objects: string; keep?: string; bulk: boolean; load?: boolean }>();

type Figures = Record<string, number>;

interface Start {
  readonly ms: number;
  readonly readKib: number;
}

/** The kernel counts blocks of 512 bytes. */
const readKib = (): number => process.resourceUsage().fsRead / 2;
const cpuMs = (): number => (process.cpuUsage().user + process.cpuUsage().system) / 1000;

async function put(pool: Pool, count: number): Promise<void> {
  let left = count;
  const writer = async (): Promise<void> => {
    while (left > 0) {
      left--;
      await putObject(pool, `folder-${randomInt(FOLDERS)}/${randomUUID()}.jpg`, randomBytes(OBJECT_BYTES));
      await pool.index.durable();
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

/** Writes increments until they have been merged. @param putsOf is given the number of unmerged increments */
async function mergeCycle(partition: TestPartition, pool: Pool, putsOf: (unmerged: number) => number): Promise<number> {
  const count = async (): Promise<number> =>
    (await partition.checkpoint()).runs.slice(1).filter(({ level }) => level === 0).length;
  for (let puts = 0; ;) {
    const before = await count();
    await put(pool, putsOf(before));
    puts += putsOf(before);
    await settleCheckpoint(partition, pool);
    if ((await count()) < before) return puts;
  }
}

async function measurePuts(partition: TestPartition, pool: Pool): Promise<Figures> {
  // These cycles merge the large increments of the filling, and leave a few of the usual size.
  for (let cycle = 0; cycle < 2; cycle++) {
    await mergeCycle(partition, pool, (unmerged) => (unmerged < MERGE_RUNS ? 1 : INCREMENT_PUTS));
  }
  const written = meterCheckpoints(partition);
  const startMs = cpuMs();
  const puts = await mergeCycle(partition, pool, () => INCREMENT_PUTS);
  return {
    'checkpoint bytes for a PUT, first merge only': written() / puts,
    'processor µs for a PUT': (1000 * (cpuMs() - startMs)) / puts,
  };
}

async function filesOf(partition: TestPartition, node: string, part = '.sqlite'): Promise<string[]> {
  const { state } = partition.folders(node);
  return (await readdir(state, { recursive: true }))
    .filter((name) => name.includes(part))
    .map((name) => join(state, name));
}

/** A reboot empties the page cache, and voids the record of the replica's last verification. */
async function reboot(partition: TestPartition, node: string): Promise<void> {
  for (const file of await filesOf(partition, node, 'verified')) await rm(file);
  for (const file of await filesOf(partition, node)) {
    await run('dd', [`of=${file}`, 'oflag=nocache', 'conv=notrunc,fdatasync', 'count=0']);
  }
}

async function caughtUp(partition: TestPartition, node: string): ReturnType<TestPartition['follow']> {
  const follower = await partition.follow(node);
  while (!follower.caughtUp) {
    if (follower.failure !== undefined) throw new Error(follower.failure);
    await sleep(2);
  }
  return follower;
}

/**
 * The node takes over from a leader that gets no chance to stop cleanly. Returns the new leader, and the cost up to its
 * first write.
 */
async function takeOver(partition: TestPartition, old: Pool, node: string, reboots: boolean): Promise<[Pool, Start]> {
  const follower = reboots ? undefined : await caughtUp(partition, node);
  await put(old, INCREMENT_PUTS);
  if (reboots) await reboot(partition, node);
  // A follower writes its last entries to its file while the lease runs out.
  else await sleep(800);
  const startMs = performance.now();
  const startKib = readKib();
  await (follower ?? (await caughtUp(partition, node))).stop();
  const pool = await partition.lead(node);
  await put(pool, 1);
  const start = { ms: performance.now() - startMs, readKib: readKib() - startKib };
  await old.close().catch(ignoreFailure);
  return [pool, start];
}

async function measure(t: Teardown, objects: number, folder: string): Promise<Figures> {
  const [partition, fillBytes] = await filledPartition(t, { objects, bulk: options.bulk }, folder);
  // A node does this in the background, once a week and after a reboot.
  const verifyFromMs = cpuMs();
  for (const node of ['a', 'b']) {
    const replica = await openPartitionReplica(partition.on(node), () => undefined);
    await replica.verify(() => Promise.resolve()).finally(() => replica.close());
  }
  const verifyMs = (cpuMs() - verifyFromMs) / 2;
  let pool = await partition.lead('a');
  const figures: Figures = {
    'checkpoint bytes for an object, all merges': fillBytes / objects,
    ...(await measurePuts(partition, pool)),
  };
  figures['processor µs to verify an object'] = (1000 * verifyMs) / objects;
  let turn = 0;
  for (const kind of ['failover', 'reboot']) {
    const starts: Start[] = [];
    while (starts.length < ROUNDS) {
      const node = turn % 2 === 1 ? 'a' : 'b';
      turn++;
      const [successor, start] = await takeOver(partition, pool, node, kind === 'reboot');
      pool = successor;
      starts.push(start);
    }
    figures[`${kind}, ms`] = median(starts.map(({ ms }) => ms)) ?? 0;
    if (kind === 'reboot') figures['reboot, KiB read'] = median(starts.map((start) => start.readKib)) ?? 0;
    const watchedFromMs = cpuMs();
    await sleep(WATCHED_MS);
    figures[`${kind}, processor ms in the next ${WATCHED_MS / 1000} s`] = cpuMs() - watchedFromMs;
  }
  await pool.close();
  const sizes = await Promise.all((await filesOf(partition, 'a')).map((file) => stat(file)));
  figures['replica bytes for an object'] =
    sizes.reduce((sum, { size }) => sum + size, 0) / pool.namespace.status().inodes;
  if (options.load !== true) return figures;
  const startMs = cpuMs();
  await caughtUp(partition, 'empty');
  return { ...figures, 'processor µs to load an object': (1000 * (cpuMs() - startMs)) / objects };
}

const lacking = lacksEtcd();
if (lacking !== false) throw new Error(lacking);
const sizes = options.objects.split(',');
const results: Figures[] = [];
for (const size of sizes) {
  const root = options.keep ?? (await mkdtemp(join(tmpdir(), 'ostraka-growth-')));
  const actions: (() => Promise<void> | void)[] =
    options.keep === undefined ? [() => rm(root, { recursive: true })] : [];
  try {
    results.push(
      await measure(
        { teardown: (action) => actions.unshift(action) },
        Number(size),
        join(root, options.bulk ? `${size}-bulk` : size),
      ),
    );
  } finally {
    for (const action of actions) await action();
  }
}
const rows = Object.entries(results[0] ?? {}).map(([name, first]) => [
  name,
  ...results.map((figures) => (figures[name] ?? 0).toFixed(0)),
  ((results.at(-1)?.[name] ?? 0) / first).toFixed(2),
]);
process.stdout.write(`${markdownTable(['Objects', ...sizes, 'ratio'], rows)}\n`);
