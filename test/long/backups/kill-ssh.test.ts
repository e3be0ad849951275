/**
 * Kills each process of a backup over ssh, while the data travels and while the receiver publishes it, and cuts the
 * receiver's power.
 */
import { spawn } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import type { BackupRunResult } from '../../../src/copies/backup/common/results.js';
import { sleep, until, mainProgram, TestPool } from '../../support/pool.js';
import { kill } from '../../support/run.js';
import { describeTree, randomFile } from '../../support/tree.js';
import { copiesOf, COPY, isApplying, Pair, processesOf, reaches, skip, writeMany } from './rig.js';

const FILES = 1500;
const FILE_BYTES = 48 * MiB;
/** A test that has missed the publication tries again with the next state. */
const ATTEMPTS_MAX = 8;

/** Each victim is killed by a function that returns once it runs again. */
function victimsOf({ source, other, sshd }: Pair): Record<string, () => Promise<unknown>> {
  const crash = (pool: TestPool) => () => pool.kill9().then(() => pool.mount());
  const killAll = (folder: string, pattern: RegExp) => async () => {
    for (const pid of await processesOf([folder], pattern)) kill(pid, 'SIGKILL');
  };
  return {
    'the daemon of the source': crash(source),
    'the daemon of the receiver': crash(other),
    'the command': killAll(source.root, /backup run/),
    ssh: killAll(sshd.folder, /^\/usr\/bin\/ssh /),
    'backup serve': () => sshd.killSessions(),
    'the power of the receiver': async () => {
      // A machine without power answers no session, which would write to the disks behind the cut.
      await sshd.authorise('exit 255');
      await other.cutPower();
      await sshd.authorise();
      await other.mount();
    },
  };
}

/**
 * Reads the files in a scattered order. All files of a state hold its number, so in a mixture a number would follow a
 * higher one.
 */
function watch(directory: string): () => Promise<{ reads: number; faults: string[] }> {
  const state = { isRunning: true, reads: 0, faults: [] as string[] };
  const reading = (async () => {
    for (
      let newest = 0, file = 0;
      state.isRunning && state.faults.length < 10;
      file = (file + 641) % FILES, await sleep(2)
    ) {
      // The mount is away while the daemon is dead.
      const text = await readFile(join(directory, String(file)), 'utf8').catch(() => undefined);
      if (text === undefined) continue;
      if (!/^\d+$/.test(text) || Number(text) < newest) state.faults.push(`file ${file} has "${text}" after ${newest}`);
      newest = Math.max(newest, Number(text));
      state.reads++;
    }
  })();
  return async () => {
    state.isRunning = false;
    await reading;
    return state;
  };
}

/** The receiver learns a moment later that its session has ended. */
async function isIdle({ source, other, sshd }: Pair): Promise<void> {
  await until('the run has ended', async () => (await copiesOf(source)).backups[0]?.running === null, 120_000);
  await until(
    'the session has ended',
    async () => (await processesOf([sshd.folder], /backup serve/)).length === 0,
    120_000,
  );
  await until('the publication has ended', async () => !(await isApplying(other)), 120_000);
}

async function whileSending(t: Test, pair: Pair, strike: () => Promise<unknown>, outlasts: boolean): Promise<void> {
  const { source } = pair;
  const old = await describeTree(source.mountpoint);
  await randomFile(source.at('large'), FILE_BYTES);
  await pair.define('--limit', '8M');
  const running = pair.attempt();
  const isFar = async (): Promise<boolean> =>
    ((await copiesOf(source)).backups[0]?.running?.done_bytes ?? 0) >= 0.6 * FILE_BYTES;
  t.ok(await reaches(running, isFar));
  await strike();
  const { code, stdout, stderr } = await running;
  t.comment(stderr);
  t.equal(code === 0, outlasts, 'the run goes on unless it is the victim');
  await isIdle(pair);
  if (!outlasts) await pair.hasCopy(t, old);
  await pair.define();
  const { resumed, sent_bytes: sent } = outlasts ? (JSON.parse(stdout) as BackupRunResult) : await pair.run();
  t.ok(resumed && sent < FILE_BYTES - 4 * MiB, `the next run sends only ${sent} bytes`);
  await pair.hasCopy(t);
}

void t.test('a session that has opened a closed pool does not keep it from being mounted', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const session = spawn(process.execPath, [mainProgram, 'backup', 'serve', pool.name], {
    env: pool.env,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  t.teardown(() => void session.kill('SIGKILL'));
  await until('the session has opened the pool', async () => (await pool.status()).work === 'backup serve', 100_000);
  await pool.mount();
  t.match(await pool.status(), { state: 'mounted' });
});

void t.test('a backup over ssh survives kill -9', { skip }, async (t) => {
  const pair = await Pair.create(t, 'ssh', { other: { loopBytes: 512 * MiB } });
  const { source, other } = pair;
  const victims = Object.entries(victimsOf(pair));
  await source.ostraka(['sync', source.name]);
  await pair.run();
  for (const [name, strike] of victims) {
    await t.test(`${name}, while the data travels`, (t) => whileSending(t, pair, strike, !/source|command/.test(name)));
  }

  await randomFile(source.at('large'), 1);
  let state = 1;
  await writeMany(source.at('many'), FILES, String(state));
  await pair.run();
  const stop = watch(other.at(COPY, 'many'));
  t.teardown(async () => void (await stop()));
  for (const [name, strike] of victims.filter(([name]) => /(source|receiver|ssh)$/.test(name))) {
    await t.test(`${name}, while the receiver publishes`, async (t) => {
      let isHit = false;
      for (let attempt = 0; !isHit && attempt < ATTEMPTS_MAX; attempt++) {
        state++;
        await writeMany(source.at('many'), FILES, String(state));
        const running = pair.attempt();
        isHit = await reaches(running, () => isApplying(other), 5);
        if (isHit) await strike();
        t.comment((await running).stderr);
      }
      t.ok(isHit);
      await isIdle(pair);
      const { sent_bytes: sent, is_full: isFull } = await pair.run();
      t.ok(!isFull && (name.includes('power') || sent < 10_000), `the next run sends only ${sent} bytes`);
      await pair.hasCopy(t);
    });
  }
  const { reads, faults } = await stop();
  t.ok(reads > 0);
  t.same(faults, [], `none of ${reads} reads has seen a mixture`);
  await pair.leavesNothing(t);
});
