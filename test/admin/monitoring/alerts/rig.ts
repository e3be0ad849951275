/** Receivers for tests of alerts: a webhook on loopback, and scripts that record how they were called. */
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import type { EventReport } from '../../../../src/admin/monitoring/api/event-report.js';
import type { Teardown, TestPool } from '../../../support/pool.js';

export interface Webhook {
  readonly url: string;
  readonly requests: {
    readonly headers: IncomingHttpHeaders;
    readonly body: string;
    readonly status: number | 'hang';
  }[];
  /** How the next requests are answered. */
  status: number | 'hang';
  /** The events that it has accepted in the JSON format. */
  events(): EventReport[];
}

/** The path of every webhook, which must appear in no output. */
export const SECRET = 'hook-7f3a9c';

export async function startWebhook(t: Teardown, status: Webhook['status'] = 200): Promise<Webhook> {
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      hook.requests.push({ headers: request.headers, body, status: hook.status });
      if (hook.status !== 'hang') response.writeHead(hook.status, { Location: '/elsewhere' }).end(request.url);
    }, String);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => {
    server.close().closeAllConnections();
  });
  const hook: Webhook = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/${SECRET}`,
    requests: [],
    status,
    events: () =>
      hook.requests.filter((each) => each.status === 200).map(({ body }) => JSON.parse(body) as EventReport),
  };
  return hook;
}

export async function writeScript(path: string, body: string): Promise<string> {
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, `#!/bin/sh\n${body}\n`, { mode: 0o755 });
  return path;
}

/** Reads a file with one event on each line. */
export async function eventsIn(path: string): Promise<EventReport[]> {
  const lines = (await readFile(path, 'utf8').catch(() => '')).split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line) as EventReport);
}

/**
 * Returns the kinds of the events. The machine's own file system may be nearly full, so a warning of that is left out.
 */
export function kindsOf(events: readonly EventReport[]): string[] {
  return events.map(({ kind }) => kind).filter((kind) => kind !== 'space-low');
}

export async function historyOf(pool: TestPool): Promise<EventReport[]> {
  return JSON.parse((await pool.ostraka(['events', pool.name, '--json'])).stdout) as EventReport[];
}

export async function receiversOf(
  pool: TestPool,
): Promise<{ pending: number; failures: number; delivered_at: number | null }[]> {
  return JSON.parse((await pool.ostraka(['alert', 'list', pool.name, '--json'])).stdout) as Awaited<
    ReturnType<typeof receiversOf>
  >;
}
