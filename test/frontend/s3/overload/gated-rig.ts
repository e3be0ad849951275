/** Provides an S3 server whose operations only record their requests, and wait if the test asks for it. */
import type { RequestPeer } from '../../../../src/frontend/s3/api/caller.js';
import type { S3Handler } from '../../../../src/frontend/s3/api/exchange.js';
import type { RefusalCause } from '../../../../src/frontend/s3/api/load.js';
import type { S3ServerOptions } from '../../../../src/frontend/s3/api/server.js';
import type { Test } from '../../../engine/namespace/fixture.js';
import { ServerRig, until, type Headers, type RawConnection } from '../server-rig.js';

export class GatedRig {
  /** The client of each request that has reached its operation. */
  readonly clients: RequestPeer[] = [];
  rig!: ServerRig;
  #gates: (() => void)[] = [];

  /** A request with the header `x-gate` waits for `release`. A PUT then reads its body. */
  static async open(t: Test, settings: Partial<S3ServerOptions> = {}): Promise<GatedRig> {
    const gated = new GatedRig();
    const handler: S3Handler = async ({ method, headers, client, body }) => {
      gated.clients.push(client);
      if (headers.has('x-gate')) await new Promise<void>((open) => gated.#gates.push(open));
      if (method === 'PUT') await body.receive(() => Promise.resolve());
      return {};
    };
    gated.rig = await ServerRig.open(t, settings, handler);
    t.teardown(() => gated.release());
    return gated;
  }

  get waiting(): number {
    return this.#gates.length;
  }

  /** The causes that have occurred. */
  get refusals(): Partial<Record<RefusalCause, number>> {
    return Object.fromEntries(Object.entries(this.rig.server.load.refusals).filter(([, count]) => count > 0));
  }

  release(): void {
    for (const open of this.#gates.splice(0)) open();
  }

  /** Returns a connection once the server has accepted it, or has closed this or another one for lack of room. */
  async connect(address?: string): Promise<RawConnection> {
    const seen = (): number => {
      const { connections, refusals } = this.rig.server.load;
      return connections + refusals.connections + refusals.address_connections;
    };
    const before = seen();
    const raw = await this.rig.connect(address);
    await until(() => seen() > before);
    return raw;
  }

  /**
   * Sends a request, and returns the code of its error or else its status. A connection that closes gives an empty
   * text.
   */
  async ask(raw: RawConnection, request: Buffer | string = this.rig.head('GET', '/b/k')): Promise<string> {
    raw.text = '';
    raw.socket.write(request);
    return outcomeOf(raw);
  }

  /** Starts a signed request that stays in flight. */
  async hold(address?: string, headers: Headers = {}): Promise<RawConnection> {
    const raw = await this.connect(address);
    const before = this.waiting;
    raw.socket.write(this.rig.head('GET', '/b/k', { 'x-gate': '1', ...headers }));
    await until(() => this.waiting > before);
    return raw;
  }
}

export async function outcomeOf(raw: RawConnection): Promise<string> {
  const text = await raw.receive(/^HTTP\/1.1 2[^]*\r\n\r\n|<\/Error>/);
  return /<Code>(\w+)/.exec(text)?.[1] ?? text.slice(9, 12);
}
