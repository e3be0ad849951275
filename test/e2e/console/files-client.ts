/** Calls the console's file routes over HTTP, as the operator. Paths are written as the routes take them. */
import { must } from '../../../src/base/assert.js';
import {
  TOKEN_HEADER,
  type ErrorAnswer,
  type SignInAnswer,
  type SignInRequest,
} from '../../../src/frontend/console/api/messages.js';
import type {
  EntryReport,
  ListingReport,
  RemovalReport,
  StartedUploadReport,
} from '../../../src/frontend/console/files/messages.js';
import type { TestPool } from '../../support/pool.js';

type Query = Readonly<Record<string, string | number | boolean>>;

export class FilesClient {
  private constructor(
    private readonly origin: string,
    private readonly headers: Readonly<Record<string, string>>,
  ) {}

  /** The pool's console must be running. Without a key, the session is the operator's. */
  static async signIn(pool: TestPool, key?: SignInRequest): Promise<FilesClient> {
    const { origin, hash } = new URL(((await pool.json(['console', 'login', pool.name])) as { url: string }).url);
    const type = { 'content-type': 'application/json' };
    const body = JSON.stringify(key ?? { link: hash.replace('#login=', '') });
    const response = await fetch(`${origin}/api/session`, { method: 'POST', headers: type, body });
    const cookie = response.headers.get('set-cookie')?.split(';')[0] ?? '';
    return new FilesClient(origin, { cookie, [TOKEN_HEADER]: ((await response.json()) as SignInAnswer).token });
  }

  /** @throws Error with the `code` of the answer, unless that is a success */
  async send(method: string, route: string, query: Query, body?: Uint8Array | string, headers = {}): Promise<Response> {
    const text = Object.entries(query).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
    const url = `${this.origin}/api/${route}?${text.join('&')}`;
    const response = await fetch(url, { method, body, headers: { ...this.headers, ...headers } });
    if (response.ok) return response;
    const { code, message } = ((await response.json()) as ErrorAnswer).error;
    throw Object.assign(new Error(message), { code });
  }

  async call<Answer>(method: string, route: string, query: Query, body?: Uint8Array | string): Promise<Answer> {
    return (await (await this.send(method, `files/${route}`, query, body)).json()) as Answer;
  }

  async control(request: object): Promise<unknown> {
    return (
      await this.send('POST', 'control', {}, JSON.stringify(request), { 'content-type': 'application/json' })
    ).json();
  }

  list(path: string, more: Query = {}): Promise<ListingReport> {
    return this.call('GET', 'list', { path, ...more });
  }

  async entry(path: string): Promise<EntryReport> {
    const names = path.split('/');
    const prefix = names.pop() ?? '';
    return must((await this.list(names.join('/'), { prefix })).entries[0], `${path} is listed`);
  }

  async read(path: string, more: Query = {}, headers = {}): Promise<Buffer> {
    return Buffer.from(
      await (await this.send('GET', 'files/content', { path, ...more }, undefined, headers)).arrayBuffer(),
    );
  }

  async begin(path: string, size: number, overwrite = false): Promise<string> {
    return (await this.call<StartedUploadReport>('POST', 'upload', { path, size, overwrite })).id;
  }

  async upload(path: string, content: Uint8Array | string, overwrite = false): Promise<void> {
    const id = await this.begin(path, Buffer.byteLength(content), overwrite);
    await this.call('PUT', 'upload', { id, offset: 0 }, content);
    await this.call('POST', 'finish', { id });
  }

  async rename(path: string, to: string): Promise<void> {
    await this.call('POST', 'rename', { path, to, ino: (await this.entry(path)).ino ?? 0 });
  }

  async archive(path: string, more: Query = {}, headers = {}): Promise<Buffer> {
    return Buffer.from(
      await (await this.send('GET', 'files/archive', { path, ...more }, undefined, headers)).arrayBuffer(),
    );
  }

  /** Returns the number of entries that each request has removed. */
  async remove(path: string): Promise<number[]> {
    const { ino = 0 } = await this.entry(path);
    const counts: number[] = [];
    for (let step = { removed: 0, done: false }; !step.done; counts.push(step.removed)) {
      step = await this.call<RemovalReport>('DELETE', 'entry', { path, ino });
    }
    return counts;
  }
}
