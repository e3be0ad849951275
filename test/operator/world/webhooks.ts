/** Receives the alerts and the notifications of the pool. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import type { Teardown } from '../../support/pool.js';

/** A message that has this word gets an error. */
export const REFUSED = 'indigestible';

export class Webhooks {
  readonly #messages: { hook: string; message: string }[] = [];
  readonly #server = createServer((request, response) => {
    this.#receive(request, response).catch(() => response.destroy());
  });

  async start(t: Teardown): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => this.#server.close().closeAllConnections());
  }

  urlOf(hook: string): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/${hook}`;
  }

  /** Counts the messages to a hook that have all these parts in their token or their body. */
  count(hook: string, ...parts: readonly string[]): number {
    const ofHook = this.#messages.filter((each) => each.hook === hook);
    return ofHook.filter(({ message }) => parts.every((part) => message.includes(part))).length;
  }

  async #receive(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const hook = request.url?.slice(1) ?? '';
    const message = `${request.headers.authorization} ${await text(request)}`;
    this.#messages.push({ hook, message });
    response.writeHead(message.includes(REFUSED) ? 503 : 200).end();
  }
}
