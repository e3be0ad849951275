/** Streams and mirrors. The checks compare the mirror with the snapshot that was sent. */
import { stat, truncate, writeFile } from 'node:fs/promises';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { run } from '../../support/run.js';
import { LOCAL, type Action } from '../action.js';
import { claim, HANG_MS, outcomeOf } from '../claims.js';
import { words } from '../words.js';
import type { Dice } from '../dice.js';
import { claimTree } from '../world/documents.js';
import type { World } from '../world/world.js';
import { newSnapshot } from './snapshots.js';

async function redirected(world: World, args: readonly string[], arrow: '<' | '>', file: string, exitCode = 0) {
  const shell = ['-c', `exec "$@" ${arrow} "$0"`, file, process.execPath, world.program];
  const { code, stderr } = await run('sh', [...shell, ...args], {
    env: world.pool.env,
    mayFail: true,
    limitMs: HANG_MS,
  });
  claim(`the exit code of ${args[0]} (${stderr})`, code, exitCode);
}

async function planStream(world: World, dice: Dice) {
  const { name, state } = await newSnapshot(world, dice);
  const into = `/${world.fresh('mirror')}`;
  return {
    into,
    file: world.scratch('stream'),
    send: words`send tank ${name} --path /docs`,
    receive: words`receive tank --into ${into}`,
    compare: () => claimTree(world.pool.at(into), state),
    tryToWrite: () => outcomeOf(writeFile(world.pool.at(into, 'note'), 'note')),
  };
}

export const streamActions: readonly Action[] = [
  {
    name: 'send',
    operations: ['send'],
    routes: LOCAL,
    async plan(world, dice) {
      const { file, send, receive, compare } = await planStream(world, dice);
      return {
        command: send,
        output: file,
        async check() {
          await redirected(world, receive, '<', file);
          await compare();
        },
      };
    },
  },
  {
    name: 'receive',
    operations: ['receive'],
    routes: LOCAL,
    async plan(world, dice) {
      const { into, file, send, receive, compare, tryToWrite } = await planStream(world, dice);
      await redirected(world, send, '>', file);
      return {
        command: receive,
        input: file,
        sets: { [`mirror${into}`]: true },
        async check() {
          await compare();
          claim('a write to the mirror', await tryToWrite(), 'EROFS');
        },
      };
    },
  },
  {
    name: 'receive --abort',
    operations: ['receive-abort'],
    routes: LOCAL,
    async plan(world, dice) {
      const { into, file, send, receive } = await planStream(world, dice);
      await redirected(world, send, '>', file);
      const { size } = await stat(file);
      await truncate(file, size - 10);
      await redirected(world, receive, '<', file, exitCodes.refused.code);
      return {
        command: [...receive, '--abort'],
        sets: { [`mirror${into}`]: undefined },
        async check() {
          const { resume } = await world.call('receive-token', { into });
          claim('the token that would resume the transfer', resume, null);
        },
      };
    },
  },
  {
    name: 'backup promote',
    operations: ['backup-promote'],
    async plan(world, dice) {
      const { into, file, send, receive, compare, tryToWrite } = await planStream(world, dice);
      await redirected(world, send, '>', file);
      await redirected(world, receive, '<', file);
      return {
        command: words`backup promote tank ${into}`,
        doneCode: exitCodes.usage.code,
        sets: { [`mirror${into}`]: undefined },
        async check() {
          await compare();
          claim('a write to the promoted mirror', await tryToWrite(), 'done');
        },
      };
    },
  },
  {
    name: 'backup run over ssh',
    operations: ['backup-run', 'backup-serve'],
    async plan(world, dice) {
      const far = await world.far();
      const name = world.fresh('backup');
      await world.call('backup-add', { name, address: `ssh://127.0.0.1:${far.port}/far/${name}`, path: '/docs' });
      if (dice.oneIn(2)) await world.call('backup-run', { name });
      await world.documents.edit(dice);
      return {
        command: words`backup run tank ${name}`,
        check: () => claimTree(far.pool.at(name), world.documents.state),
      };
    },
  },
];
