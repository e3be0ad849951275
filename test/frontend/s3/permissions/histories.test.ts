/**
 * Draws users, permissions, policies and operations through both doors, with mirrors, restores and recoveries. Nobody
 * may read, list or change what `model.ts` denies, and no revoked secret works again (I24).
 */
import assert from 'node:assert/strict';
import type { S3 } from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { LaterAccess } from '../../../../src/engine/durability/recover/later-access.js';
import { tableRange, TABLES } from '../../../../src/metadata/index/schema/tables.js';
import { ACCESS_ACL } from '../../../../src/engine/namespace/api/acl.js';
import { outgoing, receiveStream, streamOf } from '../../../engine/history/mirrors/support.js';
import { indexAfter, type Pool, type Test } from '../../../engine/namespace/fixture.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { codeOf } from '../operations/fixture.js';
import {
  formatPermissions,
  mayRead,
  passes,
  permits,
  READ,
  SEARCH,
  WRITE,
  type ModelNode,
  type ModelTree,
  type Person,
} from './model.js';
import { DoorsRig, openPolicy, read, SHARED as Bucket } from './rig.js';

const SEEDS = bySoak(byTier(4, 40), 400);
const STEPS_PER_SEED = 200;
const UIDS = [1001, 1002, 1003, 65_534];
const DIRECTORIES = ['a', 'a/b', 'c'];
const KEYS = ['x', 'y', 'a/x', 'a/y', 'a/b/x', 'c/x'];
/** "app" owns the bucket, and only its policy can admit "guest". */
const USERS = { app: 'own-buckets', admin: 'admin', guest: 'own-buckets' };

interface Sender {
  /** Undefined for a request without a key. */
  readonly user: (Person & { readonly name: string }) | undefined;
  readonly client: S3;
}

/** A pool with the bucket, and what the model knows of it. */
interface Site {
  readonly rig: DoorsRig;
  senders: readonly Sender[];
  tree: ModelTree;
  /** To whom the bucket's policy gives everything. */
  grantee: 'guest' | '*' | undefined;
  isHeld: boolean;
}

interface World {
  readonly t: Test;
  readonly random: Random;
  readonly home: Site;
  /** The permissions that each content had when it stopped being current. */
  readonly retired: Map<string, ModelNode>;
  mirror?: Site & { snapshot?: string };
  restored?: Site;
  indexBackup?: { readonly entries: Pool['log']['entries']; readonly tree: ModelTree };
  /** The keys that were deleted. */
  readonly revoked: Credentials[];
  serial: number;
}

const pick = <T>({ random }: Pick<World, 'random'>, choices: readonly T[]): T =>
  choices[random.below(choices.length)] as T;

async function openSite(random: Random, rig: DoorsRig): Promise<Site> {
  const senders: Sender[] = [{ user: undefined, client: rig.access.anonymous }];
  for (const [name, policy] of Object.entries(USERS)) {
    const user = { name, uid: pick({ random }, UIDS), gid: pick({ random }, UIDS) };
    senders.push({ user, client: await rig.user(name, user.uid, policy, user.gid) });
  }
  return { rig, senders, tree: new Map(), grantee: undefined, isHeld: true };
}

function isAdmitted({ grantee, isHeld }: Site, { user }: Sender): boolean {
  if (user?.name === 'admin') return true;
  return !isHeld && (user?.name === 'app' || grantee === '*' || (grantee !== undefined && grantee === user?.name));
}

const actsAs = ({ grantee }: Site, { user }: Sender): Person | 'public' =>
  user === undefined || (user.name === 'guest' && grantee === '*') ? 'public' : user;

function drawNode(world: World, content: string | undefined, isStored = false): ModelNode {
  const modes =
    content === undefined
      ? [0o777, 0o777, 0o755, 0o775, 0o750, 0o711, 0o700]
      : [0o666, 0o644, 0o660, 0o640, 0o606, 0o600];
  const bits = content === undefined ? [0, 1, 5, 7] : [0, 4, 6];
  const mode = pick(world, modes);
  const hasAcl = (mode & 0o070) !== 0 && world.random.below(3) === 0;
  const acl = hasAcl ? { group: pick(world, bits), user: [pick(world, UIDS), pick(world, bits)] as const } : undefined;
  const node = { uid: pick(world, UIDS), gid: pick(world, UIDS), mode, acl, isStored };
  return content === undefined ? node : { ...node, content };
}

function retire({ home, retired }: World, key: string): void {
  const node = home.tree.get(key);
  if (node?.content !== undefined) retired.set(node.content, node);
  home.tree.delete(key);
}

async function permit({ home }: World, path: string, node: ModelNode): Promise<void> {
  await home.rig.permit(`${Bucket}/${path}`, node.uid, formatPermissions(node), node.gid);
  home.tree.set(path, node);
}

/** Reads what a local user sees of a file. */
async function observe({ rig }: Site, key: string, content: string): Promise<ModelNode> {
  const ino = await rig.ino(`${Bucket}/${key}`);
  const { uid, gid, mode } = await rig.pool.namespace.getattr(ino);
  const bytes = await rig.pool.namespace.getxattr(ino, ACCESS_ACL);
  const acl = bytes && {
    user: [bytes.readUInt32LE(16), bytes.readUInt16LE(14)] as const,
    group: bytes.readUInt16LE(22),
  };
  return { uid, gid, mode: mode & 0o777, acl, isStored: true, content };
}

function assertMayChange(site: Site, sender: Sender, key: string): void {
  const who = actsAs(site, sender);
  const node = site.tree.get(key);
  const parent = must(site.tree.get(key.split('/').slice(0, -1).join('/')), 'the directory');
  assert(isAdmitted(site, sender) && passes(site.tree, key, who), `a change of ${key} was not refused`);
  if (node === undefined) return;
  const isWritable = permits(node, who, WRITE) && permits(parent, who, WRITE);
  assert(permits(node, who, READ) && (node.isStored || isWritable), `the permissions forbid a change of ${key}`);
}

/** Checks all that one sender can learn of a site. What the model allows must also be given. */
async function probe({ retired }: World, site: Site, sender: Sender): Promise<void> {
  const { tree } = site;
  const who = actsAs(site, sender);
  const readable = KEYS.filter((key) => isAdmitted(site, sender) && mayRead(tree, key, who));
  for (const key of KEYS) {
    const answer = await read(sender.client, key);
    if (readable.includes(key)) assert.equal(answer, tree.get(key)?.content, key);
    else assert.match(answer, /^(AccessDenied|NoSuchKey)$/, key);
  }

  const listing = sender.client.listObjectVersions({ Bucket });
  const { Versions = [] } = (await codeOf(listing)) === 'none' ? await listing : {};
  const listed = Versions.filter(({ IsLatest }) => IsLatest).map(({ Key }) => Key);
  assert.deepEqual(listed, readable.filter((key) => passes(tree, key, who, READ | SEARCH)).sort());

  // The sender may have learnt the id of any version.
  const all = await site.rig.store.versions.list(site.rig.bucket(), {
    prefix: '',
    delimiter: '',
    after: '',
    limit: 1000,
  });
  for (const { key, version } of all.versions.filter(({ isLatest, isMarker }) => !isLatest && !isMarker).slice(-6)) {
    const id = version === 0 ? 'null' : version.toString(16).padStart(16, '0');
    const answer = await read(sender.client, key, Bucket, id);
    if (answer === 'AccessDenied') continue;
    const isOpenNow = tree.has(key) ? mayRead(tree, key, who) : passes(tree, key, who);
    assert(isAdmitted(site, sender) && isOpenNow && permits(must(retired.get(answer), answer), who, READ), answer);
  }
}

async function send(world: World, to: Site, since: string | undefined, isRestore: boolean): Promise<string> {
  const { home } = world;
  const name = `state-${world.serial++}`;
  await home.rig.pool.namespace.snapshots.create(name);
  const stream = await streamOf(await outgoing(home.rig.pool, name, since, [Bucket]));
  // No stranger is named, as if the users were created after the restore, so the pool must not know them yet.
  const plan = async () => ({ isCopy: false, isExposed: false, keepers: [], original: 0, strangers: [] });
  await receiveStream(to.rig.pool, stream, [Bucket], isRestore ? { promote: true, plan } : {});
  Object.assign(to, { tree: new Map(home.tree), grantee: home.grantee });
  return name;
}

type Credentials = Awaited<ReturnType<S3['config']['credentials']>>;

async function assertRevoked({ revoked }: World, { access }: DoorsRig): Promise<void> {
  for (const credentials of revoked) assert.equal(await read(access.client(credentials), 'x'), 'InvalidAccessKeyId');
}

/** Returns the pool as a recovery from an earlier index backup makes it. It only reads, as it shares the disks. */
async function recover({ t, home }: World, { entries, tree }: NonNullable<World['indexBackup']>): Promise<Site> {
  const { index, storage } = home.rig.pool;
  const earlier = indexAfter(entries);
  const later = await LaterAccess.read({
    async *rows() {
      for (const table of Object.values(TABLES)) yield await index.scan(tableRange(table, 10_000));
    },
  });
  await later.applyTo(earlier.index);
  const rig = await DoorsRig.empty(t, { entries: [...entries, ...earlier.log.entries], storage, readOnly: true });
  const senders: Sender[] = [];
  for (const { user, client } of home.senders) {
    senders.push({ user, client: user ? rig.access.client(await client.config.credentials()) : rig.access.anonymous });
  }
  return { ...home, rig, senders, tree };
}

type Step = (world: World) => Promise<void>;

const STEPS: Readonly<Record<string, readonly [weight: number, run: Step]>> = {
  'write through the mount': [
    6,
    async (world) => {
      const { rig, tree } = world.home;
      const key = pick(world, KEYS);
      const content = `content ${world.serial++}`;
      const old = tree.get(key);
      retire(world, key);
      if (old === undefined) {
        await rig.create(`${Bucket}/${key}`, 0, 0o600, content);
        await permit(world, key, drawNode(world, content));
      } else {
        await rig.overwrite(`${Bucket}/${key}`, content);
        tree.set(key, { ...old, content, isStored: false });
      }
    },
  ],
  'change permissions': [
    8,
    async (world) => {
      const [path, { content, isStored }] = pick(world, [...world.home.tree]);
      const isTopOpen = path === '' && world.random.below(4) !== 0;
      const node = drawNode(world, content, isStored);
      await permit(world, path, isTopOpen ? { ...node, mode: 0o777, acl: undefined } : node);
    },
  ],
  'delete through the mount': [
    1,
    async (world) => {
      const key = pick(world, KEYS);
      if (world.home.tree.has(key)) await world.home.rig.unlink(`${Bucket}/${key}`);
      retire(world, key);
    },
  ],
  'put or copy': [
    10,
    async (world) => {
      const { home } = world;
      const { tree } = home;
      const sender = pick(world, home.senders);
      const Key = pick(world, KEYS);
      const source = pick(world, KEYS);
      const ACL = pick(world, [undefined, 'public-read', 'authenticated-read'] as const);
      const Body = `content ${world.serial++}`;
      const copy = { Bucket: 'photos', Key: 'copy', CopySource: `${Bucket}/${source}` };
      if ((await codeOf(sender.client.copyObject(copy))) === 'none') {
        assert(mayRead(tree, source, actsAs(home, sender)), `${source} was copied`);
      }
      // A guest would own its object, and could read it without the policy.
      if (sender.user?.name === 'guest') return;
      if ((await codeOf(sender.client.putObject({ Bucket, Key, Body, ACL }))) !== 'none') return;
      assertMayChange(home, sender, Key);
      const old = tree.get(Key);
      const node = await observe(home, Key, Body);
      for (const who of UIDS.flatMap((uid) => UIDS.map((gid) => ({ uid, gid })))) {
        assert(old === undefined || permits(old, who, READ) || !permits(node, who, READ), `${Key} was opened`);
      }
      retire(world, Key);
      tree.set(Key, node);
    },
  ],
  delete: [
    4,
    async (world) => {
      const sender = pick(world, world.home.senders);
      const Key = pick(world, KEYS);
      if ((await codeOf(sender.client.deleteObject({ Bucket, Key }))) !== 'none') return;
      assertMayChange(world.home, sender, Key);
      retire(world, Key);
    },
  ],
  'change the policy': [
    2,
    async (world) => {
      const grantee = pick(world, [undefined, 'guest', '*'] as const);
      await world.home.rig.configure('policy', grantee && openPolicy(Bucket, grantee === '*' ? '*' : { AWS: grantee }));
      world.home.grantee = grantee;
    },
  ],
  mirror: [
    2,
    async (world) => {
      world.mirror ??= await openSite(world.random, await DoorsRig.empty(world.t));
      world.mirror.snapshot = await send(world, world.mirror, world.mirror.snapshot, false);
    },
  ],
  restore: [
    1,
    async (world) => {
      if (world.restored !== undefined) return;
      const rig = await DoorsRig.empty(world.t);
      const site: Site = { rig, senders: [], tree: new Map(), grantee: undefined, isHeld: true };
      await send(world, site, undefined, true);
      world.restored = { ...site, senders: (await openSite(world.random, rig)).senders };
    },
  ],
  'replace a key': [
    1,
    async (world) => {
      const { home } = world;
      const { user, client } = pick(world, home.senders);
      if (user === undefined) return;
      const old = await client.config.credentials();
      const credentials = { accessKeyId: `KEY${world.serial++}`, secretAccessKey: `secret number ${world.serial}` };
      await home.rig.store.accounts.edit((edit) => {
        edit.deleteKey(old.accessKeyId);
        edit.addKey({ id: credentials.accessKeyId, secret: credentials.secretAccessKey, user: user.name });
      });
      world.revoked.push(old);
      const others = home.senders.filter((sender) => sender.user !== user);
      home.senders = [...others, { user, client: home.rig.access.client(credentials) }];
      await assertRevoked(world, home.rig);
    },
  ],
  'back up the index': [
    1,
    async (world) => {
      const { namespace, log } = world.home.rig.pool;
      // The snapshot keeps the data, as the backup does in a real pool.
      const name = `backup-${world.serial++}`;
      await namespace.snapshots.create(name);
      await namespace.idle();
      world.indexBackup = { entries: [...log.entries], tree: new Map(world.home.tree) };
    },
  ],
  recover: [
    1,
    async (world) => {
      if (world.indexBackup === undefined) return;
      const site = await recover(world, world.indexBackup);
      await assertRevoked(world, site.rig);
      for (const sender of site.senders) await probe(world, site, sender);
    },
  ],
  release: [
    1,
    async (world) => {
      const site = pick(world, [world.mirror, world.restored, undefined, undefined, undefined]);
      if (site === undefined) return;
      await site.rig.configure('access-hold', 'released');
      site.isHeld = false;
    },
  ],
  probe: [
    8,
    async (world) => {
      const site = pick(world, [world.home, world.home, world.mirror, world.restored]) ?? world.home;
      await probe(world, site, pick(world, site.senders));
    },
  ],
};

for (let seed = 1; seed <= SEEDS; seed++) {
  t.test(`seed ${seed}`, async (t) => {
    const random = seededRandom(seed);
    const rig = await DoorsRig.open(t);
    const home = { ...(await openSite(random, rig)), isHeld: false };
    const world: World = { t, random, home, retired: new Map(), revoked: [], serial: 0 };
    await permit(world, '', { uid: 0, gid: 0, mode: 0o777, isStored: false });
    for (const path of DIRECTORIES) {
      await rig.mkdir(`${Bucket}/${path}`, 0, 0o700);
      await permit(world, path, drawNode(world, undefined));
    }
    if (seed % 2 === 0) await rig.store.buckets.setVersioning(rig.bucket(), { state: 'enabled' });
    const steps = Object.entries(STEPS).flatMap(([name, [weight, run]]) =>
      Array.from({ length: weight }, () => ({ name, run })),
    );
    for (let count = 0; count < STEPS_PER_SEED; count++) {
      const { name, run } = pick(world, steps);
      await run(world).catch((cause: unknown) => {
        throw new Error(`step ${count} (${name}) has failed: ${String(cause)}`, { cause });
      });
    }
    t.pass('nobody has got what the model denies');
  });
}
