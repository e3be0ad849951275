/** Opens and closes pools in the test's process, without a mount. Tests access their files through the namespace. */
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../src/base/assert.js';
import type { PoolKeys } from '../../src/base/crypto/pool-keys.js';
import { Secret } from '../../src/base/crypto/secret.js';
import type { Log } from '../../src/base/log.js';
import { createPool } from '../../src/pool/offline/create-pool.js';
import { nativeEnvironment } from '../../src/pool/environment.js';
import type { Folders } from '../../src/pool/config/folders.js';
import type { Pool } from '../../src/pool/pool.js';
import { readDefinition } from '../../src/pool/config/pool-definition.js';
import { openPool } from '../../src/pool/open-pool.js';
import { forgetJournals } from '../support/janitor.js';
import type { Teardown } from '../support/pool.js';

export const caller = { uid: 0, gid: 0, pid: 1 };
export const O_RDWR = 2;

/** A pool on private directories that is opened and closed in this process. */
export class PoolRig {
  readonly folders: Folders;
  readonly warnings: string[] = [];
  /** The keys of a pool that was created with `encrypt`. */
  keys: PoolKeys | undefined;
  /** The only key of such a pool. */
  readonly secret = new Secret(randomBytes(256));
  readonly #open = new Set<Pool>();

  private constructor(readonly root: string) {
    this.folders = { config: join(root, 'config'), state: join(root, 'state'), run: join(root, 'run') };
  }

  static async create(t: Teardown, disks = 6, { encrypt = false } = {}): Promise<PoolRig> {
    const rig = new PoolRig(await mkdtemp(join(tmpdir(), 'ostraka-pool-')));
    t.teardown(async () => {
      for (const pool of rig.#open) await pool.close().catch(() => undefined);
      await forgetJournals(rig.folders.config);
      await rm(rig.root, { recursive: true, force: true });
    });
    const directories = rig.disks(disks);
    for (const directory of directories) await mkdir(directory);
    const encryption = encrypt
      ? { secrets: () => Promise.resolve([{ kind: 'key-file' as const, secret: rig.secret }]) }
      : undefined;
    const options = {
      folders: rig.folders,
      name: 'p',
      disks: directories,
      code: undefined,
      witnesses: [],
      zones: [],
      encryption,
    };
    rig.keys = (await createPool(options)).keys;
    return rig;
  }

  disks(count = 6): string[] {
    return Array.from({ length: count }, (_, index) => join(this.root, `disk${index}`));
  }

  async open(readOnly = false): Promise<Pool> {
    const definition = await readDefinition(this.folders, 'p');
    const log: Log = (level, message) => {
      if (level !== 'info') this.warnings.push(message);
    };
    const pool = await openPool({
      environment: nativeEnvironment(this.folders, definition, log, { keys: this.keys }),
      definition,
      readOnly,
      log,
      progress: () => undefined,
      onInvalidate: () => undefined,
    });
    this.#open.add(pool);
    return pool;
  }

  async close(pool: Pool): Promise<void> {
    this.#open.delete(pool);
    await pool.close();
  }
}

export async function writeFile(pool: Pool, name: string, content: Buffer): Promise<number> {
  const { attributes, handle } = await pool.namespace.create(1, name, 0o644, O_RDWR, caller);
  for (let at = 0; at < content.length; at += 1 << 20) {
    await pool.namespace.write(attributes.ino, handle, at, content.subarray(at, at + (1 << 20)), caller);
  }
  await pool.namespace.flush(attributes.ino, handle);
  await pool.namespace.release(attributes.ino, handle);
  return attributes.ino;
}

export async function readFile(pool: Pool, name: string): Promise<Buffer> {
  const { ino, size } = must(await pool.namespace.lookup(1, name), 'the name is there');
  const handle = await pool.namespace.open(ino, 0, caller);
  const result = await pool.namespace.read(ino, handle, 0, size);
  const content = Buffer.concat(result.pieces);
  result.release();
  await pool.namespace.release(ino, handle);
  return content;
}
