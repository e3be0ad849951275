/**
 * Provides the machine for the guides to S3. The test must have its own network, so that the servers get their default
 * ports and the clients can reach nothing else.
 */
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { must } from '../../../src/base/assert.js';
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { Machine } from '../../support/manual/machine.js';
import type { Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { s3ProgramFolder } from '../../support/s3-programs.js';
import { readSource } from '../../support/sources.js';

/** Mounts a new pool at /srv/NAME. The shell has the S3 clients, but none of this machine's settings for them. */
export async function s3Machine(t: Teardown, name = 'photos'): Promise<Machine> {
  if (lacksOwnNetwork !== false) {
    throw new Error(lacksOwnNetwork);
  }
  await run('ip', ['link', 'set', 'lo', 'up']);
  const machine = await Machine.withDisks(t, name, ['a', 'b', 'c']);
  const { env } = machine.pool;
  const inherited = Object.keys(env).filter((variable) => /^(AWS|XDG)_|_proxy$/i.test(variable));
  for (const variable of inherited) {
    env[variable] = undefined;
  }
  env.HOME = machine.real('/root/');
  env.PATH = `${s3ProgramFolder}:${env.PATH ?? ''}`;
  env.MC_UPDATE = 'off';
  await machine.shell(`
    ostraka init ${name} --disk /mnt/{a,b,c}
    ostraka mount ${name} /srv/${name}`);
  return machine;
}

/** Lets the manual's placeholders stand for the key that `ostraka key create` has printed. */
export function useKey(machine: Machine, printed: string): void {
  const accessKey = must(/access_key: (\S+)/.exec(printed)?.[1], 'the command has printed an access key');
  const secretKey = must(/secret_key: (\S+)/.exec(printed)?.[1], 'the command has printed a secret');
  machine.replace({ '=YOUR_ACCESS_KEY': `='${accessKey}'`, '=YOUR_SECRET_KEY': `='${secretKey}'` });
}

/** Saves the JSON blocks of a page in their order, under the names that the page gives them. */
export async function saveJsonBlocks(machine: Machine, page: string, names: readonly string[]): Promise<void> {
  const { text } = await readSource(page);
  const blocks = [...text.matchAll(/```json([^`]*)```/g)];
  for (const [at, name] of names.entries()) {
    const json = must(blocks[at]?.[1], `${page} shows ${name}`);
    await writeFile(machine.real(`/root/${name}`), json);
  }
}

/** Writes NAME.crt and NAME.key. */
export async function createCertificate(machine: Machine, name: string): Promise<void> {
  await machine.shell(`
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=${name}.example.com -keyout ${name}.key -out ${name}.crt`);
}

/** Starts a server that stands for https://example.com, and accepts every request. */
export async function startWebhook(t: Teardown, machine: Machine): Promise<void> {
  const server = createServer((_request, response) => response.end());
  server.listen(8080, '127.0.0.1');
  t.teardown(() => {
    server.close().closeAllConnections();
  });
  await once(server, 'listening');
  machine.replace({ 'https://example.com': 'http://127.0.0.1:8080', 'example.com': '127.0.0.1:8080' });
}
