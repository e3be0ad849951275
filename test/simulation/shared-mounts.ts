/** Runs three mounts on a simulated leader that crashes, over links that fail, and checks what they see. */
import type { Socket } from 'node:net';
import { must } from '../../src/base/assert.js';
import { seededRandom, type Random } from '../../src/base/async/clock.js';
import { isErrno, OperatingError } from '../../src/base/errors.js';
import { MiB } from '../../src/base/limits.js';
import type { FileServer } from '../../src/cluster/files/leader/file-server.js';
import { MountRecord } from '../../src/cluster/files/mount/mount-record.js';
import type { RemoteNamespace } from '../../src/cluster/files/mount/remote-namespace.js';
import { connectMount, openFileServer } from '../cluster/files/local-leader.js';
import { O_APPEND, O_EXCL, type File } from '../cluster/files/partition.js';
import { O_RDWR, root, ROOT, writeFile } from '../engine/namespace/fixture.js';
import { checkAccounting } from './oracle.js';
import { expect } from './violation.js';
import { Link } from './world/links.js';
import { ProcessClock } from './world/virtual-time.js';
import { World } from './world/world.js';

const FAULTS = 12;
const LIMIT_MS = 300_000;
/** The first cut ends a lease, and the second also a session. */
const SHORT_CUT_MS = 9000;
const LONG_CUT_MS = 50_000;
const LOCK = { owner: 1n, start: 0n, end: 2n ** 63n - 1n, pid: 1, isFlock: false, isExclusive: true };

interface Host {
  readonly mount: RemoteNamespace;
  link?: Link;
  isCut: boolean;
  /** True if the host may have lost its session during the present operation. */
  mayFail: boolean;
}

export class SharedMounts {
  readonly world: World;
  /** What was acknowledged. */
  readonly records: string[] = [];
  readonly counts: number[] = [];
  names = 0;
  readonly #random: Random;
  readonly #clock: ProcessClock;
  readonly #hosts: Host[] = [];
  #server: FileServer | undefined;
  #log = 0;
  #counter = 0;
  #nextRecord = 0;
  readonly #winners = new Set<number>();
  #isEnding = false;

  constructor(seed: number) {
    this.world = new World({ disks: 4, code: { k: 2, m: 1 }, durability: 'interval' }, seed);
    this.#random = seededRandom(seed);
    this.#clock = new ProcessClock(this.world.time);
  }

  async run(): Promise<void> {
    const { world } = this;
    await world.create();
    const { namespace } = await world.start();
    this.#log = await world.within(writeFile(namespace, ROOT, 'log', Buffer.alloc(0)), LIMIT_MS, 'a create');
    this.#counter = await world.within(writeFile(namespace, ROOT, 'counter', Buffer.from('0')), LIMIT_MS, 'a create');
    await world.stop();
    await this.#lead();

    const working = Promise.all([0, 1, 2].map(() => this.#work(this.#addHost())));
    working.catch(() => (this.#isEnding = true));
    for (let fault = 0; fault < FAULTS && !this.#isEnding; fault++) {
      await world.time.pass(this.#random.below(6000));
      await this.#injectFault();
    }
    this.#isEnding = true;
    await world.within(working, LIMIT_MS, 'the last operation');

    await this.#crashLeader(true);
    await world.within(this.#checkEnd(), LIMIT_MS, 'the last read');
    await checkAccounting(world);
  }

  async #lead(): Promise<void> {
    const { world } = this;
    const pool = await world.start();
    const opening = openFileServer(pool.namespace, { clock: world.clockOf(pool), random: this.#random });
    this.#server = await world.within(opening, LIMIT_MS, 'loading the sessions');
  }

  #addHost(): Host {
    const attempt = async (): Promise<Socket> => {
      if (host.isCut || this.#server === undefined) throw new OperatingError('ENOTCONN', 'no leader answers');
      host.link = new Link(this.world.time, this.#random);
      this.#server.accept(host.link.server);
      return host.link.client;
    };
    const mount = connectMount('', { peers: { clock: this.#clock, attempt }, record: new MountRecord(this.#random) });
    const host: Host = { mount, isCut: false, mayFail: false };
    this.#hosts.push(host);
    return host;
  }

  async #injectFault(): Promise<void> {
    const host = must(this.#hosts[this.#random.below(this.#hosts.length)], 'a host');
    const faults = [
      () => this.#crashLeader(false),
      () => this.#crashLeader(true),
      async () => host.link?.server.destroy(),
      () => this.#cut(host, SHORT_CUT_MS),
      () => this.#cut(host, LONG_CUT_MS),
    ];
    await faults[this.#random.below(faults.length)]?.();
  }

  /** After a power cut, nothing tells the mounts that their connections have ended. */
  async #crashLeader(power: boolean): Promise<void> {
    this.#server = undefined;
    for (const { link } of this.#hosts) {
      if (link !== undefined) link.isSilent = true;
      if (!power) link?.reset();
    }
    this.world.crash(power);
    await this.#lead();
  }

  async #cut(host: Host, durationMs: number): Promise<void> {
    host.isCut = true;
    if (host.link !== undefined) host.link.isSilent = true;
    await this.world.time.pass(durationMs);
    host.mayFail ||= durationMs === LONG_CUT_MS;
    host.isCut = false;
    // Short cuts in a row must not add up to a long one.
    await this.world.time.pass(5000);
  }

  async #work(host: Host): Promise<void> {
    const operations = [this.#append, this.#claimName, this.#count, this.#look, this.#look];
    while (!this.#isEnding) {
      try {
        await operations[this.#random.below(operations.length)]?.call(this, host.mount);
      } catch (error) {
        if (!host.mayFail || !isErrno(error, 'EIO')) throw error;
        host.mayFail = false;
      }
      await this.#clock.sleep(this.#random.below(400));
    }
  }

  async #withFile<T>(mount: RemoteNamespace, ino: number, flags: number, use: (file: File) => Promise<T>): Promise<T> {
    const file: File = [ino, await mount.open(ino, flags, root)];
    try {
      return await use(file);
    } finally {
      await mount.release(...file);
    }
  }

  async #append(mount: RemoteNamespace): Promise<void> {
    this.#nextRecord++;
    const record = `${String(this.#nextRecord).padStart(7, '0')}\n`;
    await this.#withFile(mount, this.#log, O_RDWR | O_APPEND, async (file) => {
      await mount.write(...file, 0, Buffer.from(record), { ...root, appends: true });
      await mount.flush(...file);
    });
    this.records.push(record);
  }

  async #claimName(mount: RemoteNamespace): Promise<void> {
    const number = this.names;
    try {
      const { attributes, handle } = await mount.create(ROOT, `name-${number}`, 0o644, O_RDWR | O_EXCL, root);
      expect(!this.#winners.has(number), 'exactly once', () => `name-${number} has two creators`);
      this.#winners.add(number);
      await mount.release(attributes.ino, handle);
      this.names = Math.max(this.names, number + 1);
    } catch (error) {
      if (!isErrno(error, 'EEXIST')) throw error;
    }
  }

  async #count(mount: RemoteNamespace): Promise<void> {
    await this.#withFile(mount, this.#counter, O_RDWR, async (file) => {
      await mount.shared.setLock(file[0], { ...LOCK, handle: file[1], unlocks: false }, new AbortController().signal);
      try {
        const count = Number(await readText(mount, file)) + 1;
        await this.#clock.sleep(this.#random.below(300));
        await mount.write(...file, 0, Buffer.from(String(count)), root);
        await mount.flush(...file);
        expect(!this.counts.includes(count), 'one holder', () => `two mounts have counted to ${count}`);
        this.counts.push(count);
      } finally {
        await mount.shared.unlockAll(...file, LOCK.owner);
      }
    });
  }

  /** Also makes the mount cache that the next name is missing. */
  async #look(mount: RemoteNamespace): Promise<void> {
    const { names } = this;
    const leastBytes = this.records.join('').length;
    const { size } = await mount.getattr(this.#log);
    expect(size >= leastBytes, 'I11 coherence', () => `the log has ${size} bytes, but ${leastBytes} were acknowledged`);
    const last = await mount.lookup(ROOT, `name-${names - 1}`);
    expect(names === 0 || last !== undefined, 'I11 coherence', () => `name-${names - 1} is missing`);
    await mount.lookup(ROOT, `name-${names}`);
  }

  async #checkEnd(): Promise<void> {
    const { mount } = must(this.#hosts[0], 'a host');
    const log = await this.#withFile(mount, this.#log, O_RDWR, (file) => readText(mount, file));
    const lines = log.split(/(?<=\n)/);
    expect(new Set(lines).size === lines.length, 'exactly once', () => 'the log has a record twice');
    const lost = this.records.filter((record) => !lines.includes(record));
    expect(lost.length === 0, 'I4 durable', () => `the log lacks ${lost.join('')}`);
    const count = await this.#withFile(mount, this.#counter, O_RDWR, (file) => readText(mount, file));
    expect(Number(count) >= Math.max(...this.counts), 'I4 durable', () => `the counter has gone back to ${count}`);
    const unclaimed = await mount.lookup(ROOT, `name-${this.names}`);
    expect(unclaimed === undefined, 'exactly once', () => `name-${this.names} exists, but no create has succeeded`);
  }
}

async function readText(mount: RemoteNamespace, file: File): Promise<string> {
  const { pieces } = await mount.read(...file, 0, MiB);
  return Buffer.concat(pieces).toString('latin1');
}
