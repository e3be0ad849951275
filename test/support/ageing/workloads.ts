/** The ways in which an ageing history uses a pool. Each keeps the model in step with what it does. */
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import type { Drive, Written } from './drive.js';
import { contentOf, type Model, type Piece } from './model.js';

export interface Scene {
  readonly drive: Drive;
  readonly model: Model;
  readonly random: Random;
  /** The data that one step writes, roughly. */
  readonly stepBytes: number;
  /** Deletes data until the pool may take this much more. */
  makeRoom(bytes: number): Promise<void>;
}

export interface Workload {
  /** The data that it could delete. */
  readonly bytes: number;
  /** False while it must keep all of that. */
  readonly canShrink?: boolean;
  /** @param bytes the size of the workload's share of the pool */
  begin(bytes: number): Promise<void>;
  step(): Promise<void>;
  /** Deletes its least valuable data. */
  shrink(): Promise<void>;
}

/** Returns a size between two bounds, so that each doubling is equally likely. */
function sizeBetween(random: Random, least: number, most: number): number {
  return Math.floor(least * (most / least) ** (random.below(1000) / 1000));
}

const PAGE_BYTES = 4 * KiB;

/** A disk image, of which a guest overwrites 4 to 256 KiB at a time, anywhere. */
export class Image implements Workload {
  readonly bytes = 0;
  #pages = 0;

  constructor(private readonly scene: Scene) {}

  async begin(bytes: number): Promise<void> {
    const { drive, model } = this.scene;
    this.#pages = Math.floor(bytes / PAGE_BYTES);
    const pieces = Array.from({ length: this.#pages }, () => model.newPiece(PAGE_BYTES));
    await drive.create('image', contentOf(pieces));
    model.add('files', 'image', pieces);
  }

  async step(): Promise<void> {
    const { drive, model, random, stepBytes } = this.scene;
    // A snapshot keeps what is overwritten.
    if (model.snapshots.size > 0) await this.scene.makeRoom(stepBytes);
    const ranges: Written[] = [];
    for (let bytes = 0; bytes < stepBytes;) {
      const pages = Math.round(sizeBetween(random, PAGE_BYTES, Math.min(256 * KiB, stepBytes)) / PAGE_BYTES);
      const first = random.below(this.#pages - pages);
      const pieces = Array.from({ length: pages }, () => model.newPiece(PAGE_BYTES));
      for (const [at, piece] of pieces.entries()) model.replace('image', first + at, piece);
      ranges.push({ offset: first * PAGE_BYTES, data: contentOf(pieces) });
      bytes += pages * PAGE_BYTES;
    }
    await drive.overwrite('image', ranges);
  }

  shrink(): Promise<void> {
    throw new Error('an image cannot shrink');
  }
}

/** Mails of 1 to 128 KiB arrive, and random ones are deleted. */
export class Maildir implements Workload {
  bytes = 0;
  readonly #mails: { path: string; bytes: number }[] = [];
  #count = 0;

  constructor(private readonly scene: Scene) {}

  async begin(): Promise<void> {
    for (const path of ['mail', 'mail/tmp', 'mail/new']) await this.scene.drive.mkdir(path);
  }

  async step(): Promise<void> {
    const { drive, model, random, stepBytes } = this.scene;
    for (let bytes = 0; bytes < stepBytes;) {
      const piece = model.newPiece(sizeBetween(random, KiB, 128 * KiB));
      const name = String(this.#count);
      this.#count++;
      await this.scene.makeRoom(piece.data.length);
      await drive.create(`mail/tmp/${name}`, piece.data);
      await drive.rename(`mail/tmp/${name}`, `mail/new/${name}`);
      model.add('files', `mail/new/${name}`, [piece]);
      this.#mails.push({ path: `mail/new/${name}`, bytes: piece.data.length });
      this.bytes += piece.data.length;
      bytes += piece.data.length;
    }
  }

  async shrink(): Promise<void> {
    const { drive, model, random } = this.scene;
    const [taken] = this.#mails.splice(random.below(this.#mails.length), 1);
    const mail = must(taken, 'there is a mail');
    await drive.unlink(mail.path);
    model.remove('files', mail.path);
    this.bytes -= mail.bytes;
  }
}

/**
 * The share of the files that change between two generations, and of the workload's space that one generation takes.
 */
const CHANGED_SHARE = 0.2;
const TREE_SHARE = 0.4;

/**
 * Backups as `rsync --link-dest` makes them: each generation links the unchanged files of the last, and the oldest is
 * deleted.
 */
export class Generations implements Workload {
  bytes = 0;
  /** The files of the source, and the generation that has each. */
  readonly #tree: { piece: Piece; path: string }[] = [];
  /** The paths in each generation, the oldest first. The last one is being written. */
  readonly #generations: { folder: string; paths: string[] }[] = [];
  #treeBytes = 0;
  #count = 0;
  #next = 0;

  constructor(private readonly scene: Scene) {}

  async begin(bytes: number): Promise<void> {
    await this.#beginGeneration();
    while (this.#treeBytes < bytes * TREE_SHARE) this.#treeBytes += await this.#copy(this.#tree.length);
    await this.#beginGeneration();
  }

  async #beginGeneration(): Promise<void> {
    const folder = `backup-${this.#count++}`;
    await this.scene.drive.mkdir(folder);
    this.#generations.push({ folder, paths: [] });
    this.#next = 0;
  }

  /** Writes a new content of a file into the last generation, and returns its size. */
  async #copy(file: number): Promise<number> {
    const { drive, model, random, stepBytes } = this.scene;
    const bytes = this.#tree[file]?.piece.data.length ?? sizeBetween(random, 4 * KiB, Math.min(stepBytes, 2 * MiB));
    const piece = model.newPiece(bytes);
    await this.scene.makeRoom(bytes);
    const path = this.#addPath(file, piece);
    await drive.create(path, piece.data);
    return bytes;
  }

  #addPath(file: number, piece: Piece): string {
    const { folder, paths } = must(this.#generations.at(-1), 'a generation has begun');
    const path = `${folder}/${file}`;
    paths.push(path);
    this.#tree[file] = { piece, path };
    this.scene.model.add('files', path, [piece]);
    return path;
  }

  async step(): Promise<void> {
    const { drive, random, stepBytes } = this.scene;
    for (let bytes = 0; bytes < stepBytes;) {
      if (this.#next === this.#tree.length) await this.#beginGeneration();
      const file = this.#next++;
      const { piece, path } = must(this.#tree[file], 'the tree has the file');
      if (random.below(1000) >= 1000 * CHANGED_SHARE) {
        await drive.link(path, this.#addPath(file, piece));
        continue;
      }
      const copiedBytes = await this.#copy(file);
      this.bytes += copiedBytes;
      bytes += copiedBytes;
    }
  }

  /** The generation that is being written and the one that it links to stay. */
  get canShrink(): boolean {
    return this.#generations.length > 2;
  }

  async shrink(): Promise<void> {
    const { drive, model } = this.scene;
    const oldest = this.#generations.shift();
    const { folder, paths } = must(oldest, 'there is a generation');
    for (const path of paths) {
      const [piece] = model.files.get(path) ?? [];
      await drive.unlink(path);
      model.remove('files', path);
      if (piece?.names === 0) this.bytes -= piece.data.length;
    }
    await drive.rmdir(folder);
  }
}

const KEYS = 20;

/** Objects of 2 KiB to 4 MiB get new versions, and random versions are deleted. */
export class Versions implements Workload {
  bytes = 0;
  readonly #versions: { key: string; version: string; bytes: number }[] = [];

  constructor(private readonly scene: Scene) {}

  begin(): Promise<void> {
    return Promise.resolve();
  }

  async step(): Promise<void> {
    const { drive, model, random, stepBytes } = this.scene;
    for (let bytes = 0; bytes < stepBytes;) {
      const piece = model.newPiece(sizeBetween(random, 2 * KiB, Math.min(2 * stepBytes, 4 * MiB)));
      const key = `object-${random.below(KEYS)}`;
      await this.scene.makeRoom(piece.data.length);
      const version = await drive.put(key, piece.data);
      model.add('versions', `${key}/${version}`, [piece]);
      this.#versions.push({ key, version, bytes: piece.data.length });
      this.bytes += piece.data.length;
      bytes += piece.data.length;
    }
  }

  async shrink(): Promise<void> {
    const { drive, model, random } = this.scene;
    const [taken] = this.#versions.splice(random.below(this.#versions.length), 1);
    const { key, version, bytes } = must(taken, 'there is a version');
    await drive.deleteVersion(key, version);
    model.remove('versions', `${key}/${version}`);
    this.bytes -= bytes;
  }
}

export const WORKLOADS = { image: Image, maildir: Maildir, generations: Generations, versions: Versions } as const;
export type WorkloadName = keyof typeof WORKLOADS;
