/**
 * The contents of a simulated disk: its tree of directories and files, the durable part of that tree, its capacity, and
 * the faults that a test injects. It outlives the handles (`SimulatedDisk`) that are opened on it. Its operations are
 * synchronous, and disk.ts decides when they run. Syncing a directory makes only its names durable, and syncing a file
 * only its contents.
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { crashOnBug, OperatingError, type ErrnoName } from '../../../src/base/errors.js';
import type { Uuid } from '../../../src/base/data/ids.js';
import { SimulatedFile, type Survival } from './file.js';

export type OperationKind =
  | 'open'
  | 'close'
  | 'read'
  | 'write'
  | 'sync'
  | 'size'
  | 'preallocate'
  | 'punch'
  | 'list'
  | 'makeDirectory'
  | 'syncDirectory'
  | 'unlink'
  | 'rename'
  | 'capacity'
  | 'syncAll'
  | 'probe';

/** The calls that the simulation makes fail at random. */
export const FAILING_KINDS: readonly OperationKind[] = [
  'open',
  'read',
  'write',
  'sync',
  'size',
  'preallocate',
  'punch',
  'list',
  'makeDirectory',
  'syncDirectory',
  'unlink',
  'rename',
  'capacity',
  'syncAll',
  'probe',
];

/** A change of names that is not durable yet. A rename between two directories stands in both lists. */
interface NameChange {
  readonly path: string;
  settled: boolean;
  readonly apply: () => void;
}

class SimulatedDirectory {
  readonly kind = 'directory';
  entries = new Map<string, SimulatedNode>();
  readonly durable = new Map<string, SimulatedNode>();
  unsynced: NameChange[] = [];
}

type SimulatedNode = SimulatedFile | SimulatedDirectory;

/** Next calls of this kind (on paths that contain `path`) fail. */
interface Fault {
  readonly kind: OperationKind;
  readonly code: ErrnoName;
  readonly path: string;
  count: number;
}

/** A write that goes astray. lost: reported as done, never done; misdirected: done `shiftBytes` further on. */
interface StrayWrite {
  readonly kind: 'lost' | 'misdirected';
  readonly path: string;
  readonly shiftBytes: number;
}

/** What a read-only file system refuses in any case. */
const changing: ReadonlySet<OperationKind> = new Set(['write', 'preallocate', 'punch', 'unlink', 'rename']);

export interface MediumOptions {
  /** The default is 64 GiB. */
  readonly capacityBytes?: number;
  readonly id: Uuid;
}

export class SimulatedMedium {
  readonly id: Uuid;
  /** A test may change the capacity at any time. A value below the used space makes the disk full. */
  capacityBytes: number;
  /** The disk's file system cannot preallocate, and frees only entire files. */
  wholeFiles = false;
  /** Calls fail with ENODEV while true. */
  gone = false;
  /** While this is true, calls that would change the disk fail with EROFS. */
  readOnly = false;
  /** While this is set, calls whose path contains it do not complete. An empty string stalls all calls. */
  stalledPath: string | undefined;
  #root = new SimulatedDirectory();
  /** The source of the random choices in faults. */
  readonly random: Random;
  #faults: Fault[] = [];
  #strays: StrayWrite[] = [];
  #badSectors: { readonly path: string; readonly from: number; readonly to: number }[] = [];

  constructor(random: Random, options: MediumOptions) {
    this.random = random;
    this.id = options.id;
    this.capacityBytes = options.capacityBytes ?? 64 * 2 ** 30;
  }

  // Faults

  /** The next `count` calls of `kind` on paths that contain `path` fail with `code`. */
  failNext(kind: OperationKind, code: ErrnoName, count = 1, path = ''): void {
    this.#faults.push({ kind, code, count, path });
  }

  /** The next write on a path that contains `path` is reported as done but is not. */
  loseNextWrite(path = ''): void {
    this.#strays.push({ kind: 'lost', path, shiftBytes: 0 });
  }

  /** The next write on a path that contains `path` lands `shiftBytes` (may be negative) from where it should. */
  misdirectNextWrite(shiftBytes: number, path = ''): void {
    this.#strays.push({ kind: 'misdirected', path, shiftBytes });
  }

  /** Flips bit 0 … 7 of a byte that was written. */
  flip(path: string, offset: number, bit = 0): void {
    this.file(path).flip(offset, bit);
  }

  /** Makes every later read of this range of a file fail with EIO. */
  damageSectors(path: string, offset: number, bytes: number): void {
    this.#badSectors.push({ path, from: offset, to: offset + bytes });
  }

  /** Throws if there are damaged sectors in the range. */
  checkSectors(path: string, offset: number, bytes: number): void {
    if (this.#badSectors.some((bad) => bad.path === path && bad.from < offset + bytes && bad.to > offset)) {
      throw this.#error('EIO', 'a sector cannot be read', path);
    }
  }

  clearFaults(): void {
    this.#faults = [];
    this.#strays = [];
    this.#badSectors = [];
  }

  /** Throws while the file system is read-only. */
  checkWritable(path: string): void {
    if (this.readOnly) throw this.#error('EROFS', 'read-only file system', path);
  }

  /** Throws if a fault is due for this call. */
  checkFault(kind: OperationKind, path: string): void {
    if (this.gone) throw this.#error('ENODEV', 'the disk is gone', path);
    if (changing.has(kind)) this.checkWritable(path);
    const fault = this.#faults.find((f) => f.kind === kind && path.includes(f.path));
    if (!fault) return;
    fault.count--;
    if (fault.count <= 0) this.#faults.splice(this.#faults.indexOf(fault), 1);
    throw this.#error(fault.code, `injected ${fault.code} in ${kind}`, path);
  }

  // Files

  /** Returns the file at `path`, or throws ENOENT or EISDIR. */
  file(path: string): SimulatedFile {
    const node = this.#find(path);
    if (node.kind !== 'file') throw this.#error('EISDIR', 'is a directory', path);
    return node;
  }

  has(path: string): boolean {
    try {
      this.#find(path);
      return true;
    } catch (thrown) {
      crashOnBug(thrown);
      return false;
    }
  }

  create(path: string): SimulatedFile {
    const [parent, name] = this.#parent(path);
    if (parent.entries.has(name)) throw this.#error('EEXIST', 'exists already', path);
    const file = new SimulatedFile();
    this.#link(parent, name, file, path);
    return file;
  }

  write(file: SimulatedFile, path: string, offset: number, buffers: readonly Uint8Array[]): void {
    let data: Uint8Array = Buffer.concat(buffers);
    const stray = this.#strays.find((s) => path.includes(s.path));
    if (stray) {
      this.#strays.splice(this.#strays.indexOf(stray), 1);
      if (stray.kind === 'lost') return;
      offset = Math.max(0, offset + stray.shiftBytes);
    }
    const wanted = data.length;
    const room = Math.max(0, this.capacityBytes - this.usedBytes());
    // A full disk takes a part of the write.
    while (data.length > 0 && file.missingBytes(offset, data.length) > room) {
      data = data.subarray(0, Math.floor(data.length / 2));
    }
    file.write(offset, data);
    if (data.length < wanted) throw this.#error('ENOSPC', 'no space left on disk', path);
  }

  preallocate(file: SimulatedFile, path: string, offset: number, bytes: number): void {
    if (file.missingBytes(offset, bytes) > this.capacityBytes - this.usedBytes()) {
      throw this.#error('ENOSPC', 'no space left on disk', path);
    }
    file.allocate(offset, bytes);
  }

  /** Simulates a failed sync. Some data reaches the disk, and none stays dirty. */
  failSync(file: SimulatedFile, path: string): void {
    file.failSync(randomSurvival(this.random), '', path);
  }

  // Names

  list(path: string): string[] {
    return [...this.#directory(path).entries.keys()];
  }

  makeDirectory(path: string): void {
    if (path === '') return;
    const [parent, name] = this.#parent(path);
    const there = parent.entries.get(name);
    if (there?.kind === 'directory') return;
    if (there) throw this.#error('EEXIST', 'exists already and is a file', path);
    this.checkWritable(path);
    this.#link(parent, name, new SimulatedDirectory(), path);
  }

  unlink(path: string): void {
    const [parent, name] = this.#parent(path);
    const node = parent.entries.get(name);
    if (!node) throw this.#error('ENOENT', 'no such file', path);
    if (node.kind === 'directory') throw this.#error('EISDIR', 'is a directory', path);
    parent.entries.delete(name);
    node.nameless = true;
    parent.unsynced.push({ path, settled: false, apply: () => void parent.durable.delete(name) });
  }

  rename(from: string, to: string): void {
    const [source, oldName] = this.#parent(from);
    const [target, newName] = this.#parent(to);
    const node = source.entries.get(oldName);
    if (!node) throw this.#error('ENOENT', 'no such file', from);
    const replaced = target.entries.get(newName);
    if (replaced?.kind === 'directory') throw this.#error('EISDIR', 'is a directory', to);
    if (source === target && oldName === newName) return;
    if (replaced !== undefined) replaced.nameless = true;
    source.entries.delete(oldName);
    target.entries.set(newName, node);
    const change: NameChange = {
      path: to,
      settled: false,
      apply: () => {
        if (source.durable.get(oldName) === node) source.durable.delete(oldName);
        target.durable.set(newName, node);
      },
    };
    source.unsynced.push(change);
    if (target !== source) target.unsynced.push(change);
  }

  syncDirectory(path: string): void {
    this.#syncNames(this.#directory(path));
  }

  syncAll(): void {
    const visit = (directory: SimulatedDirectory): void => {
      this.#syncNames(directory);
      for (const node of directory.entries.values()) {
        if (node.kind === 'file') node.sync();
        else visit(node);
      }
    };
    visit(this.#root);
  }

  usedBytes(): number {
    const sum = (directory: SimulatedDirectory): number => {
      let bytes = 0;
      for (const node of directory.entries.values()) bytes += node.kind === 'file' ? node.allocatedBytes : sum(node);
      return bytes;
    };
    return sum(this.#root);
  }

  /** Returns the paths of all files. */
  paths(): string[] {
    const found: string[] = [];
    const visit = (directory: SimulatedDirectory, prefix: string): void => {
      for (const [name, node] of directory.entries) {
        if (node.kind === 'file') found.push(prefix + name);
        else visit(node, `${prefix}${name}/`);
      }
    };
    visit(this.#root, '');
    return found.sort();
  }

  /**
   * Returns a disk in the same state but without faults, for tests that continue from one state in many ways. Each name
   * that is not durable becomes one pending change.
   */
  copy(): SimulatedMedium {
    const copy = new SimulatedMedium(this.random, { capacityBytes: this.capacityBytes, id: this.id });
    copy.gone = this.gone;
    const nodes = new Map<SimulatedNode, SimulatedNode>();
    const copyNode = (node: SimulatedNode): SimulatedNode => {
      const there = nodes.get(node);
      if (there) return there;
      if (node.kind === 'file') {
        const file = node.copy();
        nodes.set(node, file);
        return file;
      }
      const directory = new SimulatedDirectory();
      nodes.set(node, directory);
      for (const [name, child] of node.entries) directory.entries.set(name, copyNode(child));
      for (const [name, child] of node.durable) directory.durable.set(name, copyNode(child));
      for (const name of new Set([...node.entries.keys(), ...node.durable.keys()])) {
        const now = directory.entries.get(name);
        if (now === directory.durable.get(name)) continue;
        const apply = (): void => void (now ? directory.durable.set(name, now) : directory.durable.delete(name));
        directory.unsynced.push({ path: name, settled: false, apply });
      }
      return directory;
    };
    const root = copyNode(this.#root);
    if (root.kind === 'directory') copy.#root = root;
    return copy;
  }

  /** Removes everything, as creating a new file system would. */
  wipe(): void {
    this.#root = new SimulatedDirectory();
  }

  /** Cuts the power. `survival` decides which unsynced changes survive. */
  settle(survival: Survival, disk: string): void {
    const settleDirectory = (directory: SimulatedDirectory, prefix: string): void => {
      for (const change of directory.unsynced) {
        if (change.settled) continue;
        change.settled = true;
        if (survival({ kind: 'name', disk, path: change.path, sectors: 1 })(0)) change.apply();
      }
      directory.unsynced = [];
      // Both what was seen and what survives: a name moved to another directory is settled there.
      for (const [name, node] of new Map([...directory.entries, ...directory.durable])) {
        if (node.kind === 'directory') settleDirectory(node, `${prefix}${name}/`);
      }
    };
    const settleFiles = (directory: SimulatedDirectory, prefix: string): void => {
      directory.entries = new Map(directory.durable);
      for (const [name, node] of directory.entries) {
        if (node.kind === 'file') node.settle(survival, disk, prefix + name);
        else settleFiles(node, `${prefix}${name}/`);
      }
    };
    settleDirectory(this.#root, '');
    settleFiles(this.#root, '');
  }

  #syncNames(directory: SimulatedDirectory): void {
    for (const change of directory.unsynced) {
      if (!change.settled) change.apply();
      change.settled = true;
    }
    directory.unsynced = [];
  }

  #link(parent: SimulatedDirectory, name: string, node: SimulatedNode, path: string): void {
    parent.entries.set(name, node);
    parent.unsynced.push({ path, settled: false, apply: () => void parent.durable.set(name, node) });
  }

  #find(path: string): SimulatedNode {
    let node: SimulatedNode = this.#root;
    for (const name of path === '' ? [] : path.split('/')) {
      assert(name !== '' && name !== '.' && name !== '..', `not a path within a disk: ${path}`);
      if (node.kind === 'file') throw this.#error('ENOTDIR', 'not a directory', path);
      const next: SimulatedNode | undefined = node.entries.get(name);
      if (!next) throw this.#error('ENOENT', 'no such file or directory', path);
      node = next;
    }
    return node;
  }

  #directory(path: string): SimulatedDirectory {
    const node = this.#find(path);
    if (node.kind !== 'directory') throw this.#error('ENOTDIR', 'not a directory', path);
    return node;
  }

  #parent(path: string): [SimulatedDirectory, string] {
    const parts = path.split('/');
    const lastPart = parts.pop();
    const name = must(lastPart, 'split gives one part at least');
    assert(name !== '' && name !== '.' && name !== '..', `not a path of a file within a disk: ${path}`);
    return [this.#directory(parts.join('/')), name];
  }

  #error(code: ErrnoName, message: string, path: string): OperatingError {
    return new OperatingError(code, message, { path });
  }
}

/**
 * Chooses at random what survives a power cut. One time in four nothing unsynced survives, and one time in four
 * everything does. Otherwise each change independently keeps none, all, a prefix or any subset of its sectors.
 */
export function randomSurvival(random: Random): Survival {
  const whole = random.below(4);
  return ({ sectors }) => {
    if (whole < 2) return () => whole === 1;
    const mode = random.below(4);
    if (mode < 2) return () => mode === 1;
    const prefix = random.below(sectors + 1);
    return (sector) => (mode === 2 ? sector < prefix : random.below(2) === 1);
  };
}
