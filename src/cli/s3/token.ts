/** `ostraka token`: manages the tokens of the admin API. */
import type { Command } from 'commander';
import type { AnswerOf } from '../../admin/operations.js';
import { readDefinition } from '../../config/pool-definition.js';
import type { Context } from '../shared/context.js';
import { withPool } from '../shared/with-pool.js';
import { formatNames, poolCommand, send, splitNames } from './account-command.js';
import { formatDay } from './common.js';
import { parseExpiry } from './key.js';

const CREATE_HELP = `
The token is printed only once, alone on standard output. It gives access to the
admin API on the console's address, and to "ostraka --endpoint URL".

A scope lists operations by name, such as status, or by their beginning, such as
bucket-*. /api/v1/openapi.json lists them. The default, *, leaves out those that
name a path or a command on the server, or change who can reach or unlock the
pool, such as disk-add, stop and token-create. A scope must have their own
names. A token that may call token-create can obtain every other right.
`;

export function addToken(program: Command, context: Context): void {
  const { folders, output } = context;
  const tokens = program.command('token').description('manage the tokens of the admin API');
  tokens.addHelpText('after', '\nExample:\n  ostraka token create photos ansible --expires 30d\n');
  const examples = ['monitor --read-only', "ansible --scope 'user-*,key-*,bucket-*'"];
  poolCommand(tokens, 'create', 'create a token, and print it', examples, CREATE_HELP)
    .argument('<LABEL>', 'a name of your choice')
    .option('--scope <OPERATION,...>', 'allow only these operations; may be repeated', (word, before: string[] = []) => [
      ...before,
      ...splitNames(word),
    ])
    .option('--read-only', 'refuse all changes, and access to the contents of files')
    .option('--expires <TIME>', 'when the token expires: a duration such as 30d, or a date (default: never)')
    .action(async (pool: string, name: string, given: { scope?: string[]; readOnly?: boolean; expires?: string }) => {
      const { scope = ['*'], readOnly = false } = given;
      const request = { verb: 'token-create', name, scope, readOnly, expires: parseExpiry(given.expires) } as const;
      output.line((await send<AnswerOf<'token-create'>>(context, pool, request)).token);
      output.note('The token is not shown again.');
      if ((await readDefinition(folders, pool)).console === undefined)
        output.note(`The console serves the admin API, and is not enabled. Run: ostraka console enable ${pool}`);
    });
  poolCommand(tokens, 'list', 'list the tokens, without their secrets', ['']).action(async (pool: string) => {
    const { items } = await withPool(context, pool, 'token list', (client) => client.request({ verb: 'token-list' }), { quiet: true });
    const rows = items.map(({ name, read_only: reads, created_at: created, expires_at: expires, scope }) => [
      ...[name, reads ? 'yes' : 'no', formatDay(created), expires === null ? '-' : formatDay(expires), formatNames(scope)],
    ]);
    output.result(items);
    if (items.length === 0) output.line('There are no tokens. Create one with "ostraka token create".');
    else output.table(['TOKEN', 'READ-ONLY', 'CREATED', 'EXPIRES', 'SCOPE'], rows, [], 4);
  });
  poolCommand(tokens, 'delete', 'revoke a token', ['ansible'])
    .argument('<LABEL>', 'the name that "ostraka token list" shows')
    .action(async (pool: string, name: string) => {
      await send(context, pool, { verb: 'token-delete', name });
      output.line(`Deleted the token "${name}".`);
    });
}
