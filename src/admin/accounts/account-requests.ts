/** Routes the requests on accounts. A request that changes anything reads and writes in one transaction, so none loses another's change. */
import type { ObjectStore } from '../../namespace/api/object-store.js';
import type { AccountRequest } from './account-protocol.js';
import { handleKeyRequest } from './keys.js';
import { handlePolicyRequest } from './policies.js';
import { handleRoleRequest } from './roles.js';
import { handleGroupRequest, handleUserRequest } from './users.js';

function isAbout<Noun extends string>(request: AccountRequest, noun: Noun): request is AccountRequest<`${Noun}-${string}`> {
  return request.verb.startsWith(`${noun}-`);
}

export async function handleAccountRequest(store: ObjectStore, nowSeconds: number, request: AccountRequest): Promise<unknown> {
  if (isAbout(request, 'user')) return handleUserRequest(store, nowSeconds, request);
  if (isAbout(request, 'group')) return handleGroupRequest(store.accounts, request);
  if (isAbout(request, 'role')) return handleRoleRequest(store.accounts, request);
  if (isAbout(request, 'policy')) return handlePolicyRequest(store.accounts, request);
  return handleKeyRequest(store.accounts, nowSeconds, request);
}
