/**
 * Defines the Ostraka subjects, with a 4+2 code on six disks: this checkout, another checkout, and a pool with two
 * disks missing from the start. It also defines a null file system on Ostraka's FUSE channel.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { must } from '../../../src/base/assert.js';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { KEEP_CODE_FLAGS } from '../../../src/pool/process/launch.js';
import { resolveUserFolders, poolPaths } from '../../../src/pool/config/folders.js';
import { forgetJournals } from '../../support/janitor.js';
import { mainProgram, until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { programOf } from '../checkout.js';
import { LoopDisks } from './loop-disks.js';
import { MountedSubject, unmount, type Site } from './subject.js';

export interface OstrakaOptions {
  readonly name: string;
  /** Another checkout's folder, built. */
  readonly checkout?: string;
  /** Two disks are away before anything is written. */
  readonly degraded?: boolean;
  /** The pool has SNAPSHOTS snapshots, and takes a new one before each group of steps, or before each step. */
  readonly snapshots?: 'group' | 'step';
  readonly encrypted?: boolean;
  /** Such as `dedup=on`. */
  readonly setting?: string;
}

const SNAPSHOTS = 100;
/** The collector frees the data of deleted snapshots within this time. */
const FREEING_MS = 3000;

export class Ostraka extends MountedSubject {
  readonly name: string;
  readonly about: string;
  readonly #main: string;
  readonly #degraded: boolean;
  readonly #disks: LoopDisks;
  readonly #snapshots: OstrakaOptions['snapshots'];
  readonly #encrypted: boolean;
  readonly #setting: string | undefined;
  /** The snapshots that were taken during the current group. */
  readonly #recent: string[] = [];

  constructor(site: Site, options: OstrakaOptions) {
    super(site);
    this.name = options.name;
    this.#degraded = options.degraded === true;
    this.#snapshots = options.snapshots;
    this.#encrypted = options.encrypted === true;
    this.#setting = options.setting;
    this.#main = options.checkout === undefined ? mainProgram : programOf(options.checkout);
    const where = site.folders ? 'six folders of one disk' : 'six ext4 disks';
    this.about = `Ostraka 4+2 on ${where}${this.#degraded ? ', two of them missing' : ''}${options.checkout === undefined ? '' : ` (${options.checkout})`}`;
    if (this.#snapshots !== undefined) {
      this.about += `, with ${SNAPSHOTS} snapshots and a new one before each ${this.#snapshots}`;
    }
    if (this.#encrypted) this.about += ', encrypted';
    if (this.#setting !== undefined) this.about += `, with ${this.#setting}`;
    this.#disks = new LoopDisks(site);
  }

  async missing(): Promise<string | undefined> {
    return (await run('test', ['-f', this.#main], { mayFail: true })).code === 0
      ? undefined
      : `there is no ${this.#main}`;
  }

  #ostraka(...args: readonly string[]): Promise<RunResult> {
    return run(process.execPath, [this.#main, ...args], { env: this.environment, limitMs: 300_000 });
  }

  protected override get environment(): NodeJS.ProcessEnv {
    const { root } = this.site;
    const places = {
      OSTRAKA_CONFIG_DIR: join(root, 'config'),
      OSTRAKA_STATE_DIR: join(root, 'state'),
      OSTRAKA_RUN_DIR: join(root, 'run'),
    };
    return { ...super.environment, ...places, NO_COLOR: '1' };
  }

  async up(): Promise<void> {
    await mkdir(this.folder, { recursive: true });
    await this.#disks.attachExt4(6);
    const keyFile = join(this.site.root, 'key');
    if (this.#encrypted) await writeFile(keyFile, randomBytes(32), { mode: 0o600 });
    const encryption = this.#encrypted ? ['--encrypt', '--key-file', keyFile, '--remember-key-file'] : [];
    await this.#ostraka('init', 'bench', ...encryption, ...this.#disks.folders.flatMap((disk) => ['--disk', disk]));
    if (this.#setting !== undefined) await this.#ostraka('settings', 'bench', this.#setting);
    if (this.#degraded) await this.#removeTwo();
    await this.mountPool();
    if (this.#snapshots === undefined) return;
    await this.withDaemon(async (daemon) => {
      for (let at = 0; at < SNAPSHOTS; at++) {
        await writeFile(join(this.folder, 'changing'), `${at}`);
        await daemon.request({ verb: 'snapshot-create', name: `old${at}` });
      }
    });
  }

  async beforeStep(isFirstOfGroup: boolean): Promise<void> {
    if (this.#snapshots === undefined || (this.#snapshots === 'group' && !isFirstOfGroup)) return;
    // The disks could not hold the data of all earlier groups.
    if (isFirstOfGroup) {
      for (const name of this.#recent.splice(0)) await this.#ostraka('snapshot', 'delete', 'bench', name);
    }
    const name = `step${this.#recent.length}`;
    await this.#ostraka('snapshot', 'create', 'bench', name);
    this.#recent.push(name);
    if (isFirstOfGroup) await sleep(FREEING_MS);
  }

  async withDaemon(use: (daemon: ControlClient) => Promise<void>): Promise<void> {
    const { socket } = poolPaths(resolveUserFolders(this.environment, 0), 'bench');
    const daemon = must(await ControlClient.connect(socket), 'the pool is mounted');
    await use(daemon).finally(() => daemon.close());
  }

  async mountPool(): Promise<void> {
    await this.#ostraka('mount', 'bench', this.folder);
  }

  async unmountPool(): Promise<void> {
    await this.#ostraka('unmount', 'bench');
  }

  /** kill -9 of the daemon; its mount goes too. */
  async crash(): Promise<void> {
    await this.end('SIGKILL');
    await unmount(this.folder);
  }

  /** Where the disks are. */
  get diskFolders(): readonly string[] {
    return this.#disks.folders;
  }

  async #removeTwo(): Promise<void> {
    for (const i of [1, 4]) await this.#disks.remove(i);
  }

  async loseTwoDisks(): Promise<void> {
    await this.unmountPool();
    await this.#removeTwo();
    await this.mountPool();
  }

  async down(): Promise<void> {
    await run(process.execPath, [this.#main, 'unmount', 'bench'], {
      env: this.environment,
      mayFail: true,
      limitMs: 60_000,
    });
    await unmount(this.folder);
    await this.end('SIGKILL');
    await forgetJournals(join(this.site.root, 'config'));
    await this.#disks.detach();
    for (const name of ['config', 'state', 'run']) {
      await rm(join(this.site.root, name), { recursive: true, force: true });
    }
  }

  trim(): Promise<void> {
    return this.#disks.trim();
  }
}

export class NullFileSystem extends MountedSubject {
  readonly name = 'null';
  readonly about = 'a namespace in memory on our FUSE channel; large files keep no content';
  override readonly keepsContent = false;

  async missing(): Promise<string | undefined> {
    return undefined;
  }

  async up(): Promise<void> {
    const program = fileURLToPath(new URL('../null-fuse.js', import.meta.url));
    await this.start('null', process.execPath, [...KEEP_CODE_FLAGS, program, '--serve', this.folder]);
    await this.mounted();
    await until(
      'it answers',
      async () => (await run('stat', [this.folder], { mayFail: true, limitMs: 5000 })).code === 0,
    );
  }

  async down(): Promise<void> {
    await unmount(this.folder);
    await this.end();
  }

  async trim(): Promise<void> {}
}
