/** A command gets its options, their parsers and its help from the declaration of an operation. */
import { Command } from 'commander';
import t from 'tap';
import * as v from 'valibot';
import { about, flag, integer, text, texts } from '../../../src/base/data/schemas.js';
import { operationCommand } from '../../../src/cli/shared/operation-command.js';
import { Output } from '../../../src/cli/shared/output.js';
import { resolveUserFolders } from '../../../src/pool/config/folders.js';

const declaration = {
  name: 'target-clear',
  summary: 'Discard a backlog',
  request: {
    name: text,
    oldest: about('Only this many.', v.optional(integer(1, 9))),
    dryRun: v.optional(flag),
    kind: v.optional(v.picklist(['webhook', 'nats'])),
    bucket: v.optional(texts),
  },
} as const;

function declare() {
  const silent = { write: () => true };
  const parent = new Command().exitOverride().configureOutput({ writeErr: silent.write });
  const add = operationCommand([declaration], 'target-clear', {}).prints(() => undefined);
  const command = add(parent, { folders: resolveUserFolders({}, 0), output: new Output(silent, silent) });
  return { command, run: (...words: string[]) => parent.parseAsync(['clear', 'photos', ...words], { from: 'user' }) };
}

t.test('the help', async (t) => {
  const help = declare().command.helpInformation();
  t.match(help, /clear \[options\] <NAME> <TARGET>\s+discard a backlog/);
  t.match(help, /--oldest <COUNT> +only this many\n +--dry-run .*\n +--kind <KIND> .*webhook/);
  t.match(help, /--bucket <BUCKET> .*may be repeated/);
});

t.test('a value that the operation would refuse is refused at once', async (t) => {
  await t.rejects(declare().run('far', '--oldest', '10'), { code: 'EINVAL', hint: /at most 9/ });
  await t.rejects(declare().run('far', '--oldest', 'few'), { code: 'EINVAL', hint: /a number/ });
  await t.rejects(declare().run('far', '--kind', 'mail'), /Allowed choices/);
  await t.rejects(declare().run(), /missing required argument 'TARGET'/);
});
