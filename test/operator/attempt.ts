/** Runs the real command once, by a route and with a fault, while the clients work. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { open, readFile } from 'node:fs/promises';
import { AdminClient } from '../../src/admin/http/client.js';
import { chooseExitCode } from '../../src/cli/shared/exit-codes.js';
import { expect } from '../simulation/violation.js';
import type { TestPool } from '../support/pool.js';
import type { Plan, Printed, Route } from './action.js';
import { HANG_MS } from './claims.js';
import type { Fault } from './history.js';
import { Relay } from './relay.js';
import type { ClientErrors } from './world/clients.js';
import type { World } from './world/world.js';

interface Exit {
  /** It is null if the command was killed. */
  readonly code: number | null;
  readonly printed?: Printed;
  readonly messages: string;
}

export interface Attempt extends Exit {
  readonly verbs: readonly string[];
  /** The fault has struck while the command ran. */
  readonly wasDisturbed: boolean;
}

async function runCommand(
  world: World,
  pool: TestPool,
  args: readonly string[],
  plan: Plan,
  killed: AbortSignal,
): Promise<Exit> {
  const outputFile = plan.output ?? world.scratch('output');
  const errorFile = world.scratch('errors');
  const files = await Promise.all([open(plan.input ?? '/dev/null'), open(outputFile, 'w'), open(errorFile, 'w')]);
  const child = spawn(process.execPath, [world.program, ...args, '--json'], {
    cwd: pool.root,
    env: { ...pool.env, NODE_OPTIONS: '', OSTRAKA_TOKEN: world.token },
    stdio: files.map(({ fd }) => fd),
    timeout: HANG_MS,
    killSignal: 'SIGKILL',
  });
  killed.addEventListener('abort', () => child.kill('SIGKILL'));
  const [code] = (await once(child, 'exit')) as [number | null];
  await Promise.all(files.map((file) => file.close()));

  const errors = await readFile(errorFile, 'utf8');
  expect(code !== null || killed.aborted, 'progress', `the command has hung or crashed: ${errors}`);
  const output = plan.output === undefined ? await readFile(outputFile, 'utf8') : '{}';
  if (code !== 0) return { code, messages: errors || output };
  return { code, messages: errors, printed: JSON.parse(output) as Printed };
}

async function send(world: World, plan: Plan, route: Route, relay: Relay, killed: AbortSignal): Promise<Exit> {
  const { command } = plan;
  if (typeof command === 'function') {
    const api = new AdminClient({ endpoint: await relay.serveEndpoint(), token: world.token });
    return command(api).then(
      (answer) => ({ code: 0, printed: answer as Printed, messages: '' }),
      (error: unknown) => ({ code: chooseExitCode(error), messages: String(error) }),
    );
  }
  if (route === 'socket') await relay.interceptSocket();
  const remote = route === 'endpoint' ? ['--endpoint', await relay.serveEndpoint()] : [];
  const { pool } = route === 'far' ? await world.far() : world;
  return runCommand(world, pool, [...remote, ...command], plan, killed);
}

/** The pool is mounted before and afterwards. */
export async function attempt(world: World, plan: Plan, route: Route, fault: Fault): Promise<Attempt> {
  const killer = new AbortController();
  const kill = (): void => killer.abort();
  const relay = new Relay(world, 'request' in fault ? fault : undefined, kill);
  if (route === 'closed') await world.stop();
  const stopsPool = route === 'closed' || plan.interrupts === 'pool';
  if (!stopsPool) world.clients.start();

  const timer = fault.kind === 'kill the command at any time' ? setTimeout(kill, fault.delayMs) : undefined;
  let exit: Exit;
  let errors: ClientErrors;
  try {
    exit = await send(world, plan, route, relay, killer.signal);
  } finally {
    clearTimeout(timer);
    await relay.close();
    errors = await world.clients.stop();
  }

  const killedDaemon = relay.hasStruck && fault.kind === 'kill the daemon';
  const interruptedS3 = killedDaemon || plan.interrupts === 's3';
  expect(killedDaemon || errors.mount === undefined, 'progress', `the mount's client has failed: ${errors.mount}`);
  expect(interruptedS3 || errors.s3 === undefined, 'progress', `the S3 client has failed: ${errors.s3}`);
  if (plan.interrupts === 'pool' && exit.code === 0) await world.loseMemory();
  if (stopsPool || interruptedS3) await world.start();
  return { ...exit, verbs: relay.verbs, wasDisturbed: relay.hasStruck || exit.code === null };
}
