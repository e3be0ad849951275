/** Keeps the changes that one operation makes through others within the scope of the caller's token. */
import { refuse } from '../../base/errors.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { isChange, type OperationCall } from '../api/operation.js';
import type { OperationTable } from '../api/table.js';
import { TOKEN_USER } from '../monitoring/audit/caller.js';
import { requestRefusal, scopeRefusal } from './scope.js';
import { readTokens } from './token-store.js';

/**
 * Checks a request that one operation sends to another against the scope of the caller's token.
 * @throws OperatingError EACCES if the caller is a token that could not send this change itself
 */
export async function checkDelegatedCall(index: IndexStore, table: OperationTable, call: OperationCall): Promise<void> {
  const user = call.caller?.user;
  if (user?.startsWith(TOKEN_USER) !== true || !isChange(call)) return;
  const tokens = await readTokens(index);
  const token = tokens.find(({ name }) => TOKEN_USER + name === user) ?? refuse('EACCES', 'the token was deleted');
  const refusal = scopeRefusal(token, call.operation, table) ?? requestRefusal(token, call, table);
  if (refusal !== undefined) refuse('EACCES', refusal);
}
