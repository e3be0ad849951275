/** `npm run bench -- drive` compares the mount of a cluster with MooseFS. They run one after the other. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Command, Option } from 'commander';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { sleep, type Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { markdownTable } from '../reports/markdown.js';
import { median } from '../reports/report.js';
import { makeTree, type Tree } from '../workloads/tree-input.js';
import { mountMooseFs, mountOstraka, type Drives } from './drive-subjects.js';
import { HOSTS } from './three-hosts.js';

const SUBJECTS: Record<string, (machines: Machines) => Promise<Drives>> = {
  ostraka: mountOstraka,
  moosefs: (machines) => mountMooseFs(machines, false),
  'moosefs-fsync': (machines) => mountMooseFs(machines, true),
};
const NAMES = Object.keys(SUBJECTS);
const HANDED_FILES = 100;
const HANDED_BYTES = 4096;
/** A listing is repeated after this pause, in which the kernel's own attributes expire. */
const PAUSE_MS = 2000;

const options = new Command('npm run bench -- drive')
  .addOption(new Option('--subjects <NAME...>', 'what to measure').choices(NAMES).default(NAMES))
  .option('--rounds <N>', 'how often each figure is measured', Number, 3)
  .option('--large-mib <N>', 'the size of the large file', Number, 512)
  .option('--files <N>', 'the files of the source tree', Number, 2000)
  .parse()
  .opts<{ subjects: string[]; rounds: number; largeMib: number; files: number }>();

interface Input {
  readonly tree: Tree;
  readonly large: string;
}

const shell = (line: string): Promise<unknown> => run('sh', ['-ec', line], { limitMs: 900_000 });

async function rateOf(units: number, work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (1000 * units) / (performance.now() - startMs);
}

async function handOver({ own, other }: Drives): Promise<void> {
  for (let file = 0; file < HANDED_FILES; file++) {
    const content = Buffer.alloc(HANDED_BYTES, file);
    await writeFile(join(own, `handed-${file}`), content);
    const found = await readFile(join(other, `handed-${file}`));
    if (!found.equals(content)) throw new Error(`the other host has read a wrong handed-${file}`);
  }
}

async function measureRound({ own, other }: Drives, { tree, large }: Input): Promise<Map<string, number>> {
  const rates = new Map<string, number>();
  const measure = async (name: string, units: number, line: string): Promise<void> => {
    rates.set(name, await rateOf(units, () => shell(line)));
  };
  // rsync resolves its destination, so it must run under the host's root.
  const [hostRoot, inHost] = own.split(/(?=\/mnt\/)/);
  await mkdir(own);
  await measure('large write, MiB/s', options.largeMib, `dd if=${large} of=${own}/large bs=1M conv=fsync`);
  await measure('large read on another host, MiB/s', options.largeMib, `dd if=${other}/large bs=1M | cmp - ${large}`);
  await measure(
    '`rsync` of a source tree, files/s',
    tree.files,
    `chroot ${hostRoot} rsync -a ${tree.folder}/ ${inHost}/tree`,
  );
  await shell(`ls -lR ${other}/tree`);
  await sleep(PAUSE_MS);
  await measure('warm `ls -lR`, files/s', tree.files, `ls -lR ${other}/tree`);
  rates.set('write, then read on another host, files/s', await rateOf(HANDED_FILES, () => handOver({ own, other })));
  await shell(`diff -r ${tree.folder} ${other}/tree`);
  return rates;
}

async function makeInput(t: Teardown): Promise<Input> {
  const folder = await mkdtemp('/dev/shm/ostraka-bench-');
  t.teardown(() => rm(folder, { recursive: true }));
  const large = join(folder, 'large');
  await shell(`head -c ${options.largeMib * MiB} /dev/urandom > ${large}`);
  return { large, tree: await makeTree(folder, options.files) };
}

/** The ratio in brackets is the first subject's figure divided by that one. */
function tableOf(results: readonly Map<string, number>[][]): string {
  const rows = [...(results[0]?.[0]?.keys() ?? [])].map((name) => {
    const [first = 0, ...others] = results.map((rounds) => median(rounds.map((rates) => rates.get(name) ?? 0)) ?? 0);
    return [name, first.toFixed(0), ...others.map((rate) => `${rate.toFixed(0)} (${(first / rate).toFixed(2)})`)];
  });
  return markdownTable(['', ...options.subjects], rows);
}

const lacking = lacksOwnNetwork || lacksEtcd();
if (lacking !== false) throw new Error(lacking);
const actions: (() => Promise<void> | void)[] = [];
try {
  const t: Teardown = { teardown: (action) => actions.unshift(action) };
  const input = await makeInput(t);
  const machines = await Machines.create(t, HOSTS.length);
  const results: Map<string, number>[][] = [];
  for (const subject of options.subjects) {
    const { own, other } = await (SUBJECTS[subject] ?? mountOstraka)(machines);
    const rounds: Map<string, number>[] = [];
    for (let round = 0; round < options.rounds; round++) {
      const rates = await measureRound({ own: `${own}/round-${round}`, other: `${other}/round-${round}` }, input);
      process.stderr.write(`${subject}, round ${round}: ${[...rates.values()].map(Math.round).join(', ')}\n`);
      rounds.push(rates);
    }
    results.push(rounds);
    for (const host of HOSTS) await machines.destroy(host);
  }
  process.stdout.write(`${tableOf(results)}\n`);
} finally {
  for (const action of actions) await action();
}
