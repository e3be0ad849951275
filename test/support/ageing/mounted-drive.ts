/** Runs an ageing history on a real pool, through its mount, its S3 API and the command. */
import {
  CreateBucketCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  PutBucketVersioningCommand,
  PutObjectCommand,
} from '@aws-sdk/client-s3';
import { link, mkdir, open, readFile, rename, rmdir, unlink, writeFile } from 'node:fs/promises';
import { must } from '../../../src/base/assert.js';
import type { S3Pool } from '../s3-pool.js';
import type { Drive } from './drive.js';

const Bucket = 'objects';

export async function mountedDrive({ pool, client }: S3Pool): Promise<Drive> {
  await client.send(new CreateBucketCommand({ Bucket }));
  await client.send(new PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));
  return {
    mkdir: (path) => mkdir(pool.at(path)),
    rmdir: (path) => rmdir(pool.at(path)),
    create: (path, data) => writeFile(pool.at(path), data),
    async overwrite(path, ranges) {
      const file = await open(pool.at(path), 'r+');
      try {
        for (const { offset, data } of ranges) await file.write(data, 0, data.length, offset);
        await file.sync();
      } finally {
        await file.close();
      }
    },
    link: (from, to) => link(pool.at(from), pool.at(to)),
    rename: (from, to) => rename(pool.at(from), pool.at(to)),
    unlink: (path) => unlink(pool.at(path)),
    read: (path, snapshot) =>
      readFile(snapshot === undefined ? pool.at(path) : pool.at('.ostraka', 'snapshots', snapshot, path)),
    async put(Key, Body) {
      const { VersionId } = await client.send(new PutObjectCommand({ Bucket, Key, Body }));
      return must(VersionId, 'the bucket has versions');
    },
    async get(Key, VersionId) {
      const { Body } = await client.send(new GetObjectCommand({ Bucket, Key, VersionId }));
      return Buffer.from(await must(Body, 'the object has a body').transformToByteArray());
    },
    async deleteVersion(Key, VersionId) {
      await client.send(new DeleteObjectCommand({ Bucket, Key, VersionId }));
    },
    async createSnapshot(name) {
      await pool.ostraka(['snapshot', 'create', pool.name, name]);
    },
    async deleteSnapshot(name) {
      await pool.ostraka(['snapshot', 'delete', pool.name, name]);
    },
  };
}
