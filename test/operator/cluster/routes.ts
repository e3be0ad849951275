/** Sends a request by the command, with `--endpoint` or over HTTP, and tells whether it has claimed success. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import type { PartitionsPage } from '../../../src/admin/api/partitions-page.js';
import { WAIT_MS } from '../../support/cluster/rig/host-cluster.js';
import { run, type RunResult } from '../../support/run.js';
import type { Dice } from '../dice.js';
import type { Wish } from './requests.js';
import type { ClusterWorld } from './world.js';

export const ROUTES = ['command', 'endpoint', 'http', 'endpoint behind a failing proxy'] as const;
export type Route = (typeof ROUTES)[number];

export interface Claim {
  readonly isSuccess: boolean;
  readonly said: string;
}

const claimOf = ({ code, stdout, stderr }: RunResult): Claim => ({
  isSuccess: code === 0,
  said: `exit ${code}: ${stdout}${stderr}`,
});

function post(world: ClusterWorld, host: string, path: string, body: string, headers = {}): Promise<Response> {
  const sent = { ...headers, authorization: `Bearer ${world.token}`, 'content-type': 'application/json' };
  return fetch(`http://${world.consoleOf(host)}${path}`, { method: 'POST', body, headers: sent });
}

async function overHttp(world: ClusterWorld, host: string, { request: { verb, ...fields } }: Wish): Promise<Claim> {
  const response = await post(world, host, `/api/v1/${verb}`, JSON.stringify(fields));
  const said = await response.text();
  if (!response.ok) return { isSuccess: false, said };
  const { missing = [], gaps = [] } = JSON.parse(said) as Partial<PartitionsPage>;
  // A restore counts the paths that it could not put back.
  return { isSuccess: missing.length + gaps.length === 0 && !/"failed":[1-9]/.test(said), said };
}

async function withEndpoint({ token, machines }: ClusterWorld, address: string, { words }: Wish): Promise<Claim> {
  const env = { ...machines.env, OSTRAKA_TOKEN: token };
  return claimOf(
    await run('sh', ['-c', `ostraka --endpoint http://${address} ${words}`], { env, mayFail: true, limitMs: WAIT_MS }),
  );
}

/** The proxy answers one request with an error of its own, before or after it has passed that on. */
async function behindProxy(world: ClusterWorld, host: string, wish: Wish, dice: Dice): Promise<Claim> {
  const failing = dice.between(1, 3);
  const isPassedOn = dice.oneIn(2);
  const status = dice.pick([404, 429, 500, 503]);
  let count = 0;
  const proxy = createServer((request, response) => {
    count++;
    const fails = count === failing;
    const relay = async (): Promise<unknown> => {
      const body = await text(request);
      if (fails && !isPassedOn) return response.writeHead(status).end();
      const headers = Object.entries(request.headers).filter(([name]) => name.startsWith('ostraka-'));
      const answer = await post(world, host, request.url ?? '', body, Object.fromEntries(headers));
      const said = await answer.text();
      return fails ? response.writeHead(status).end() : response.writeHead(answer.status).end(said);
    };
    relay().catch(() => response.destroy());
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const { port } = proxy.address() as AddressInfo;
  return withEndpoint(world, `127.0.0.1:${port}`, wish).finally(() => proxy.close().closeAllConnections());
}

export async function send(world: ClusterWorld, route: Route, wish: Wish, dice: Dice): Promise<Claim> {
  const host = dice.pick(world.cluster.hosts);
  if (route === 'command') return claimOf(await world.cluster.run(host, wish.words, true));
  if (route === 'endpoint') return withEndpoint(world, world.consoleOf(host), wish);
  if (route !== 'http') return behindProxy(world, host, wish, dice);
  return overHttp(world, host, wish).catch((error: unknown) => ({ isSuccess: false, said: String(error) }));
}
