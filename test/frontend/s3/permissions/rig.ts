/** Provides a pool with both doors: an S3 server, and the calls that a mount makes. "shared" is a published bucket. */
import type { S3 } from '@aws-sdk/client-s3';
import { must } from '../../../../src/base/assert.js';
import { ACCESS_ACL } from '../../../../src/engine/namespace/api/acl.js';
import type { Bucket } from '../../../../src/engine/namespace/api/object-store.js';
import { inoAt } from '../../../engine/history/mirrors/support.js';
import {
  O_TRUNC,
  O_WRONLY,
  root,
  writeFile,
  type Pool,
  type PoolSettings,
  type Test,
} from '../../../engine/namespace/fixture.js';
import { AccessRig, allow, policyOf } from '../access/fixture.js';
import { codeOf } from '../operations/fixture.js';

export const SHARED = 'shared';

const TAGS: Readonly<Record<string, readonly [plain: number, named: number]>> = {
  u: [0x01, 0x02],
  g: [0x04, 0x08],
  m: [0x10, 0x10],
  o: [0x20, 0x20],
};

/** Encodes an ACL such as `u::6,u:1001:4,g::0,m::4,o::0` as the kernel does. */
export function encodeAcl(text: string): Buffer {
  const entries = text.split(',').map((entry) => {
    const [kind = '', id = '', permissions] = entry.split(':');
    const bytes = Buffer.alloc(8);
    bytes.writeUInt16LE(must(TAGS[kind], kind)[id === '' ? 0 : 1]);
    bytes.writeUInt16LE(Number(permissions), 2);
    bytes.writeUInt32LE(id === '' ? 0xffffffff : Number(id), 4);
    return bytes;
  });
  return Buffer.concat([Buffer.of(2, 0, 0, 0), ...entries]);
}

/** Returns the policy that gives a principal, by default everyone, all rights to the objects of a bucket. */
export function openPolicy(bucket: string, Principal: unknown = '*'): string {
  const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
  return policyOf(allow('s3:*', { Principal, Resource }));
}

/** Returns the content of an object, or the code of the error. */
export async function read(client: S3, Key: string, Bucket = SHARED, VersionId?: string): Promise<string> {
  const answer = client.getObject({ Bucket, Key, VersionId });
  const code = await codeOf(answer);
  return code === 'none' ? must((await answer).Body, 'a body').transformToString() : code;
}

export class DoorsRig {
  private constructor(
    readonly access: AccessRig,
    readonly pool: Pool,
  ) {}

  static async empty(t: Test, pool?: PoolSettings): Promise<DoorsRig> {
    const access = await AccessRig.open(t, { publicAcls: false, limits: { failures: 1_000_000 } }, pool);
    return new DoorsRig(access, access.objects.pool);
  }

  /** The bucket belongs to the user "app". */
  static async open(t: Test, mode = 0o777): Promise<DoorsRig> {
    const rig = await DoorsRig.empty(t);
    const directory = await rig.mkdir(SHARED, 0, mode);
    await rig.store.buckets.create({ name: SHARED, owner: 'app', creator: root, directory });
    return rig;
  }

  get store(): AccessRig['objects']['store'] {
    return this.access.objects.store;
  }

  bucket(name = SHARED): Bucket {
    return must(this.store.buckets.get(name), name);
  }

  configure(setting: string, value: string | undefined, name = SHARED): Promise<void> {
    return this.store.buckets.configure(this.bucket(name), setting, value);
  }

  async user(name: string, uid: number, policy = 'admin', gid = uid): Promise<S3> {
    const client = await this.access.user(name, policy);
    await this.store.accounts.edit((edit) => edit.putUser({ ...must(edit.user(name), name), uid, gid }));
    return client;
  }

  ino(path: string): Promise<number> {
    return inoAt(this.pool.namespace, path.split('/').filter(Boolean));
  }

  async #place(path: string): Promise<[parent: number, name: string]> {
    const slash = path.lastIndexOf('/');
    return [await this.ino(path.slice(0, slash + 1)), path.slice(slash + 1)];
  }

  /** Gives a file an owner, and a mode or an ACL. */
  async permit(path: string, uid: number, permissions: number | string, gid = uid): Promise<number> {
    const { namespace } = this.pool;
    const ino = await this.ino(path);
    const hasAcl = (await namespace.listxattr(ino)).includes(ACCESS_ACL);
    if (hasAcl) await namespace.removexattr(ino, ACCESS_ACL, root);
    await namespace.setattr(ino, { uid, gid }, root);
    if (typeof permissions === 'number') await namespace.setattr(ino, { mode: permissions }, root);
    else await this.setAcl(path, permissions);
    return ino;
  }

  async setAcl(path: string, acl: string, name = ACCESS_ACL): Promise<void> {
    await this.pool.namespace.setxattr(await this.ino(path), name, encodeAcl(acl), 0, root);
  }

  async mkdir(path: string, uid: number, permissions: number | string): Promise<number> {
    await this.pool.namespace.mkdir(...(await this.#place(path)), 0o700, root);
    return this.permit(path, uid, permissions);
  }

  /** Creates a file, whose content is its path by default. */
  async create(path: string, uid: number, permissions: number | string, content = path): Promise<void> {
    await writeFile(this.pool.namespace, ...(await this.#place(path)), Buffer.from(content));
    await this.permit(path, uid, permissions);
  }

  async overwrite(path: string, content: string): Promise<void> {
    const { namespace } = this.pool;
    const ino = await this.ino(path);
    const handle = await namespace.open(ino, O_WRONLY | O_TRUNC, root);
    await namespace.write(ino, handle, 0, Buffer.from(content), root);
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
  }

  async unlink(path: string): Promise<void> {
    await this.pool.namespace.unlink(...(await this.#place(path)), root);
  }

  async rename(path: string, to: string): Promise<void> {
    await this.pool.namespace.rename(
      ...(await this.#place(path)),
      ...(await this.#place(to)),
      { noReplace: false, exchange: false },
      root,
    );
  }

  /** Returns the owner and the mode, as in "1001:1001 600". */
  async stat(path: string): Promise<string> {
    const { uid, gid, mode } = await this.pool.namespace.getattr(await this.ino(path));
    return `${uid}:${gid} ${(mode & 0o7777).toString(8)}`;
  }
}
