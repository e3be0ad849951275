/**
 * `npm run bench -- dedup` fills a new pool for each scene, and times a scrub and a dedup of it, both with cold caches.
 * It also reports the space that is left, the time of a later run, and the peak memory of a daemon that was started for
 * these jobs.
 */
import { mkdir, mkdtemp, readFile, statfs, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { must } from '../../../src/base/assert.js';
import { GiB, MiB } from '../../../src/base/limits.js';
import { Janitor } from '../../support/janitor.js';
import { run } from '../../support/run.js';
import { rest } from '../measure-group.js';
import { markdownTable } from '../reports/markdown.js';
import { Ostraka } from '../subjects/ostraka.js';
import { buildClient, measure } from '../workloads/client.js';
import { makeTree } from '../workloads/tree-input.js';
import { dropKernelCaches } from '../workloads/workloads.js';

const { values: options } = parseArgs({
  options: {
    only: { type: 'string', default: 'distinct,large,tree,small' },
    files: { type: 'string', default: '1000000' },
    'large-mib': { type: 'string', default: '2048' },
    images: { type: 'string', default: '/var/tmp' },
  },
});
const files = Number(options.files);
const largeMiB = Number(options['large-mib']);
const LIMIT_SECONDS = 7200;
/** Small files are packed, and `df` is up to date, after this time. */
const SETTLE_MS = 6000;
const TREE_FILES = 8000;

interface Scene {
  readonly title: string;
  readonly copies: number;
  readonly writeCopy: (folder: string) => Promise<unknown>;
}

function scenesOf(root: string, client: string): Record<string, Scene> {
  const call = (...words: (string | number)[]): Promise<unknown> =>
    measure(client, [], LIMIT_SECONDS, words.map(String));
  const writeLarge = (folder: string): Promise<unknown> => call('write', join(folder, 'large'), largeMiB);
  let tree: ReturnType<typeof makeTree> | undefined;
  const writeTree = async (folder: string): Promise<unknown> => {
    tree ??= makeTree(root, TREE_FILES);
    const original = await tree;
    return run('cp', ['-a', original.folder, process.execPath, folder], { limitMs: LIMIT_SECONDS * 1000 });
  };
  return {
    distinct: { title: `a file of ${largeMiB} MiB`, copies: 1, writeCopy: writeLarge },
    large: { title: 'two copies of that file', copies: 2, writeCopy: writeLarge },
    tree: { title: 'five copies of a real tree', copies: 5, writeCopy: writeTree },
    small: {
      title: `two copies of ${files / 2} files of 4 KiB`,
      copies: 2,
      writeCopy: (folder) => call('create', folder, 0, files / 2, -1000),
    },
  };
}

async function secondsOf(subject: Ostraka, kind: string): Promise<number> {
  await rest(await subject.pids(), 2000);
  await dropKernelCaches();
  const start = performance.now();
  await subject.withDaemon(async (daemon) => {
    let { job } = await daemon.request({ verb: 'job', kind, action: 'start' });
    while (job.finishedAt === null) {
      ({ job } = await sleep(50).then(() => daemon.request({ verb: 'job', kind, action: 'status' })));
    }
    if (job.state !== 'done') throw new Error(`the ${kind} has failed: ${job.message}`);
  });
  return (performance.now() - start) / 1000;
}

async function measureScene(subject: Ostraka, { title, copies, writeCopy }: Scene): Promise<string[]> {
  const used = async (): Promise<number> => {
    await rest(await subject.pids(), SETTLE_MS);
    const { blocks, bfree, bsize } = await statfs(subject.folder);
    return (blocks - bfree) * bsize;
  };
  const sizes = [await used()];
  for (let copy = 0; copy < copies; copy++) {
    await mkdir(join(subject.folder, `${copy}`));
    await writeCopy(join(subject.folder, `${copy}`));
    if (copy === 0) sizes.push(await used());
  }
  await subject.unmountPool();
  await subject.mountPool();
  const scrub = await secondsOf(subject, 'scrub');
  const dedup = await secondsOf(subject, 'dedup');
  const [empty = 0, one = 0] = sizes;
  const space = ((await used()) - empty) / (one - empty);
  await writeFile(join(subject.folder, 'new'), Buffer.alloc(MiB, 'new'), { flush: true });
  const later = await secondsOf(subject, 'dedup');
  let peakKiB = 0;
  for (const pid of await subject.pids()) {
    peakKiB += Number(/VmHWM:\s*(\d+)/.exec(await readFile(`/proc/${pid}/status`, 'utf8'))?.[1]);
  }
  return [
    title,
    scrub.toFixed(1),
    dedup.toFixed(1),
    (scrub / dedup).toFixed(2),
    later.toFixed(1),
    space.toFixed(2),
    (peakKiB / 1024).toFixed(0),
  ];
}

if (process.geteuid?.() !== 0) throw new Error('the benchmark mounts and uses loop devices: it needs root');
const images = await mkdtemp(join(options.images, 'ostraka-bench-images-'));
const root = await mkdtemp(join(tmpdir(), 'ostraka-bench-'));
const janitor = new Janitor();
janitor.watch(root, images);
try {
  const scenes = scenesOf(root, await buildClient(root));
  const rows: string[][] = [];
  for (const name of options.only.split(',')) {
    const site = {
      root: join(root, `${name}-pool`),
      images: join(images, name),
      diskBytes: 2 * GiB + largeMiB * MiB + files * 16_384,
      folders: false,
    };
    await mkdir(site.root);
    const subject = new Ostraka(site, { name: 'ostraka' });
    await subject.up();
    rows.push(await measureScene(subject, must(scenes[name], `there is a scene called ${name}`)));
    await subject.down();
  }
  process.stdout.write(
    markdownTable(['Data', 'Scrub, s', 'Dedup, s', '× scrub', 'Later run, s', '× one copy', 'Peak, MiB'], rows),
  );
} finally {
  await janitor.finish();
}
