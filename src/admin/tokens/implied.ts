/**
 * Lists the requests that also do the work of other operations. A token's scope must cover those too, or it would lead
 * beyond itself.
 */
import type { ParsedRequest } from '../api/operation.js';

/** The fields of a request with which it needs an operation. With none listed, it always does. */
type Implied = Readonly<Record<string, readonly string[]>>;

const OF_USER: Implied = { 'policy-attach': ['admin', 'policies'], 'group-add': ['groups'] };
const OF_POLICIES: Implied = { 'policy-attach': ['policies'] };
/** Whoever controls a provider gets credentials with any policy. */
const OF_PROVIDER: Implied = { 'key-create': [], 'policy-attach': [] };

/** For each operation, the other operations whose work it also does. */
export const IMPLIED: Readonly<Partial<Record<string, Implied>>> = {
  'user-import': {
    'key-create': [],
    'policy-create': [],
    'policy-attach': [],
    'group-add': [],
    'key-set': ['replace', 'disableMissing'],
  },
  // `user-create` needs nothing more, because nobody has a key of the new user.
  'user-set': OF_USER,
  'key-create': OF_USER,
  'key-rotate': { 'key-create': [] },
  'key-secret': { 'key-create': [] },
  'key-set': { 'key-create': ['user'] },
  'group-create': { ...OF_POLICIES, 'group-add': ['users'] },
  'role-create': OF_POLICIES,
  'role-set': { 'policy-attach': ['policies', 'trustUsers', 'trustGroups', 'trustPolicy'] },
  'policy-create': { 'policy-attach': ['replace'] },
  'sso-add': OF_PROVIDER,
  'sso-edit': OF_PROVIDER,
  'sso-set': OF_PROVIDER,
  'console-login': { '*': [] },
  'console-password': { '*': [] },
  // The following operations decide who can read files that exist already.
  'bucket-create': { 'bucket-set': ['directory'] },
  'website-set': { 'bucket-set': ['servePrivateFiles'] },
  'snapshot-restore': { 'bucket-set': ['to', 'oldPermissions'] },
  'snapshot-rollback': { 'bucket-set': [] },
  'migrate-start': { 'bucket-set': [] },
  'version-delete': { 'lock-set': ['bypassGovernance'] },
  // A backup with accounts holds their secrets, and so does every encrypted repository.
  'backup-add': { 'key-create': ['accounts', 'key', 'secret'] },
  'backup-change-key': { 'key-create': [] },
  'backup-set': { 'key-create': ['accounts', 'address'] },
  'backup-restore': { 'bucket-set': [], 'key-create': ['accounts'], 'policy-attach': ['accounts'] },
};

const isGiven = (value: unknown): boolean => (Array.isArray(value) ? value.length > 0 : (value ?? false) !== false);

export function listImpliedOperations(
  { operation, request }: ParsedRequest,
  covers: (name: string) => boolean,
): string[] {
  // A scope with both operations is meant to hand out accounts, and can already act as any user.
  if (IMPLIED[operation.name] === OF_USER && covers('user-set') && covers('key-create')) return [];
  const fields = new Map(Object.entries(request));
  return Object.entries(IMPLIED[operation.name] ?? {}).flatMap(([name, by]) =>
    by.length === 0 || by.some((field) => isGiven(fields.get(field))) ? name : [],
  );
}
