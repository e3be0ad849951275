/**
 * `npm run bench -- backup` compares backups over ssh and to MinIO with `rsync -a` and restic: the first copy of many
 * small files and of one large file, a run after a small change of each, and a full restore from MinIO. It runs in a
 * network namespace of its own, so the counter of its loopback interface gives the traffic of every tool in the same
 * way. Its part `local` compares Ostraka with restic on a repository in a directory (`local-backup.ts`).
 */
import { spawnSync } from 'node:child_process';
import { randomBytes, randomFillSync } from 'node:crypto';
import { closeSync, mkdirSync, openSync, writeFileSync, writeSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../../src/base/limits.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { formatBytes } from '../../../src/base/values/size.js';
import { mainProgram, sleep, TestPool, type Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { withTeardown } from '../subjects/teardown.js';
import { lacksSshd, TestSshd } from '../../copies/backup/ssh/sshd.js';
import { markdownTable } from '../reports/markdown.js';
import { BUCKET, Peer } from '../s3/servers.js';
import { type LocalSample, localTable, measureLocal } from './local-backup.js';

const { values: options } = parseArgs({
  options: {
    files: { type: 'string', default: '1000000' },
    /** Of each small file. */
    bytes: { type: 'string', default: '4096' },
    'large-mib': { type: 'string', default: '10240' },
    only: { type: 'string', default: 'small,large,local' },
    /** These three concern only the part `local`. */
    rounds: { type: 'string', default: '5' },
    'random-mib': { type: 'string', default: '128' },
    'small-files': { type: 'string', default: '/usr/include' },
    tools: { type: 'string', default: 'ostraka-ssh,rsync,ostraka-s3,restic' },
    json: { type: 'string', default: join(packageRoot, 'bench-results', 'backup.json') },
    /** The benchmark passes this to itself. */
    isolated: { type: 'boolean', default: false },
  },
});

function countOf(option: 'files' | 'bytes' | 'large-mib' | 'rounds' | 'random-mib'): number {
  if (!/^[1-9]\d*$/.test(options[option])) throw new Error(`--${option} needs a positive whole number`);
  return Number(options[option]);
}

const files = countOf('files');
const fileBytes = countOf('bytes');
const largeMiB = countOf('large-mib');
const rounds = countOf('rounds');
const randomFileMiB = countOf('random-mib');
const FILES_PER_DIRECTORY = 1000;
const CHANGED_FILES = Math.min(100, files);
const LIMIT_MS = 6 * 3600_000;
/** rsync takes a file for unchanged if it has its old size, and was written in the same second. */
const TIME_STEP_MS = 1100;

const say = (line: string): unknown => process.stderr.write(`${new Date().toISOString().slice(11, 19)} ${line}\n`);

/** The contents are random, so no tool can compress them or find duplicates. */
interface Tree {
  readonly titles: readonly [first: string, changed: string, restored: string];
  readonly changedBytes: number;
  lastFile(folder: string): string;
  build(folder: string): void;
  change(folder: string): void;
}

const smallFile = (folder: string, number: number): string =>
  join(folder, `d${Math.floor(number / FILES_PER_DIRECTORY)}`, `f${number}`);

function writeLarge(folder: string, flags: string, first: number, count: number): void {
  const descriptor = openSync(join(folder, 'file'), flags);
  const data = Buffer.allocUnsafe(MiB);
  for (let at = first; at < first + count; at++) writeSync(descriptor, randomFillSync(data), 0, MiB, at * MiB);
  closeSync(descriptor);
}

const TREES: Readonly<Record<string, Tree>> = {
  small: {
    titles: [
      `first copy of ${files} files of ${formatBytes(fileBytes)}`,
      `${CHANGED_FILES} of ${files} files changed`,
      `restore of ${files} files`,
    ],
    changedBytes: CHANGED_FILES * fileBytes,
    lastFile: (folder) => smallFile(folder, files - 1),
    build(folder) {
      const data = Buffer.allocUnsafe(fileBytes);
      for (let number = 0; number < files; number++) {
        if (number % FILES_PER_DIRECTORY === 0) mkdirSync(dirname(smallFile(folder, number)));
        writeFileSync(smallFile(folder, number), randomFillSync(data));
      }
    },
    change(folder) {
      for (let at = 0; at < CHANGED_FILES; at++) {
        writeFileSync(smallFile(folder, Math.floor((at * files) / CHANGED_FILES)), randomBytes(fileBytes));
      }
    },
  },
  large: {
    titles: [
      `first copy of a file of ${formatBytes(largeMiB * MiB)}`,
      `1 MiB of ${formatBytes(largeMiB * MiB)} changed`,
      `restore of ${formatBytes(largeMiB * MiB)}`,
    ],
    changedBytes: MiB,
    lastFile: (folder) => join(folder, 'file'),
    build: (folder) => writeLarge(folder, 'w', 0, largeMiB),
    change: (folder) => writeLarge(folder, 'r+', Math.floor(largeMiB / 2), 1),
  },
};

interface Site {
  readonly source: TestPool;
  readonly receiver: TestPool;
  readonly minio: Peer;
  /** The name of the tree. */
  readonly tree: string;
}

/** A tool that is ready to copy one tree. */
interface Copier {
  readonly command: readonly string[];
  /** The pools whose daemons take part, the sender's first. */
  readonly pools: readonly TestPool[];
  /** Prepares a restore of the newest copy into `folder`. */
  restore?(): Promise<Copier & { readonly folder: string }>;
}

async function ostrakaTo(t: Teardown, { source, tree }: Site, ...target: string[]): Promise<readonly string[]> {
  await source.ostraka(['backup', 'add', source.name, 'bench', '--path', source.at(tree), '--to', ...target]);
  t.teardown(
    async () => void (await source.ostraka(['backup', 'remove', source.name, 'bench'], { limitMs: LIMIT_MS })),
  );
  return [process.execPath, mainProgram, 'backup', 'run', source.name, 'bench'];
}

/** A target is removed after its tool, so that the space of only one is needed. */
function removeLater(t: Teardown, folder: string): void {
  t.teardown(async () => void (await run('rm', ['-rf', folder], { limitMs: LIMIT_MS })));
}

async function startReceiver(t: Teardown, receiver: TestPool): Promise<void> {
  await receiver.init();
  await receiver.mount();
  t.teardown(async () => {
    await receiver.ostraka(['unmount', receiver.name], { limitMs: LIMIT_MS });
    await receiver.ostraka(['destroy', receiver.name, '--confirm', receiver.name], { limitMs: LIMIT_MS });
  });
}

const endpointOf = ({ port }: Peer): string => `http://127.0.0.1:${port}`;
const storedAt = ({ place }: Peer, prefix: string): string => join(place.disks[0] ?? '', BUCKET, prefix);

const TOOLS: Readonly<Record<string, (t: Teardown, site: Site) => Promise<Copier>>> = {
  async 'ostraka-ssh'(t, site) {
    const { source, receiver } = site;
    await startReceiver(t, receiver);
    return {
      command: await ostrakaTo(t, site, `ssh://${TestSshd.HOST}/${receiver.name}/copy`),
      pools: [source, receiver],
    };
  },
  async rsync(t, { source, receiver, tree }) {
    const target = join(receiver.root, 'rsync');
    await mkdir(target);
    removeLater(t, target);
    return { command: ['rsync', '-a', `${source.scratch(tree)}/`, `${TestSshd.HOST}:${target}/`], pools: [] };
  },
  async 'ostraka-s3'(t, site) {
    const { source, receiver, minio, tree } = site;
    removeLater(t, storedAt(minio, `ostraka-${tree}`));
    const address = `s3://${BUCKET}/ostraka-${tree}?endpoint=${endpointOf(minio)}`;
    const place = [address, '--backup-key-file', source.keyFile];
    const restore = async () => {
      await startReceiver(t, receiver);
      const command = [
        process.execPath,
        mainProgram,
        'backup',
        'restore',
        receiver.name,
        '--into',
        '/',
        '--from',
        ...place,
      ];
      return { command, pools: [receiver], folder: receiver.at() };
    };
    return { command: await ostrakaTo(t, site, ...place), pools: [source], restore };
  },
  async restic(t, { source, minio, tree }) {
    removeLater(t, storedAt(minio, `restic-${tree}`));
    const repository = [
      '--repo',
      `s3:${endpointOf(minio)}/${BUCKET}/restic-${tree}`,
      '--password-file',
      source.keyFile,
    ];
    const common = ['--quiet', ...repository, '--cache-dir', source.scratch('restic-cache')];
    await run('restic', [...common, 'init'], { env: source.env });
    const target = source.scratch('restored');
    removeLater(t, target);
    // A pool has made its files durable when the restore ends, so restic's are synced too.
    const command = [
      'sh',
      '-c',
      '"$@" --target "$0" && sync -f "$0"',
      target,
      'restic',
      ...common,
      'restore',
      'latest',
    ];
    const restore = async () => ({ command, pools: [], folder: join(target, source.scratch(tree)) });
    return { command: ['restic', ...common, 'backup', source.scratch(tree)], pools: [], restore };
  },
};

export interface BackupSample {
  readonly step: string;
  readonly tool: string;
  readonly seconds: number;
  /** Both directions, with the headers of TCP and IP. */
  readonly linkBytes: number;
  /** Null for a first copy and a restore. */
  readonly changedBytes: number | null;
  /**
   * The peak resident memory of the command's largest process, and of the sender's and the receiver's daemon if they
   * take part.
   */
  readonly peakBytes: readonly number[];
}

async function linkBytes(): Promise<number> {
  return Number(/^\s*lo:\s*(\d+)/m.exec(await readFile('/proc/net/dev', 'utf8'))?.[1]);
}

async function measure(
  { source }: Site,
  { command, pools }: Copier,
): Promise<Pick<BackupSample, 'seconds' | 'linkBytes' | 'peakBytes'>> {
  await source.ostraka(['sync', source.name], { limitMs: LIMIT_MS });
  await run('sync', ['-f', source.root], { limitMs: LIMIT_MS });
  // This makes the peak begin again at the present size.
  for (const pool of pools) await writeFile(`/proc/${await pool.pid()}/clear_refs`, '5');
  const report = source.scratch('time');
  const before = await linkBytes();
  const start = performance.now();
  await run('/usr/bin/time', ['-f', '%M', '-o', report, ...command], {
    env: (pools[0] ?? source).env,
    limitMs: LIMIT_MS,
  });
  const measured = { seconds: (performance.now() - start) / 1000, linkBytes: (await linkBytes()) - before };
  const daemons = await Promise.all(pools.map(async (pool) => (await pool.memory()).peakBytes));
  return { ...measured, peakBytes: [Number(await readFile(report, 'utf8')) * 1024, ...daemons] };
}

async function measureTree(site: Site, tree: Tree, tools: readonly string[]): Promise<BackupSample[]> {
  const samples: BackupSample[] = [];
  const built = new Set<string>();
  for (const tool of tools) {
    // The peers read a plain directory, so that the mount does not slow them down.
    const folder = tool.startsWith('ostraka') ? site.source.at(site.tree) : site.source.scratch(site.tree);
    if (!built.has(folder)) {
      say(`building ${folder}`);
      await mkdir(folder, { recursive: true });
      tree.build(folder);
      built.add(folder);
    }
    await withTeardown(async (t) => {
      const copier = await chosen(TOOLS, tool)(t, site);
      say(`${tool}: ${tree.titles[0]}`);
      samples.push({ step: tree.titles[0], tool, changedBytes: null, ...(await measure(site, copier)) });
      await sleep(TIME_STEP_MS);
      tree.change(folder);
      say(`${tool}: ${tree.titles[1]}`);
      const sample = { step: tree.titles[1], tool, changedBytes: tree.changedBytes, ...(await measure(site, copier)) };
      if (sample.linkBytes < tree.changedBytes) throw new Error(`${tool} has sent less than what was changed`);
      samples.push(sample);
      const restorer = await copier.restore?.();
      if (restorer === undefined) return;
      say(`${tool}: ${tree.titles[2]}`);
      samples.push({ step: tree.titles[2], tool, changedBytes: null, ...(await measure(site, restorer)) });
      await run('cmp', [tree.lastFile(folder), tree.lastFile(restorer.folder)], { limitMs: LIMIT_MS });
    });
  }
  await rm(site.source.scratch(site.tree), { recursive: true, force: true });
  return samples;
}

function chosen<T>(all: Readonly<Record<string, T>>, name: string): T {
  const found = Object.hasOwn(all, name) ? all[name] : undefined;
  if (found === undefined) throw new Error(`"${name}" is none of ${Object.keys(all).join(', ')}`);
  return found;
}

function tableOf(step: string, samples: readonly BackupSample[]): string {
  const rows = samples.map(({ tool, seconds, linkBytes: bytes, changedBytes, peakBytes }) => {
    const against = (peer: string): string => {
      const other = samples.find((sample) => sample.tool === peer);
      return other === undefined || !tool.startsWith('ostraka') ? '' : (other.seconds / seconds).toFixed(2);
    };
    const memory = [0, 1, 2].map((at) => (peakBytes[at] === undefined ? '' : formatBytes(peakBytes[at])));
    const perChanged = changedBytes === null ? '' : (bytes / changedBytes).toFixed(2);
    return [tool, seconds.toFixed(2), against('rsync'), against('restic'), formatBytes(bytes), perChanged, ...memory];
  });
  return markdownTable(
    [step, 'seconds', '× rsync', '× restic', 'traffic', '÷ changed', 'command', 'daemon', 'other daemon'],
    rows,
  );
}

/** It is saved after each part, so that a failure in a later one does not lose it. */
interface Results {
  readonly samples: BackupSample[];
  readonly local: LocalSample[];
}

async function save(results: Results): Promise<void> {
  const report = { when: new Date().toISOString(), ...results };
  await mkdir(dirname(options.json), { recursive: true });
  await writeFile(options.json, `${JSON.stringify(report, undefined, 2)}\n`);
}

function removePeerVariables({ env }: TestPool): void {
  for (const name of Object.keys(env)) {
    if (/^(AWS|RESTIC)_/.test(name)) env[name] = undefined;
  }
}

async function startSource(source: TestPool): Promise<void> {
  await writeFile(source.keyFile, randomBytes(32).toString('hex'), { mode: 0o600 });
  await mkdir(source.scratch(), { recursive: true });
  await source.mount();
}

async function compareLocally(t: Teardown, results: Results): Promise<void> {
  const source = await TestPool.create(t, { name: 'source' });
  removePeerVariables(source);
  await startSource(source);
  const samples = await measureLocal(source, { rounds, randomFileMiB, smallFiles: options['small-files'], say });
  results.local.push(...samples);
  process.stdout.write(`${localTable(samples)}\n`);
  await save(results);
}

async function compareOverNetwork(
  t: Teardown,
  trees: readonly string[],
  tools: readonly string[],
  results: Results,
): Promise<void> {
  const lacking = lacksSshd || lacksS3Program('minio');
  if (lacking !== false) throw new Error(lacking);
  const source = await TestPool.create(t, { name: 'source' });
  const receiver = await TestPool.create(t, { name: 'receiver', raw: true });
  const minio = await Peer.create(t);
  await minio.spawnMinio(minio.place.disks[0] ?? '');
  (await minio.client()).close();
  const { accessKeyId, secretAccessKey } = minio.credentials;
  for (const pool of [source, receiver]) {
    removePeerVariables(pool);
    Object.assign(pool.env, {
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
      AWS_EC2_METADATA_DISABLED: 'true',
    });
  }
  (await TestSshd.start(t, receiver.env)).admit(source.env);
  await startSource(source);
  const { samples } = results;
  for (const name of trees) {
    const tree = chosen(TREES, name);
    samples.push(...(await measureTree({ source, receiver, minio, tree: name }, tree, tools)));
    for (const title of tree.titles) {
      process.stdout.write(
        `${tableOf(
          title,
          samples.filter(({ step }) => step === title),
        )}\n`,
      );
    }
    await save(results);
  }
}

async function main(): Promise<void> {
  const parts = options.only.split(',');
  const trees = parts.filter((name) => name !== 'local');
  const tools = options.tools.split(',');
  for (const name of parts) chosen<unknown>({ ...TREES, local: true }, name);
  for (const name of tools) chosen(TOOLS, name);
  await run('ip', ['link', 'set', 'lo', 'up']);
  const results: Results = { samples: [], local: [] };
  if (trees.length > 0) await withTeardown((t) => compareOverNetwork(t, trees, tools, results));
  if (parts.includes('local')) await withTeardown((t) => compareLocally(t, results));
}

if (process.geteuid?.() !== 0) throw new Error('the benchmark mounts, and makes a network namespace: it needs root');
if (options.isolated) {
  await main();
} else {
  process.exitCode =
    spawnSync('unshare', ['--net', process.execPath, ...process.argv.slice(1), '--isolated'], { stdio: 'inherit' })
      .status ?? 1;
}
