/**
 * Creates the users, keys, buckets and files that commands work on. Each gets unusual settings, so that a command which
 * resets one is noticed.
 */
import { mkdir, writeFile } from 'node:fs/promises';
import type { Dice } from '../dice.js';
import type { Key } from '../world/http.js';
import type { Reader } from '../world/readers.js';
import { SECRET_OBJECT, type World } from '../world/world.js';

export const inDays = (days: number): number => Math.floor(Date.now() / 1000) + days * 86_400;

/** Returns a policy that allows reading from a bucket. A bucket policy has a principal. */
export function readPolicy(bucket: string, Principal?: '*'): string {
  const Statement = [{ Effect: 'Allow', Principal, Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` }];
  return JSON.stringify({ Version: '2012-10-17', Statement });
}

/** Saves a text as one of the usual editors does. */
export function saveAsEditor(world: World, dice: Dice, text: string): Promise<string> {
  const forWindows = `\uFEFF${text}\n`.replaceAll('\n', '\r\n');
  return world.save(dice.pick([text, `${text}\n`, forWindows, Buffer.from(forWindows, 'utf16le')]));
}

export const drawKey = (world: World, dice: Dice): Key => ({ id: world.fresh('key'), secret: dice.secret() });

export function watchKey(world: World, key: Key, canRead: boolean): Promise<Reader> {
  return world.readers.add(key.id, canRead, () => world.canGet(key, SECRET_OBJECT));
}

export async function newKey(world: World, dice: Dice, user: string): Promise<Key> {
  const key = drawKey(world, dice);
  await world.call('key-create', { user, accessKey: key.id, secretKey: key.secret, expires: inDays(90) });
  return key;
}

/** The user can read the secret object if it gets any policy or group here. */
export async function newUser(world: World, dice: Dice, policies: string[] = [], groups: string[] = []) {
  const user = world.fresh('user');
  const ids = { uid: dice.between(1000, 1999), gid: dice.between(1000, 1999) };
  await world.call('user-create', { name: user, policies: ['write-only', ...policies], groups, ...ids });
  const key = await newKey(world, dice, user);
  const reader = await watchKey(world, key, policies.length + groups.length > 0);
  return { user, key, reader };
}

/** Its members can read the secret object. */
export async function newGroup(world: World): Promise<string> {
  const name = world.fresh('group');
  await world.call('group-create', { name, policies: ['read-only'], users: [] });
  return name;
}

/** The bucket has versioning and the object "index.html". */
export async function newBucket(world: World, dice: Dice): Promise<string> {
  const bucket = world.fresh('bucket');
  const versioning = { state: 'enabled' } as const;
  await world.call('bucket-create', { name: bucket, owner: 'admin', uid: dice.between(1000, 1999), versioning });
  if (dice.oneIn(2)) await world.call('quota-set', { bucket, inodes: 5000 });
  await world.put(`${bucket}/index.html`, 'welcome');
  return bucket;
}

export async function publish(world: World, bucket: string): Promise<void> {
  await world.call('bucket-set', { name: bucket, private: false });
  await world.call('bucket-set', { name: bucket, policy: readPolicy(bucket, '*') });
}

/** Creates a folder with one file, which is large enough for a blob of its own. Paths start at the pool's root. */
export async function newFile(world: World, dice: Dice) {
  const folder = `/${world.fresh('folder')}`;
  const path = `${folder}/data`;
  const content = dice.bytes(300_000);
  await mkdir(world.pool.at(folder));
  await writeFile(world.pool.at(path), content);
  return { folder, path, content };
}
