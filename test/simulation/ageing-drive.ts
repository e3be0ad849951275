/** Runs an ageing history on the namespace of a simulated pool. */
import { basename, dirname } from 'node:path';
import { must } from '../../src/base/assert.js';
import type { PoolNamespace } from '../../src/engine/filesystem/pool-namespace.js';
import type { Ino } from '../../src/engine/namespace/api/namespace.js';
import { contentOf, O_WRONLY, root, ROOT, writeFile } from '../engine/namespace/fixture.js';
import type { Drive } from '../support/ageing/drive.js';
import { owner, putObject } from './clients/object-writes.js';

const NO_LOCK = { retention: undefined, legalHold: false };

export async function simulatedDrive(namespace: PoolNamespace): Promise<Drive> {
  const { objects, snapshots, metadataStore } = namespace;
  const bucket = await objects.buckets.create({
    name: 'objects',
    owner: 'main',
    creator: owner,
    versioning: { state: 'enabled' },
  });
  const inoOf = async (path: string): Promise<Ino> =>
    path === '.'
      ? ROOT
      : must(await metadataStore.dirent(await inoOf(dirname(path)), basename(path)), `${path} exists`).ino;
  const placeOf = async (path: string): Promise<[Ino, string]> => [await inoOf(dirname(path)), basename(path)];
  const readSnapshot = async (path: string, name: string): Promise<Buffer> => {
    const tree = snapshots.tree(must(snapshots.get(name), `${name} exists`));
    let file = await tree.getattr(ROOT);
    for (const part of path.split('/')) file = must(await tree.lookup(file.ino, part), `${name} has ${path}`);
    const parts: Buffer[] = [];
    for (let offset = 0; offset < file.size; offset += parts.at(-1)?.length ?? 0) {
      const read = await tree.read(file.ino, offset, 128 * 1024);
      parts.push(Buffer.concat(read.pieces));
      read.release();
    }
    return Buffer.concat(parts);
  };
  return {
    async mkdir(path) {
      const { ino } = await namespace.mkdir(...(await placeOf(path)), 0o755, root);
      namespace.forget(ino, 1);
    },
    rmdir: async (path) => namespace.rmdir(...(await placeOf(path))),
    async create(path, data) {
      namespace.forget(await writeFile(namespace, ...(await placeOf(path)), data), 1);
    },
    async overwrite(path, ranges) {
      const ino = await inoOf(path);
      const handle = await namespace.open(ino, O_WRONLY, root);
      for (const { offset, data } of ranges) await namespace.write(ino, handle, offset, data, root);
      await namespace.fsync(ino, handle);
      await namespace.release(ino, handle);
    },
    async link(from, to) {
      const { ino } = await namespace.link(await inoOf(from), ...(await placeOf(to)));
      namespace.forget(ino, 1);
    },
    async rename(from, to) {
      await namespace.rename(...(await placeOf(from)), ...(await placeOf(to)), { noReplace: false, exchange: false });
    },
    unlink: async (path) => namespace.unlink(...(await placeOf(path))),
    read: async (path, snapshot) =>
      snapshot === undefined ? contentOf(namespace, await inoOf(path)) : readSnapshot(path, snapshot),
    put: async (key, data) => String((await putObject(objects, bucket, key, data, NO_LOCK)).version),
    async get(key, version) {
      const reader = must(await objects.open(bucket, key, Number(version)), `${key} has version ${version}`);
      const parts: Buffer[] = [];
      for await (const piece of reader.read(0, reader.info.size)) parts.push(Buffer.from(piece));
      await reader.close();
      return Buffer.concat(parts);
    },
    async deleteVersion(key, version) {
      await objects.delete(bucket, key, { version: Number(version) });
    },
    async createSnapshot(name) {
      await snapshots.create(name);
    },
    deleteSnapshot: (name) => snapshots.delete(name),
  };
}
