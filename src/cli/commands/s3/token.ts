/** `ostraka token`: manages the tokens of the admin API. */
import { tokenOperations } from '../../../admin/tokens/operations.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import { noun, remoteCommand } from '../../shared/command.js';
import { operationCommand } from '../../shared/operation-command.js';
import { POOL, names, parseExpiry } from '../../shared/parameters.js';
import { noneYet, formatDay, formatNames } from '../../shared/values.js';

export const token = noun('token', 'manage the tokens of the admin API', {
  examples: ['create photos ansible --expires 30d'],
}).of([
  remoteCommand('create', 'create a token, and print it', {
    takes: {
      ...POOL,
      '<LABEL>': 'a name of your choice',
      '--scope <OPERATION,...>': names('allow only these operations'),
      '--read-only': 'refuse all changes, and access to the contents of files',
      '--expires <TIME>': {
        about: 'when the token expires: a duration such as 30d, or a date (default: never)',
        parse: parseExpiry,
      },
    },
    help: `
The token is printed only once, alone on standard output. It gives access to the
admin API on the console's address, and to "ostraka --endpoint URL".

A scope lists operations by name, such as status, or by their beginning, such as
bucket-*. /api/v1/openapi.json lists them. The default, *, leaves out those that
name a path or a command on the server, or change who can reach or unlock the
pool, such as disk-add, stop and token-create. A scope must have their own
names. A token that may call token-create can obtain every other right.`,
    examples: ['photos monitor --read-only', "photos ansible --scope 'user-*,key-*,bucket-*'"],
  }).action(
    async ({ folders, output, pool, remote, ask }, { label: name, scope = ['*'], readOnly = false, expires }) => {
      const created = await ask({ verb: 'token-create', name, scope, readOnly, expires });
      output.line(created.token);
      output.note('The token is not shown again.');
      if (remote) return;
      const definition = await readDefinition(folders, pool);
      if (definition.console === undefined) {
        output.note(`The console serves the admin API, and is not enabled. Run: ostraka console enable ${pool}`);
      }
    },
  ),
  remoteCommand('list', 'list the tokens, without their secrets', { takes: POOL }).action(async ({ output, send }) => {
    const { items } = await send({ verb: 'token-list' });
    output.list(items, noneYet('tokens', 'token'), ['TOKEN', 'READ-ONLY', 'CREATED', 'EXPIRES', 'SCOPE'], (each) => {
      return [
        each.name,
        each.read_only ? 'yes' : 'no',
        formatDay(each.created_at),
        formatDay(each.expires_at),
        formatNames(each.scope),
      ];
    });
  }),
  operationCommand(tokenOperations, 'token-delete', {
    spellings: { name: '<LABEL>' },
    examples: ['photos ansible'],
  }).prints((output, _, { name }) => output.line(`Deleted the token "${name}".`)),
]);
