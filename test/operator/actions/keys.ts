/** Access keys, tokens, passwords and the keys of encryption. Each check tries the new secret or the revoked one. */
import { writeFile } from 'node:fs/promises';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { LOCAL, RUNNING, type Action } from '../action.js';
import { claim } from '../claims.js';
import { each, words } from '../words.js';
import { isServed } from '../world/http.js';
import { ANY } from '../world/settings.js';
import type { World } from '../world/world.js';
import { drawKey, newUser, saveAsEditor, watchKey } from './subjects.js';

async function mayCall(world: World, token: string, verb: string): Promise<boolean> {
  const headers = { authorization: `Bearer ${token}` };
  return isServed(await world.askConsole(`/api/v1/${verb}`, { method: 'POST', headers, body: '{}' }));
}

async function signsIn(world: World, request: object): Promise<boolean> {
  return isServed(await world.askConsole('/api/session', { method: 'POST', body: JSON.stringify(request) }));
}

export const keyActions: readonly Action[] = [
  {
    name: 'key create',
    operations: ['key-create'],
    async plan(world, dice) {
      const { user } = await newUser(world, dice, ['read-only']);
      const key = drawKey(world, dice);
      const file = await saveAsEditor(world, dice, key.secret);
      return {
        command: words`key create tank ${user} --access-key ${key.id} --secret-file ${file}`,
        sets: { [`key/${key.id}`]: { user, state: 'active' } },
        grants: [await watchKey(world, key, false)],
      };
    },
  },
  {
    name: 'key disable',
    operations: ['key-set'],
    async plan(world, dice) {
      const { key, reader } = await newUser(world, dice, ['read-only']);
      return {
        command: words`key disable tank ${key.id}`,
        sets: { [`key/${key.id}/state`]: 'disabled' },
        revokes: [reader],
      };
    },
  },
  {
    name: 'key rotate',
    operations: ['key-rotate'],
    async plan(world, dice) {
      const { key, reader } = await newUser(world, dice, ['read-only']);
      return {
        command: words`key rotate tank ${key.id} --grace 0`,
        sets: { [`key/${key.id}/state`]: 'expired', [`key/${key.id}/expires_at`]: ANY, 'key/+': ANY },
        revokes: [reader],
        check: (printed) =>
          watchKey(world, { id: String(printed?.access_key), secret: String(printed?.secret_key) }, true),
      };
    },
  },
  {
    name: 'key delete',
    operations: ['key-delete'],
    async plan(world, dice) {
      const { key, reader } = await newUser(world, dice, ['read-only']);
      return { command: words`key delete tank ${key.id}`, sets: { [`key/${key.id}`]: undefined }, revokes: [reader] };
    },
  },
  {
    name: 'token create',
    operations: ['token-create'],
    async plan(world, dice) {
      const name = world.fresh('token');
      const verbs = ['user-list', 'bucket-list', 'task-list'];
      const scope = dice.few(verbs);
      return {
        command: words`token create tank ${name} ${each('--scope', scope)}`,
        sets: { [`token/${name}`]: { scope } },
        async check(printed) {
          // A token is shown only once.
          if (printed === undefined) return;
          for (const verb of verbs) {
            claim(`the token allows ${verb}`, await mayCall(world, String(printed.token), verb), scope.includes(verb));
          }
        },
      };
    },
  },
  {
    name: 'token delete',
    operations: ['token-delete'],
    async plan(world) {
      const name = world.fresh('token');
      const { token } = await world.call('token-create', { name });
      const reader = await world.readers.add(name, true, () => mayCall(world, token, 'user-list'));
      return { command: words`token delete tank ${name}`, sets: { [`token/${name}`]: undefined }, revokes: [reader] };
    },
  },
  {
    name: 'console password',
    operations: ['console-password'],
    async plan(world, dice) {
      const old = dice.secret();
      const password = `${dice.secret()} é`;
      await world.call('console-password', { operator: { name: 'chief', password: old } });
      const file = await saveAsEditor(world, dice, password);
      return {
        command: words`console password tank --user chief --password-file ${file}`,
        async check() {
          claim('the new password works', await signsIn(world, { access_key: 'chief', secret_key: password }));
          claim('the old password works', await signsIn(world, { access_key: 'chief', secret_key: old }), false);
        },
      };
    },
  },
  {
    name: 'console login',
    operations: ['console-login'],
    routes: RUNNING,
    async plan(world) {
      return {
        command: words`console login tank`,
        endsWithDaemon: true,
        async check(printed) {
          const [, link] = String(printed?.url).split('#login=');
          claim('the link works', await signsIn(world, { link }));
          claim('the link works twice', await signsIn(world, { link }), false);
        },
      };
    },
  },
  {
    name: 'encryption add-key',
    operations: ['encryption-change'],
    routes: LOCAL,
    needsEncryption: true,
    async plan(world, dice) {
      const { pool } = world;
      const secret = dice.secret();
      const file = await saveAsEditor(world, dice, secret);
      return {
        command: words`encryption add-key tank --new-key-file ${file}`,
        sets: { 'slot/+': ANY },
        async check() {
          await world.ostraka(words`encryption remove-key tank --key-file ${pool.keyFile}`);
          await world.crash();
          const withOldKey = words`mount tank ${pool.mountpoint} --key-file ${pool.keyFile}`;
          const { code } = await pool.ostraka(withOldKey, { mayFail: true });
          claim('the exit code of a mount with the removed key', code, exitCodes.permission.code);
          await writeFile(pool.keyFile, secret);
          await world.ostraka(words`encryption remember-key-file tank --key-file ${pool.keyFile}`);
          await world.start();
        },
      };
    },
  },
];
