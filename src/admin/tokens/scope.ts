/** Decides which requests a token may send. */
import { OperatingError } from '../../base/errors.js';
import { ACCESS, type AdminOperation, isChange, isOverHttp, type ParsedRequest } from '../api/operation.js';
import { getName } from '../api/page.js';
import type { OperationTable } from '../api/table.js';
import { listImpliedOperations } from './implied.js';
import type { AdminToken } from './token-store.js';

const READ_ONLY = 'the token is read-only';

const matches = (pattern: string, name: string): boolean =>
  pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : pattern === name;

/** Returns the names that a scope may have, each with whether a pattern can stand for it. */
export function scopeNames({ all }: OperationTable): ReadonlyMap<string, boolean> {
  const names = new Map<string, boolean>();
  for (const { name, access } of all.filter(isOverHttp)) names.set(name, !ACCESS[access].named);
  for (const { extraScope } of all) {
    if (extraScope !== undefined) names.set(extraScope.name, false);
  }
  return names;
}

/**
 * Checks that each pattern of a scope matches an operation. A typing error would otherwise show only when the token is
 * refused.
 * @throws OperatingError EINVAL
 */
export function checkScope(scope: readonly string[], names: ReturnType<typeof scopeNames>): void {
  for (const pattern of scope) {
    if (!names.has(pattern) && ![...names].some(([name, byPattern]) => byPattern && matches(pattern, name))) {
      throw new OperatingError('EINVAL', `"${pattern}" matches no operation that a scope can have`, {
        hint: 'Give names such as status, user-create or bucket-*. /api/v1/openapi.json lists them.',
      });
    }
  }
}

/** Returns why the token may not call the operation at all, or undefined if it may. */
export function scopeRefusal(
  { scope, read_only }: AdminToken,
  operation: AdminOperation,
  { all }: OperationTable,
): string | undefined {
  const { name, access, changes, discloses } = operation;
  if (!isOverHttp(operation)) return `the operation "${name}" works only on the pool's own machine`;
  if (operation.anyToken === true) return undefined;
  if (read_only && (changes === true || discloses === true)) return READ_ONLY;
  if (ACCESS[access].named) {
    return scope.includes(name) ? undefined : `the operation "${name}" needs a token whose scope names it`;
  }

  // A token that may begin long work may take its later steps.
  const names = [name, ...all.filter(({ steps }) => steps?.verb === name).map(getName)];
  return scope.some((pattern) => names.some((each) => matches(pattern, each)))
    ? undefined
    : `the token's scope lacks "${name}"`;
}

/** Returns why a token that may call the operation may not send this request, or undefined if it may. */
export function requestRefusal(token: AdminToken, call: ParsedRequest, table: OperationTable): string | undefined {
  const { extraScope } = call.operation;
  if (extraScope?.when(call.request) === true && !token.scope.includes(extraScope.name)) {
    return `this request needs a token whose scope names "${extraScope.name}"`;
  }
  if (!isChange(call)) return undefined;
  if (token.read_only) return READ_ONLY;

  const names = scopeNames(table);
  const covers = (name: string): boolean =>
    token.scope.some((pattern) => (names.get(name) === false ? pattern === name : matches(pattern, name)));
  const newToken =
    call.operation.name === 'token-create'
      ? (call.request as { verb: string; scope?: string[]; expires?: number })
      : undefined;
  const lacking = (newToken?.scope ?? listImpliedOperations(call, covers)).find((name) => !covers(name));
  if (lacking !== undefined) return `this request also needs "${lacking}" in the token's scope`;
  if (newToken === undefined) return undefined;
  const outlasts = (newToken.expires ?? Infinity) > (token.expires_at ?? Infinity);
  return outlasts ? 'the new token would outlast this one' : undefined;
}
