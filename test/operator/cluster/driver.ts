/** Runs one seeded history on a cluster. ../README.md has its rules. */
import assert from 'node:assert/strict';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import type { Teardown } from '../../support/pool.js';
import { Dice } from '../dice.js';
import { EVENTS, HARMLESS } from './events.js';
import { type Wish, WISHES } from './requests.js';
import { type Claim, type Route, ROUTES, send } from './routes.js';
import { ClusterWorld, MACHINES } from './world.js';

const WISHES_PER_EVENT = 3;

interface Step {
  readonly label: string;
  readonly wish: Wish;
  readonly route: Route;
  claim?: Claim;
}

/** The cluster is healthy again. */
async function judge(
  world: ClusterWorld,
  { label, wish, route, claim }: Step,
  event: string,
  dice: Dice,
): Promise<void> {
  const { isSuccess, said } = must(claim, 'the request was sent');
  const isDone = async (): Promise<boolean> => (await wish.effects()).every(Boolean);
  assert.doesNotMatch(said, /internal error/);
  if (isSuccess) {
    // A store that was replaced has lost its settings.
    const isGone = wish.request.on_host !== undefined && event === 'a host is replaced';
    assert(isGone || (await isDone()), `${label} has claimed success, but is not done everywhere: ${said}`);
  } else {
    assert(!HARMLESS.includes(event) || route.includes('proxy'), `${label} has failed for no reason: ${said}`);
    if (!(await isDone())) {
      const again = await send(world, 'command', wish, dice);
      assert(again.isSuccess || wish.repeated?.test(again.said), `${label} cannot be repeated: ${again.said}`);
      assert(await isDone(), `${label} is not done after its repetition: ${again.said}`);
    }
  }
  await wish.finish?.();
}

async function runEvent(world: ClusterWorld, event: string, dice: Dice, log: (line: string) => void): Promise<void> {
  const steps: Step[] = [];
  for (const [name, prepare] of dice.shuffled(Object.entries(WISHES)).slice(0, WISHES_PER_EVENT)) {
    const route = dice.pick(ROUTES);
    steps.push({ label: `${name} by ${route}`, route, wish: await prepare(world, dice, `s${dice.between(1, 1e9)}`) });
  }
  // The requests run beside the event, so they draw from dice of their own.
  const own = new Dice(dice.secret());
  await must(EVENTS[event], 'the event exists')(world, dice, async () => {
    for (const step of steps) {
      step.claim = await send(world, step.route, step.wish, own);
      log(`  ${step.label}: ${step.claim.isSuccess ? 'ok' : step.claim.said.replace(/\s+/g, ' ').slice(-200)}`);
    }
  });
  world.away = undefined;
  await world.quiet();
  for (const step of steps) await judge(world, step, event, dice);
}

/** Takes every event once. @throws at the first finding */
export async function runHistory(t: Teardown, seed: number, only: RegExp, log: (line: string) => void): Promise<void> {
  const world = await ClusterWorld.create(t, seed);
  const { machines, cluster } = world;
  const events = new Dice(`events ${seed}`).shuffled(Object.keys(EVENTS)).filter((each) => only.test(each));
  try {
    await world.quiet();
    for (const event of events) {
      log(event);
      await runEvent(world, event, new Dice(`${seed} ${event}`), log);
      for (const host of cluster.hosts) assert.doesNotMatch(await machines.logs(host), /internal error/);
    }
    await world.stopClient();
    assert.deepEqual(await cluster.losses(), []);
    // The dice may have chosen no run, and a backup without a point fails its check.
    await world.run('backup run big far');
    for (const words of ['scrub big --watch', 'check big --data', 'backup check big far']) await world.run(words);
  } catch (error) {
    const kept = await mkdtemp(join(tmpdir(), 'ostraka-finding-'));
    for (const host of MACHINES) await writeFile(join(kept, `${host}.log`), await machines.logs(host));
    log(`The logs of the hosts are in ${kept}`);
    throw error;
  }
}
