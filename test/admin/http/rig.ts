/** Runs a daemon that serves a pool and its HTTP API in the test's own process. */
import { must } from '../../../src/base/assert.js';
import type { OperationTable } from '../../../src/admin/api/table.js';
import { AdminClient } from '../../../src/admin/http/client.js';
import { operations, type InputOf } from '../../../src/admin/operations.js';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { scopeNames } from '../../../src/admin/tokens/scope.js';
import { resolveUserFolders, ownUid, poolPaths } from '../../../src/pool/config/folders.js';
import { parseMountOptions } from '../../../src/pool/config/mount-options.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { Daemon } from '../../../src/daemon/daemon.js';
import type { AuditPage } from '../../../src/admin/monitoring/api/audit-page.js';
import { TestPool, until, type Teardown } from '../../support/pool.js';

export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly body: { readonly error?: { readonly code: string; readonly message: string } };
}

/** The scope that allows every request. */
export const EVERYTHING = [
  '*',
  ...[...scopeNames(operations)].flatMap(([name, byPattern]) => (byPattern ? [] : [name])),
];

/**
 * The server takes the test for a proxy, so that a request can come from an address with its own budget for failures.
 */
export const CONSOLE = { host: '127.0.0.1', port: 0, trustedProxies: ['127.0.0.1'] };

let addresses = 0;

export class ApiRig {
  url = '';
  #running: { readonly daemon: Daemon; readonly socket: ControlClient } | undefined;

  private constructor(
    readonly pool: TestPool,
    private readonly table: OperationTable,
  ) {}

  static async create(t: Teardown, { table = operations, mounted = false } = {}): Promise<ApiRig> {
    const pool = await TestPool.create({ teardown: () => undefined });
    const rig = new ApiRig(pool, table);
    t.teardown(() => rig.stop().finally(() => pool.destroy()));
    await rig.start(mounted);
    return rig;
  }

  get socket(): ControlClient {
    return must(this.#running, 'the daemon runs').socket;
  }

  get daemon(): Daemon {
    return must(this.#running, 'the daemon runs').daemon;
  }

  async start(mounted = false): Promise<void> {
    const { pool, table } = this;
    const folders = resolveUserFolders(pool.env, ownUid());
    const daemon = new Daemon({
      folders,
      table,
      definition: await readDefinition(folders, pool.name),
      mountOptions: parseMountOptions(['']),
      ...(mounted ? { mountpoint: pool.mountpoint } : { mountpoint: undefined, work: 'serve' }),
      log: () => undefined,
      progress: () => undefined,
    });
    await daemon.start();
    this.#running = {
      daemon,
      socket: must(await ControlClient.connect(poolPaths(folders, pool.name).socket), 'the daemon listens'),
    };
    this.url = (await this.socket.request({ verb: 'console', settings: CONSOLE }))?.url ?? '';
  }

  async stop(): Promise<void> {
    const { daemon, socket } = this.#running ?? {};
    this.#running = undefined;
    socket?.close();
    await (daemon?.handsOver === true ? daemon.stopped : daemon?.stop(true));
    await daemon?.endControl();
  }

  async token(name: string, more: Omit<InputOf<'token-create'>, 'name'> = {}): Promise<string> {
    return (await this.socket.request({ verb: 'token-create', name, scope: ['*'], readOnly: false, ...more })).token;
  }

  client(token: string): AdminClient {
    return new AdminClient({ endpoint: this.url, token });
  }

  /** Sends a POST, or without a body a GET. Each request comes from a new address, unless `headers` name one. */
  async send(
    path: string,
    token: string | undefined,
    body?: unknown,
    headers: Record<string, string> = {},
  ): Promise<Reply> {
    addresses++;
    const response = await fetch(`${this.url}/api/v1/${path}`, {
      ...(body !== undefined && { method: 'POST', body: typeof body === 'string' ? body : JSON.stringify(body) }),
      headers: {
        'content-type': 'application/json',
        'x-forwarded-for': `10.0.${(addresses >> 8) & 255}.${addresses & 255}`,
        ...(token !== undefined && { authorization: `Bearer ${token}` }),
        ...headers,
      },
    });
    return {
      status: response.status,
      headers: response.headers,
      body: JSON.parse((await response.text()) || '{}') as Reply['body'],
    };
  }

  /** Waits until `count` lines of the audit log match, and returns all that do, oldest first. */
  async audited(filter: InputOf<'audit-search'>['filter'] = {}, count = 1): Promise<AuditPage['items']> {
    let lines: AuditPage['items'] = [];
    const search = async (): Promise<boolean> =>
      (lines = (await this.socket.request({ verb: 'audit-search', filter })).items).length >= count;
    await until('the audit log has the lines', search);
    return lines.toReversed();
  }
}
