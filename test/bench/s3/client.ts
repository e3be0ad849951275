/**
 * A lean S3 client for the benchmark. An SDK would use more processor time than the servers do. It verifies all content
 * that it reads.
 */
import { createCipheriv, createHash, createHmac } from 'node:crypto';
import type { Credentials } from '../../support/s3-pool.js';
import { Connection, type Answer } from './connection.js';

const MiB = 1024 ** 2;
/** Servers close connections that stay idle for longer, perhaps just when the next request begins. */
const REUSE_MS = 3000;
const SIGNED_HEADERS = 'host;x-amz-content-sha256;x-amz-date';
const UNSIGNED = 'UNSIGNED-PAYLOAD';

/** Incompressible bytes. Their number is odd, so that no two blocks of a larger object are alike. */
const NOISE = createCipheriv('aes-128-ctr', Buffer.alloc(16, 1), Buffer.alloc(16)).update(Buffer.alloc(64 * MiB + 1));

/** An object's number decides where its content begins in the noise. */
export interface Sample {
  readonly key: string;
  readonly number: number;
  readonly bytes: number;
}

function* content({ number }: Sample, start: number, end: number): Generator<Buffer> {
  for (let at = start; at < end;) {
    const from = (number * 4099 + at) % NOISE.length;
    const piece = NOISE.subarray(from, from + Math.min(end - at, 4 * MiB));
    at += piece.length;
    yield piece;
  }
}

const hmac = (key: Buffer, text: string): Buffer => createHmac('sha256', key).update(text).digest();
const escape = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);

export class BenchClient {
  readonly #open = new Set<Connection>();
  readonly #idle: { connection: Connection; sinceMs: number }[] = [];
  #signing = { scope: '', key: Buffer.alloc(0) as Buffer };

  constructor(
    private readonly port: number,
    private readonly credentials: Credentials,
    private readonly host = '127.0.0.1',
    /** The authority of a server that uses TLS. */
    private readonly ca?: string,
  ) {}

  close(): void {
    for (const connection of this.#open) this.#close(connection);
  }

  async createBucket(bucket: string): Promise<void> {
    await this.#send('PUT', `/${bucket}`);
  }

  async put(bucket: string, sample: Sample): Promise<void> {
    await this.#send('PUT', `/${bucket}/${sample.key}`, '', sample);
  }

  async get(bucket: string, sample: Sample): Promise<void> {
    const seen = { bytes: 0, same: true };
    await this.#send('GET', `/${bucket}/${sample.key}`, '', undefined, (chunk) => {
      let at = 0;
      for (const piece of content(sample, seen.bytes, seen.bytes + chunk.length)) {
        seen.same &&= piece.equals(chunk.subarray(at, at + piece.length));
        at += piece.length;
      }
      seen.bytes += chunk.length;
    });
    if (!seen.same || seen.bytes !== sample.bytes) throw new Error(`${sample.key} has the wrong content`);
  }

  async head(bucket: string, { key, bytes }: Sample): Promise<void> {
    if ((await this.#send('HEAD', `/${bucket}/${key}`)).contentLength !== bytes) {
      throw new Error(`${key} has the wrong size`);
    }
  }

  async delete(bucket: string, { key }: Sample): Promise<void> {
    await this.#send('DELETE', `/${bucket}/${key}`);
  }

  async page(
    bucket: string,
    from: { token?: string | undefined; after?: string },
  ): Promise<{ keys: string[]; token: string | undefined }> {
    const { token, after } = from;
    const query = `${token === undefined ? '' : `continuation-token=${escape(token)}&`}list-type=2${after ? `&start-after=${escape(after)}` : ''}`;
    const { text } = await this.#send('GET', `/${bucket}`, query);
    return {
      keys: Array.from(text.matchAll(/<Key>([^<]*)</g), ([, key = '']) => key),
      token: text.includes('<IsTruncated>true<')
        ? /<NextContinuationToken>([^<]*)/.exec(text)?.[1]?.replaceAll('&amp;', '&')
        : undefined,
    };
  }

  /** @param samples all objects of the bucket, in order */
  async list(bucket: string, samples: readonly Sample[]): Promise<void> {
    let count = 0;
    let token = undefined as string | undefined;
    do {
      const page = await this.page(bucket, { token });
      if (page.keys.some((key) => key !== samples[count++]?.key)) {
        throw new Error(`the listing is wrong at key ${count}`);
      }
      token = page.keys.length === 0 ? undefined : page.token;
    } while (token !== undefined);
    if (count !== samples.length) throw new Error(`the listing has ${count} of ${samples.length} keys`);
  }

  /** @param query in canonical order */
  #sign(method: string, path: string, query: string): string {
    const { accessKeyId, secretAccessKey } = this.credentials;
    const host = `${this.host}:${this.port}`;
    const date = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
    const scope = `${date.slice(0, 8)}/us-east-1/s3/aws4_request`;
    if (scope !== this.#signing.scope) {
      this.#signing = { scope, key: scope.split('/').reduce(hmac, Buffer.from(`AWS4${secretAccessKey}`)) };
    }
    const headers = `host:${host}\nx-amz-content-sha256:${UNSIGNED}\nx-amz-date:${date}\n`;
    const digest = createHash('sha256')
      .update([method, path, query, headers, SIGNED_HEADERS, UNSIGNED].join('\n'))
      .digest('hex');
    const signature = hmac(this.#signing.key, ['AWS4-HMAC-SHA256', date, scope, digest].join('\n')).toString('hex');
    const authorization = `AWS4-HMAC-SHA256 Credential=${accessKeyId}/${scope}, SignedHeaders=${SIGNED_HEADERS}, Signature=${signature}`;
    return `${headers.replaceAll('\n', '\r\n')}authorization:${authorization}\r\n`;
  }

  #close(connection: Connection): void {
    connection.close();
    this.#open.delete(connection);
  }

  #connection(): Connection {
    for (let idle = this.#idle.pop(); idle !== undefined; idle = this.#idle.pop()) {
      if (idle.connection.reusable && performance.now() - idle.sinceMs < REUSE_MS) return idle.connection;
      this.#close(idle.connection);
    }
    const connection = new Connection(this.host, this.port, this.ca);
    this.#open.add(connection);
    return connection;
  }

  async #send(
    method: string,
    path: string,
    query = '',
    body?: Sample,
    onData?: (data: Buffer) => void,
  ): Promise<Answer> {
    const length = method === 'PUT' ? `content-length:${body?.bytes ?? 0}\r\n` : '';
    const head = `${method} ${query === '' ? path : `${path}?${query}`} HTTP/1.1\r\n${this.#sign(method, path, query)}${length}\r\n`;
    const connection = this.#connection();
    const answer = await connection
      .send({ head, body: body && content(body, 0, body.bytes), onData })
      .finally(() => this.#idle.push({ connection, sinceMs: performance.now() }));
    if (answer.status < 300) return answer;
    throw new Error(`${method} ${path}: ${answer.status} ${answer.text.slice(0, 300)}`);
  }
}
