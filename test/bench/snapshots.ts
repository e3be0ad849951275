/**
 * `npm run bench -- snapshots` grows a pool, and at each size measures how long it takes to make a snapshot and to list
 * a small change. It talks to the daemon directly, because the start of the command would take longer than the work. At
 * the end it removes a tenth of the files, restores them, and deletes the snapshot. With `--ratios` it compares reads
 * and deletions with those of live files instead. With `--history` it times the commands that read all snapshots.
 */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { ControlClient } from '../../src/admin/socket/control-client.js';
import { Janitor } from '../support/janitor.js';
import { rest } from './measure-group.js';
import { Ostraka } from './subjects/ostraka.js';
import { buildClient, measure } from './workloads/client.js';
import { measureHistory } from './workloads/history-queries.js';
import { measureRatios } from './workloads/snapshot-ratios.js';
import type { ControlRequest } from '../../src/admin/operations.js';
import { taskPages } from '../../src/admin/paging.js';

const { values: options } = parseArgs({
  options: {
    /** Ascending numbers of files. */
    files: { type: 'string' },
    ratios: { type: 'boolean', default: false },
    history: { type: 'boolean', default: false },
    rounds: { type: 'string', default: '5' },
    /** Another checkout, which must be built. */
    checkout: { type: 'string' },
    images: { type: 'string', default: '/var/tmp' },
  },
});
const sizes = (options.files ?? (options.ratios ? '10000' : '10000,1000000')).split(',').map(Number);
const FILES_PER_DIRECTORY = 1000;
const CHANGED_FILES = 100;
const ROUNDS = Number(options.rounds);
const HISTORY_SNAPSHOTS = 60;
const BIG_MIB = 256;
const LIMIT_SECONDS = 7200;

async function timedMs(action: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await action();
  return performance.now() - start;
}

const median = (values: number[]): string => (values.sort((a, b) => a - b)[values.length >> 1] ?? 0).toFixed(1);

/** Returns the number of items in the answer. */
async function finish(
  daemon: ControlClient,
  request: ControlRequest<`snapshot-${'list' | 'diff' | 'restore' | 'delete'}`>,
): Promise<number> {
  let count = 0;
  for await (const { items } of taskPages(daemon, request)) count += items.length;
  return count;
}

async function measureAt(subject: Ostraka, daemon: ControlClient, files: number): Promise<void> {
  const creates: number[] = [];
  const diffs: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    await rest(await subject.pids(), 2000);
    creates.push(await timedMs(() => daemon.request({ verb: 'snapshot-create', name: 'round' })));
    for (let at = 0; at < CHANGED_FILES; at++) {
      await writeFile(join(subject.folder, `changed${at}`), `${files} ${round}`);
    }
    diffs.push(
      await timedMs(async () => {
        const lines = await finish(daemon, { verb: 'snapshot-diff', from: 'round' });
        if (lines !== CHANGED_FILES) throw new Error(`the diff has ${lines} lines`);
      }),
    );
    await finish(daemon, { verb: 'snapshot-delete', name: 'round' });
  }
  process.stdout.write(
    `${files} files: snapshot ${median(creates)} ms, diff of ${CHANGED_FILES} changed files ${median(diffs)} ms\n`,
  );
}

async function measureRemoval(subject: Ostraka, daemon: ControlClient, client: string, files: number): Promise<void> {
  const folder = join(subject.folder, 'removed');
  await mkdir(folder);
  await measure(client, [], LIMIT_SECONDS, ['create', folder, '0', `${files}`, `${-FILES_PER_DIRECTORY}`]);
  await daemon.request({ verb: 'snapshot-create', name: 'last' });
  const steps: Record<string, () => Promise<unknown>> = {
    remove: () => rm(folder, { recursive: true }),
    diff: () => finish(daemon, { verb: 'snapshot-diff', from: 'last' }),
    list: () => finish(daemon, { verb: 'snapshot-list', sizes: true }),
    restore: () => finish(daemon, { verb: 'snapshot-restore', name: 'last', path: ['removed'], to: ['removed'] }),
    'delete the snapshot': () => finish(daemon, { verb: 'snapshot-delete', name: 'last' }),
  };
  for (const [name, step] of Object.entries(steps)) {
    process.stdout.write(`${name}: ${Math.round((1000 * files) / (await timedMs(step)))} files/s (${files} files)\n`);
  }
}

if (process.geteuid?.() !== 0) throw new Error('the benchmark mounts and uses loop devices: it needs root');
const images = await mkdtemp(join(options.images, 'ostraka-bench-images-'));
const root = await mkdtemp(join(tmpdir(), 'ostraka-bench-'));
const janitor = new Janitor();
janitor.watch(root, images);
try {
  const client = await buildClient(root);
  const most = Math.max(...sizes);
  const site = {
    root: join(root, 's0'),
    images: join(images, 's0'),
    diskBytes: 2 * 1024 ** 3 + most * 16_384,
    folders: false,
  };
  await mkdir(site.root);
  const subject = new Ostraka(site, {
    name: 'ostraka',
    ...(options.checkout !== undefined && { checkout: options.checkout }),
  });
  await subject.up();
  await subject.withDaemon(async (daemon) => {
    if (options.ratios) return measureRatios(subject, daemon, { client, files: most, bigMiB: BIG_MIB, rounds: ROUNDS });
    if (options.history) {
      return measureHistory(daemon, { folder: subject.folder, client, files: most, snapshots: HISTORY_SNAPSHOTS });
    }
    for (const [at, files] of sizes.entries()) {
      const from = sizes[at - 1] ?? 0;
      await measure(client, [], LIMIT_SECONDS, [
        'create',
        subject.folder,
        `${from}`,
        `${files - from}`,
        `${-FILES_PER_DIRECTORY}`,
      ]);
      await measureAt(subject, daemon, files);
    }
    await measureRemoval(subject, daemon, client, Math.ceil(most / 10));
  });
  await subject.down();
} finally {
  await janitor.finish();
}
