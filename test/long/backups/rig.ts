/**
 * Two pools and a backup for the fault tests. The second pool is the target over ssh, or gets the restores from MinIO.
 */
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Test } from 'tap';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { must } from '../../../src/base/assert.js';
import { inParallel } from '../../../src/base/async/in-parallel.js';
import { MiB } from '../../../src/base/limits.js';
import type { CopiesReport } from '../../../src/copies/backup/common/backup-report.js';
import type { BackupRunResult as Ran } from '../../../src/copies/backup/common/results.js';
import { TestStore, type StoreOptions } from '../../data/disk/s3/test-store.js';
import { lacksSshd, TestSshd, type SshdOptions } from '../../copies/backup/ssh/sshd.js';
import { pidsOf } from '../../support/janitor.js';
import { lacking, shell } from '../../support/place.js';
import { sleep, TestPool, until, type PoolOptions } from '../../support/pool.js';
import type { RunResult } from '../../support/run.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { describeTree, differences } from '../../support/tree.js';

export const KINDS = ['ssh', 'store'] as const;
export type Kind = (typeof KINDS)[number];

/** The name of the backup, of the mirror's directory, and of the prefix in the store. */
export const COPY = 'copy';
/** The reason to skip a test, or false. */
export const skip = (await lacking()) || lacksSshd || lacksS3Program('minio');

const LIMIT_MS = 600_000;

export interface PairOptions {
  readonly source?: PoolOptions;
  readonly other?: PoolOptions;
  readonly sshd?: SshdOptions;
  readonly store?: StoreOptions;
}

/** Asks the daemon itself, because a command is too slow to catch a state that passes. */
export async function copiesOf(pool: TestPool): Promise<CopiesReport> {
  const client = must(await ControlClient.connect(join(pool.root, 'run', `${pool.name}.sock`)), 'the daemon runs');
  return client.request({ verb: 'backup-list' }).finally(() => client.close());
}

/** Polls while a command runs. Returns false if the command has ended before the condition held. */
export async function reaches(
  command: Promise<unknown>,
  condition: () => Promise<boolean>,
  everyMs = 50,
): Promise<boolean> {
  const state = { hasEnded: false };
  const end = (): boolean => (state.hasEnded = true);
  void command.then(end, end);
  for (; !state.hasEnded; await sleep(everyMs)) {
    if (await condition()) return true;
  }
  return false;
}

export async function isApplying(pool: TestPool): Promise<boolean> {
  return (await copiesOf(pool)).replicas.some(({ transfer }) => transfer === 'applying');
}

export async function snapshotsOf(pool: TestPool): Promise<string[]> {
  const { stdout } = await pool.ostraka(['snapshot', 'list', pool.name, '--json']);
  return (JSON.parse(stdout) as { name: string }[]).map(({ name }) => name);
}

/** Returns the processes of these folders whose command line matches. */
export async function processesOf(folders: readonly string[], pattern: RegExp): Promise<number[]> {
  const found: number[] = [];
  for (const pid of await pidsOf(folders)) {
    const commandLine = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    if (pattern.test(commandLine.replaceAll('\0', ' '))) {
      found.push(pid);
    }
  }
  return found;
}

/** Writes `count` small files that all hold the same text. */
export async function writeMany(directory: string, count: number, text: string): Promise<void> {
  await mkdir(directory, { recursive: true });
  await inParallel([...Array(count).keys()], 4, (number) => writeFile(join(directory, String(number)), text));
}

export async function isClean(t: Test, pool: TestPool): Promise<void> {
  const { code, stdout } = await pool.ostraka(['check', pool.name], { mayFail: true, limitMs: LIMIT_MS });
  t.equal(code, 0, `check finds nothing in ${pool.name}`, { stdout });
  t.notMatch((await pool.daemonLog()).join('\n'), /"msg":"internal error/);
}

/** Deletes all that a user can see. Whatever then still takes up space is stranded. */
async function strandsNothing(t: Test, pool: TestPool): Promise<void> {
  for (const { path } of (await copiesOf(pool)).replicas) await pool.ostraka(['backup', 'promote', pool.name, path]);
  for (const name of await snapshotsOf(pool)) await pool.ostraka(['snapshot', 'delete', pool.name, name]);
  for (const name of await readdir(pool.mountpoint)) await rm(pool.at(name), { recursive: true });
  const isEmpty = async (): Promise<boolean> => {
    const { used_bytes: bytes, objects } = await pool.status();
    if (bytes > 0 || objects > 1) throw new Error(`${bytes} bytes in ${objects} inodes`);
    // Freed records are holes, and an open segment has a preallocated tail. Both read as zeros.
    const { stdout } = await shell('find "$@" -name "*.seg" -exec cat {} + | tr -d "\\0" | wc -c', pool.disks);
    return Number(stdout) < MiB || Promise.reject(new Error(`${stdout.trim()} bytes of shards`));
  };
  await t.resolves(until('all space is free', isEmpty, 120_000), `${pool.name} has nothing stranded`);
}

export class Pair {
  /** The restores that have succeeded. */
  #restores = 0;

  private constructor(
    readonly source: TestPool,
    readonly other: TestPool,
    private readonly target: TestSshd | TestStore,
    /** The target's address, and its key. */
    private readonly access: readonly string[],
  ) {}

  /** Mounts both pools, and defines the backup. */
  static async create(t: Test, kind: Kind, options: PairOptions = {}): Promise<Pair> {
    const [source, other] = await Promise.all([
      TestPool.create(t, { name: 'photos', disks: 3, ...options.source }),
      TestPool.create(t, { name: 'tank', disks: 3, ...options.other }),
    ]);
    let pair: Pair;
    if (kind === 'ssh') {
      const sshd = await TestSshd.start(t, other.env, options.sshd);
      sshd.admit(source.env);
      pair = new Pair(source, other, sshd, [`ssh://${TestSshd.HOST}/${other.name}/${COPY}`]);
    } else {
      const store = await TestStore.create(t, { ...options.store, kind: 'minio' });
      await writeFile(join(store.folder, 'key'), 'the key of the backup under test', { mode: 0o600 });
      pair = new Pair(source, other, store, [store.address(COPY), '--backup-key-file', join(store.folder, 'key')]);
    }
    await Promise.all([source.mount(), other.mount()]);
    await pair.define();
    return pair;
  }

  get sshd(): TestSshd {
    return must(this.target instanceof TestSshd ? this.target : undefined, 'the target is a pool');
  }

  get store(): TestStore {
    return must(this.target instanceof TestStore ? this.target : undefined, 'the target is a store');
  }

  /** Defines the backup again, with these options. */
  async define(...options: readonly string[]): Promise<void> {
    await this.source.ostraka([
      'backup',
      'add',
      this.source.name,
      COPY,
      '--replace',
      // The tests replace most files, and expect only the base to stay.
      '--no-change-guard',
      '--to',
      ...this.access,
      ...options,
    ]);
  }

  /** Runs the backup, which may fail. */
  attempt(): Promise<RunResult> {
    return this.source.ostraka(['backup', 'run', this.source.name, COPY, '--json'], {
      mayFail: true,
      limitMs: LIMIT_MS,
    });
  }

  async run(): Promise<Ran> {
    return (await this.source.json(['backup', 'run', this.source.name, COPY])) as Ran;
  }

  /** The pool that gets a restore. It is not the one from which the restore reads. */
  get restorer(): TestPool {
    return this.target instanceof TestSshd ? this.source : this.other;
  }

  /** Restores the newest point into a directory of `restorer`. It may fail. */
  async restore(into: string, ...options: readonly string[]): Promise<RunResult> {
    const args = ['backup', 'restore', this.restorer.name, '--into', into, '--from', ...this.access, ...options];
    const result = await this.restorer.ostraka(args, { mayFail: true, limitMs: LIMIT_MS });
    if (result.code === 0) this.#restores++;
    return result;
  }

  /** Compares the newest point with a description, by default that of the source. */
  async hasCopy(t: Test, wanted?: ReadonlyMap<string, string>): Promise<void> {
    const into = this.target instanceof TestSshd ? COPY : `restored${this.#restores}`;
    // A restore takes a point that is far smaller than an earlier one only on request.
    if (into !== COPY) t.match(await this.restore(into, '--at', 'latest'), { code: 0 });
    t.same(
      differences(wanted ?? (await describeTree(this.source.mountpoint)), await describeTree(this.other.at(into))),
      [],
      'the copy is equal',
    );
  }

  async storedBytes(): Promise<number> {
    return [...(await this.store.objects()).values()].reduce((sum, bytes) => sum + bytes, 0);
  }

  /** Follows a successful run, and empties both pools. @param exact the restores into the source with --exact */
  async leavesNothing(t: Test, exact = 0): Promise<void> {
    const { source, other, target } = this;
    t.match(
      await source.json(['backup', 'check', source.name, COPY]),
      { problems: { length: 0 } },
      'the backup restores',
    );
    t.match((await copiesOf(source)).backups, [{ last_failure: null, running: null }]);
    t.equal((await snapshotsOf(source)).length, 1 + exact, 'the source keeps only the base');
    t.notMatch((await snapshotsOf(other)).join(), /receiv/, 'no snapshot of a publication is left');
    t.same(
      (await copiesOf(other)).replicas.filter(({ transfer }) => transfer !== null),
      [],
    );
    const sessions = (): Promise<number[]> => processesOf([target.folder], /backup serve/);
    await t.resolves(
      until('the sessions have ended', async () => (await sessions()).length === 0),
      'no process is left',
    );
    await Promise.all([source, other].map((pool) => isClean(t, pool).then(() => strandsNothing(t, pool))));
  }
}
