/**
 * Provides an S3 server over an in-memory pool, with a clock that the test moves, and clients that can send any bytes.
 */
import { createHash, createHmac } from 'node:crypto';
import { once } from 'node:events';
import { request, type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { S3Client } from '@aws-sdk/client-s3';
import { systemRandom, type Random, type Time } from '../../../src/base/async/clock.js';
import { onBug } from '../../../src/base/bugs.js';
import type { S3Handler } from '../../../src/frontend/s3/api/exchange.js';
import type { S3Server, S3ServerOptions } from '../../../src/frontend/s3/api/server.js';
import { Hasher } from '../../../src/frontend/s3/hashing/hasher.js';
import { listen } from '../../../src/frontend/s3/http/listener.js';
import { startS3Server } from '../../../src/frontend/s3/server.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import type { Test } from '../../engine/namespace/fixture.js';
import { BucketRig } from '../../engine/objects/fixture.js';

process.env.AWS_EC2_METADATA_DISABLED = 'true';
process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';

/** The example key of the AWS documentation. */
export const KEY = { id: 'AKIAIOSFODNN7EXAMPLE', secret: 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY' };
export const USER = { name: 'main', policies: ['own-buckets'], groups: [], disabled: false, uid: 1000, gid: 100 };

export type Headers = Readonly<Record<string, string>>;

export interface Reply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  /** The code of the error, or the status if there is none. */
  readonly outcome: string | number;
}

/** Its timers are manual. Its date is the real one, since the SDK signs with that. */
class DatedClock extends ManualClock {
  override now(): Time {
    return { seconds: Math.floor(Date.now() / 1000), nanoseconds: 0 };
  }
}

export const sha256 = (data: string | Uint8Array): string => createHash('sha256').update(data).digest('hex');

export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await condition())) await sleep(5);
}

/**
 * Returns `data` with one random change: a byte replaced, bytes inserted, a range removed or repeated, or the end cut
 * off.
 */
export function mutate(random: Random, data: Buffer): Buffer {
  const at = random.below(data.length + 1);
  const end = at + 1 + random.below(12);
  const tokens = [
    '\r\n',
    '%',
    '%ff',
    '/',
    ',',
    ';',
    '=',
    ':',
    '-',
    '"',
    ' ',
    '9'.repeat(30),
    '\xff',
    '\0',
    '<',
    '&#0;',
  ];
  const middles = [
    random.bytes(1),
    Buffer.from(tokens[random.below(tokens.length)] ?? '', 'latin1'),
    Buffer.alloc(0),
    data.subarray(at, end),
  ];
  const kind = random.below(5);
  return Buffer.concat([
    data.subarray(0, at),
    middles[kind] ?? Buffer.alloc(0),
    data.subarray([at + 1, at, end, at, data.length][kind]),
  ]);
}

/** Returns a source that delivers `data` in pieces of random sizes. */
export function inPieces(random: Random, data: Buffer, bytesMax: number): { next(): Promise<Buffer | undefined> } {
  let at = 0;
  return {
    next: async () => {
      if (at >= data.length) return undefined;
      const start = at;
      at += 1 + random.below(bytesMax);
      return data.subarray(start, at);
    },
  };
}

export class RawConnection {
  /** Everything received so far, with one character for each byte. */
  text = '';
  readonly closed: Promise<unknown>;

  constructor(readonly socket: Socket) {
    socket.on('data', (data) => (this.text += data.toString('latin1'))).on('error', () => undefined);
    this.closed = new Promise((resolve) => socket.once('close', resolve));
  }

  /** Waits until the text matches or the connection has closed, and returns the text. */
  async receive(pattern: RegExp): Promise<string> {
    await until(() => pattern.test(this.text) || this.socket.destroyed);
    return this.text;
  }
}

export class ServerRig {
  private constructor(
    readonly objects: BucketRig,
    readonly server: S3Server,
    readonly clock: ManualClock,
    readonly logs: string[],
    readonly client: S3Client,
  ) {}

  /** @param handler replaces the operations */
  static async open(t: Test, settings: Partial<S3ServerOptions> = {}, handler?: S3Handler): Promise<ServerRig> {
    const objects = await BucketRig.open(t);
    await objects.store.accounts.addKey(USER, KEY);
    onBug((bug) => {
      throw bug;
    });
    const clock = new DatedClock();
    const logs: string[] = [];
    const address = { host: '127.0.0.1', port: 0, region: 'us-east-1', signatureV2: false };
    const options: S3ServerOptions = {
      ...address,
      store: objects.store,
      clock,
      random: systemRandom,
      log: (_, line) => logs.push(line),
      ...settings,
      // The clock stands still, so a delayed failure would never be answered.
      limits: { failures: 1_000_000, ...settings.limits },
    };
    const server = await (handler === undefined
      ? startS3Server(options)
      : listen(options, new Hasher(clock), () => handler));
    const credentials = { accessKeyId: KEY.id, secretAccessKey: KEY.secret };
    const client = new S3Client({
      endpoint: server.url,
      region: options.region,
      forcePathStyle: true,
      credentials,
      maxAttempts: 1,
    });
    t.teardown(async () => {
      client.destroy();
      await Promise.all([server.close(), clock.advance(60_000)]);
    });
    return new ServerRig(objects, server, clock, logs, client);
  }

  get port(): number {
    return Number(new URL(this.server.url).port);
  }

  /** Returns the headers with a Signature Version 4. The query must be in canonical form. */
  sign(method: string, url: string, given: Headers = {}, secret = KEY.secret): Headers {
    const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
    const headers: Headers = {
      host: `127.0.0.1:${this.port}`,
      'x-amz-date': time,
      'x-amz-content-sha256': 'UNSIGNED-PAYLOAD',
      ...given,
    };
    const names = Object.keys(headers).sort();
    const [path, query = ''] = url.split('?');
    const lines = [
      method,
      path,
      query,
      ...names.map((name) => `${name}:${headers[name]}`),
      '',
      names.join(';'),
      headers['x-amz-content-sha256'],
    ];
    const scope = [time.slice(0, 8), 'us-east-1', 's3', 'aws4_request'];
    const toSign = ['AWS4-HMAC-SHA256', time, scope.join('/'), sha256(Buffer.from(lines.join('\n'), 'latin1'))].join(
      '\n',
    );
    const signature = [...scope, toSign].reduce(
      (key, text) => createHmac('sha256', key).update(text).digest(),
      Buffer.from(`AWS4${secret}`),
    );
    const parts = `Credential=${KEY.id}/${scope.join('/')}, SignedHeaders=${names.join(';')}, Signature=${signature.toString('hex')}`;
    return { ...headers, authorization: `AWS4-HMAC-SHA256 ${parts}` };
  }

  /** Returns the request line and the signed headers. */
  head(method: string, url: string, headers: Headers = {}, secret?: string): Buffer {
    const lines = Object.entries(this.sign(method, url, headers, secret)).map(
      ([name, value]) => `${name}: ${value}\r\n`,
    );
    return Buffer.from(`${method} ${url} HTTP/1.1\r\n${lines.join('')}\r\n`, 'latin1');
  }

  /** Sends exactly these headers, on a new connection. */
  async send(method: string, url: string, headers: Headers = {}, body?: string | Buffer): Promise<Reply> {
    const outgoing = request({
      host: '127.0.0.1',
      port: this.port,
      method,
      path: url.replace(this.server.url, ''),
      headers,
      agent: false,
    });
    const [response] = (await once(outgoing.end(body && Buffer.from(body)), 'response')) as [IncomingMessage];
    const text = Buffer.concat((await response.toArray()) as Buffer[]).toString();
    const status = response.statusCode ?? 0;
    return { status, headers: response.headers, text, outcome: /<Error><Code>(\w+)/.exec(text)?.[1] ?? status };
  }

  signed(method: string, url: string, headers: Headers = {}, body?: string | Buffer): Promise<Reply> {
    return this.send(method, url, this.sign(method, url, headers), body);
  }

  /** @param localAddress any address of 127.0.0.0/8 */
  async connect(localAddress = '127.0.0.1'): Promise<RawConnection> {
    const socket = connect({ port: this.port, host: '127.0.0.1', localAddress });
    await once(socket, 'connect');
    return new RawConnection(socket);
  }
}
