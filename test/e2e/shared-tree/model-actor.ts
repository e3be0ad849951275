/**
 * Makes random changes through S3 and the mount, and after each compares both with a model (I11). The comparison also
 * fills the kernel's caches with every name, missing name, attribute and listing, so a change that the kernel was not
 * told of shows at once.
 *
 * Several actors can share a bucket. Each has a tree of its own, whose directories it models too, and its own names in
 * the directory `shared`, which must exist.
 */
import assert from 'node:assert/strict';
import {
  appendFile,
  link,
  mkdir,
  open,
  readdir,
  rename,
  rmdir,
  stat,
  truncate,
  unlink,
  writeFile,
} from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as s3 from '@aws-sdk/client-s3';
import { must } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { run } from '../../support/run.js';
import { unless, type TestBucket } from './bucket.js';

/** The names of a hard-linked file share one of these. */
interface File {
  content: Buffer;
  note: string | undefined;
}

const NOTE = 'user.s3.meta.note';
/** Two changes within one tick of the kernel's clock get the same time, and another actor may just have made one. */
const CLOCK_TICKS_MS = 25;

function ancestorsOf(key: string): string[] {
  const parent = dirname(key);
  return parent === '.' || parent === 'shared' ? [] : [parent, ...ancestorsOf(parent)];
}

export class ModelActor {
  readonly #bucket: TestBucket;
  readonly #name: string;
  readonly #random: Random;
  readonly #keys: readonly string[];
  readonly #files = new Map<string, File>();
  /** True for a directory that a PUT made, and that a DELETE therefore removes when it is empty. */
  readonly #directories = new Map<string, boolean>();
  readonly #history: string[] = [];

  constructor(bucket: TestBucket, seed: number) {
    this.#bucket = bucket;
    this.#random = seededRandom(seed);
    const name = `seed${seed}`;
    this.#name = name;
    this.#keys = [
      ...['a', 'd/b', 'd/ü c', 'd/e/f', 'g/h'].map((key) => `${name}/${key}`),
      `shared/${name}-x`,
      `shared/${name}-y`,
    ];
  }

  /** @throws at the first difference, with the last steps in the message */
  async run(steps: number): Promise<void> {
    const pick = <T>(from: readonly T[]): T => must(from[this.#random.below(from.length)], 'it is not empty');
    const changes = Object.entries({ ...this.#throughS3(), ...this.#throughMount() });
    try {
      await this.#compare(this.#keys);
      for (let step = 0; step < steps; step++) {
        const [what, change] = pick(changes);
        const key = pick(this.#keys);
        const other = pick(this.#keys);
        this.#history.push(`${what} ${key} ${other}`);
        await change(key, other);
        await this.#compare([key, other]);
      }
    } catch (error) {
      throw new Error(`${String(error)}\nafter:\n${this.#history.slice(-8).join('\n')}`, { cause: error });
    }
  }

  #content(): Buffer {
    const bytes = this.#random.below(this.#random.below(8) === 0 ? 400_000 : 6000);
    return Buffer.alloc(bytes, this.#random.bytes(101));
  }

  #children(directory: string): string[] {
    return [...this.#files.keys(), ...this.#directories.keys()].filter((path) => dirname(path) === directory);
  }

  #stored(key: string, file: File): void {
    this.#files.set(key, file);
    for (const path of ancestorsOf(key)) {
      if (!this.#directories.has(path)) this.#directories.set(path, true);
    }
  }

  #deleted(key: string): void {
    const existed = this.#files.delete(key);
    if (!existed) return;
    for (const path of ancestorsOf(key)) {
      if (this.#directories.get(path) === true && this.#children(path).length === 0) this.#directories.delete(path);
    }
  }

  #throughS3(): Record<string, (key: string, other: string) => Promise<void>> {
    const bucket = this.#bucket;
    const put = async (key: string): Promise<void> => {
      const file = { content: this.#content(), note: `n${this.#random.below(1000)}` };
      await bucket.put(key, file.content, { Metadata: { note: file.note } });
      this.#stored(key, file);
    };
    const remove = async (key: string): Promise<void> => {
      await bucket.delete(key);
      this.#deleted(key);
    };
    /** An open file keeps its content and loses a link. */
    const whileOpen = (change: (key: string) => Promise<void>) => async (key: string) => {
      const old = this.#files.get(key);
      if (old === undefined) return;
      const handle = await open(bucket.at(key));
      try {
        const { nlink } = await handle.stat();
        await change(key);
        assert.equal((await handle.stat()).nlink, nlink - 1, 'the links of the open file');
        assert.ok(old.content.equals(await handle.readFile()), 'the content of the open file');
      } finally {
        await handle.close();
      }
    };
    return {
      PUT: put,
      DELETE: remove,
      'PUT while open': whileOpen(put),
      'DELETE while open': whileOpen(remove),
      'PUT of a new key': async (key) => {
        if (this.#files.has(key)) {
          return assert.rejects(bucket.put(key, '', { IfNoneMatch: '*' }), { name: 'PreconditionFailed' });
        }
        const mtime = async (): Promise<bigint | undefined> =>
          (await stat(bucket.at(dirname(key)), { bigint: true }).catch(unless('ENOENT')))?.mtimeNs;
        const before = await mtime();
        await sleep(CLOCK_TICKS_MS);
        await put(key);
        assert.notEqual(await mtime(), before, "the directory's mtime");
      },
      'DELETE of two': async (...keys) => {
        await bucket.client.send(
          new s3.DeleteObjectsCommand({ Bucket: bucket.name, Delete: { Objects: keys.map((Key) => ({ Key })) } }),
        );
        for (const key of keys) this.#deleted(key);
      },
      COPY: async (key, other) => {
        const source = this.#files.get(key);
        if (source === undefined || key === other) return;
        await bucket.client.send(
          new s3.CopyObjectCommand({ ...bucket.names(other), CopySource: encodeURI(`${bucket.name}/${key}`) }),
        );
        this.#stored(other, { ...source });
      },
      'multipart upload': async (key) => {
        const content = this.#content();
        const id = await bucket.startUpload(key);
        const part = await bucket.putPart(key, id, 1, content);
        await this.#compare([key]);
        await bucket.complete(key, id, [part]);
        this.#stored(key, { content, note: undefined });
      },
      tag: async (key) => {
        if (!this.#files.has(key)) return;
        const Value = String(this.#random.below(1000));
        await bucket.client.send(
          new s3.PutObjectTaggingCommand({ ...bucket.names(key), Tagging: { TagSet: [{ Key: 'k', Value }] } }),
        );
        assert.equal(
          (await run('getfattr', ['--only-values', '-n', 'user.s3.tags', bucket.at(key)])).stdout,
          `k=${Value}`,
        );
      },
    };
  }

  async #makeParents(key: string): Promise<void> {
    for (const path of ancestorsOf(key).reverse()) {
      if (!this.#directories.has(path)) {
        await mkdir(this.#bucket.at(path));
        this.#directories.set(path, false);
      }
    }
  }

  #throughMount(): Record<string, (key: string, other: string) => Promise<void>> {
    const bucket = this.#bucket;
    const files = this.#files;
    /** Changes a file in place. Its ETag must change with its content. */
    const write = (change: (path: string, old: Buffer) => Promise<Buffer>) => async (key: string) => {
      await this.#makeParents(key);
      const file = files.get(key) ?? { content: Buffer.alloc(0), note: undefined };
      const before = await bucket.get(key);
      file.content = await change(bucket.at(key), file.content);
      files.set(key, file);
      if (before?.content.equals(file.content) === false) {
        assert.notEqual((await bucket.get(key))?.etag, before.etag, 'the ETag');
      }
    };
    return {
      write: write(async (path) => {
        const content = this.#content();
        await writeFile(path, content);
        return content;
      }),
      append: write(async (path, old) => {
        const more = this.#content();
        await appendFile(path, more);
        return Buffer.concat([old, more]);
      }),
      truncate: write(async (path, old) => {
        await appendFile(path, '');
        await truncate(path, old.length >> 1);
        return old.subarray(0, old.length >> 1);
      }),
      unlink: async (key) => {
        const existed = files.delete(key);
        if (existed) await unlink(bucket.at(key));
        else await assert.rejects(unlink(bucket.at(key)), { code: 'ENOENT' });
      },
      rmdir: async (key) => {
        const path = dirname(key);
        if (this.#children(path).length > 0) return;
        const existed = this.#directories.delete(path);
        if (existed) await rmdir(bucket.at(path));
      },
      rename: async (key, other) => {
        const file = files.get(key);
        if (file === undefined || file === files.get(other)) return;
        await this.#makeParents(other);
        await rename(bucket.at(key), bucket.at(other));
        files.set(other, file).delete(key);
      },
      link: async (key, other) => {
        const file = files.get(key);
        if (file === undefined || files.has(other)) return;
        await this.#makeParents(other);
        await link(bucket.at(key), bucket.at(other));
        files.set(other, file);
      },
      setfattr: async (key) => {
        const file = files.get(key);
        if (file === undefined) return;
        file.note = `m${this.#random.below(1000)}`;
        await run('setfattr', ['-n', NOTE, '-v', file.note, bucket.at(key)]);
      },
    };
  }

  /**
   * Compares all names and attributes, and the contents of `changed`. The mount goes first, so that it has no time to
   * catch up.
   */
  async #compare(changed: readonly string[]): Promise<void> {
    const bucket = this.#bucket;
    for (const key of this.#keys) {
      const file = this.#files.get(key);
      const found = await stat(bucket.at(key)).catch(unless('ENOENT'));
      const links = [...this.#files.values()].filter((each) => each === file).length;
      assert.deepEqual([key, found?.size, found?.nlink ?? 0], [key, file?.content.length, links]);
    }
    await this.#compareDirectories();
    for (const key of changed) {
      const { content, note } = this.#files.get(key) ?? {};
      const read = await bucket.read(key);
      const got = await bucket.get(key);
      assert.ok(
        content === undefined ? read === undefined : read?.equals(content),
        `the content of ${key} in the mount`,
      );
      assert.ok(
        content === undefined ? got === undefined : got?.content.equals(content),
        `the content of ${key} through S3`,
      );
      assert.equal(got?.note, note, `the metadata of ${key}`);
    }
    const listed = new Map([
      ...(await bucket.sizes(`${this.#name}/`)),
      ...(await bucket.sizes(`shared/${this.#name}-`)),
    ]);
    assert.deepEqual(listed, new Map([...this.#files].map(([key, { content }]) => [key, content.length])));
  }

  async #compareDirectories(): Promise<void> {
    const bucket = this.#bucket;
    const namesIn = (path: string): string[] => this.#children(path).map((child) => basename(child));
    for (const path of new Set(this.#keys.flatMap(ancestorsOf))) {
      const links = 2 + this.#children(path).filter((child) => this.#directories.has(child)).length;
      const found = await stat(bucket.at(path)).catch(unless('ENOENT'));
      assert.deepEqual([path, found?.nlink], [path, this.#directories.has(path) ? links : undefined]);
      if (found !== undefined) {
        assert.deepEqual([path, (await readdir(bucket.at(path))).sort()], [path, namesIn(path).sort()]);
      }
    }
    const shared = (await readdir(bucket.at('shared'))).filter((name) => name.startsWith(`${this.#name}-`));
    assert.deepEqual(shared.sort(), namesIn('shared').sort());
    assert.equal(
      (await readdir(bucket.at())).includes(this.#name),
      this.#directories.has(this.#name),
      'the listing of the bucket',
    );
  }
}
