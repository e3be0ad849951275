/** A second machine, which `ostraka server` runs. Replication, migration and backups over ssh use it. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { shellWordForMessage } from '../../../src/base/printable.js';
import { TestPool, until } from '../../support/pool.js';
import { freePort } from '../../support/ports.js';
import { claim, HANG_MS } from '../claims.js';
import { words } from '../words.js';
import { send, sendS3, type Key, type Reply, type S3Request } from './http.js';
import type { Machine } from './machine.js';

export const FAR_KEY: Key = { id: 'far-root', secret: 'far-root-secret' };

export class FarServer {
  #process: ChildProcess | undefined;
  #output = '';

  private constructor(
    private readonly world: Machine,
    readonly pool: TestPool,
    readonly port: number,
  ) {}

  static async create(world: Machine): Promise<FarServer> {
    const pool = await TestPool.create(world, { name: 'far', disks: 1, raw: true, program: world.program });
    const server = new FarServer(world, pool, await freePort());
    await server.start();
    await server.#installSsh();
    return server;
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  s3(name: string, request?: S3Request): Promise<Reply> {
    return sendS3({ port: this.port }, FAR_KEY, name, request);
  }

  async newBucket(): Promise<string> {
    const bucket = this.world.fresh('far');
    await this.s3(bucket, { method: 'PUT' });
    const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
    const { status } = await this.s3(bucket, { method: 'PUT', query: { versioning: '' }, body });
    claim('the status of a request to the far server', status, 200);
    return bucket;
  }

  /** Serves S3 at a second address, which never answers a request for one object. */
  async holdBack(name: string): Promise<{ url: string; waiting: ReadonlySet<ServerResponse> }> {
    const waiting = new Set<ServerResponse>();
    const gate = createServer(({ url = '', method = 'GET', headers }, response) => {
      if (url.includes(name)) {
        waiting.add(response);
        response.on('close', () => waiting.delete(response));
        return;
      }
      send({ port: this.port }, url, { method, headers }).then(
        (reply) => response.writeHead(reply.status, reply.headers).end(reply.body),
        () => response.destroy(),
      );
    });
    await once(gate.listen(0, '127.0.0.1'), 'listening');
    this.world.teardown(() => gate.close().closeAllConnections());
    return { url: `http://127.0.0.1:${(gate.address() as AddressInfo).port}`, waiting };
  }

  async start(): Promise<void> {
    const { disks, mountpoint, env } = this.pool;
    const addresses = words`--listen 127.0.0.1:${this.port} --console 127.0.0.1:0`;
    const args = words`${this.world.program} server ${disks} --name far --mount ${mountpoint} ${addresses}`;
    const root = { OSTRAKA_ROOT_USER: FAR_KEY.id, OSTRAKA_ROOT_PASSWORD: FAR_KEY.secret };
    const child = spawn(process.execPath, args, { env: { ...env, ...root, NODE_OPTIONS: '' } });
    this.#process = child;
    this.#output = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (data) => {
        this.#output += String(data);
      });
    }
    await until('the far server starts', async () => /^S3: /m.test(this.#output) || child.exitCode !== null, HANG_MS);
    if (child.exitCode !== null) throw new Error(`the far server has exited: ${this.#output}`);
  }

  async reload(): Promise<void> {
    this.#output = '';
    this.#process?.kill('SIGHUP');
    await until('the far server reloads', async () => /^The reload /m.test(this.#output), HANG_MS);
  }

  async stop(): Promise<void> {
    if (this.#process?.exitCode !== null) return;
    this.#process.kill('SIGTERM');
    await once(this.#process, 'exit');
  }

  /** The pool finds this "ssh" first. It opens no connection, and runs what sshd would run on the far machine. */
  async #installSsh(): Promise<void> {
    const folders = ['CONFIG', 'STATE', 'RUN'].map((kind) => `OSTRAKA_${kind}_DIR`);
    const variables = folders.map((name) => `${name}=${this.pool.env[name]}`);
    const command = words`env ${variables} ${process.execPath} ${this.world.program} backup serve far`;
    const script = `#!/bin/sh\nexec ${command.map(shellWordForMessage).join(' ')}\n`;
    await mkdir(this.world.programs);
    await writeFile(join(this.world.programs, 'ssh'), script, { mode: 0o755 });
  }
}
