/** Compares the policies, groups, users and keys of a file with those of a pool. */
import type { GroupReport, KeyReport, UserReport } from '../../../admin/accounts/reports.js';
import type { Client, ControlRequest } from '../../../admin/operations.js';
import { allPages } from '../../../admin/paging.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { ACCOUNT_LIMITS } from '../../../engine/namespace/limits.js';
import type { WantedUser } from './config-file.js';
import { comparing, EXISTENCE, meaningOf, omitting, subjectOf, type Statement } from './statement.js';
import type { Located } from './yaml-file.js';

interface ListKind {
  readonly item: 'policy' | 'group';
  readonly countMax: number;
  readonly adding: string;
  readonly removing: string;
  readonly request: (name: string, adds: boolean) => ControlRequest;
}

const policyList = (holder: { users: string[] } | { groups: string[] }): ListKind => ({
  item: 'policy',
  countMax: ACCOUNT_LIMITS.attachedPolicies,
  adding: 'attach',
  removing: 'detach',
  request: (name, adds) => ({ verb: adds ? 'policy-attach' : 'policy-detach', policies: [name], ...holder }),
});

const groupList = (user: string): ListKind => ({
  item: 'group',
  countMax: ACCOUNT_LIMITS.groupsOfUser,
  adding: 'join',
  removing: 'leave',
  request: (name, adds) => ({ verb: adds ? 'group-add' : 'group-remove', name, users: [user] }),
});

function listStatements(
  subject: string,
  kind: ListKind,
  wanted: WantedUser['policies'],
  stored: readonly string[],
): Statement[] {
  if (wanted === undefined) return [];
  const list = { subject, aspect: `${kind.item} list`, value: true };
  const items = { subject, aspect: `${kind.item} items`, value: [...wanted.value.keys()].sort() };
  const membership = (name: string) => ({ subject, aspect: subjectOf(kind.item, name), value: true });
  const additions = [...wanted.value].map(([name, line]): Statement => ({
    ...membership(name),
    line,
    action: `${kind.adding} the ${subjectOf(kind.item, name)}`,
    holds: stored.includes(name),
    needs: [subjectOf(kind.item, name)],
    requests: [kind.request(name, true)],
  }));
  const surplus = stored.filter((name) => !wanted.value.has(name));
  const removals = surplus.map((name): Statement => ({
    ...membership(name),
    value: false,
    line: wanted.line,
    action: `${kind.removing} the ${subjectOf(kind.item, name)}`,
    holds: false,
    removes: { list, items, item: membership(name) },
    requests: [kind.request(name, false)],
  }));
  // If there is room, the new items come first. Clients then keep working, and no Deny is absent for a moment.
  const hasRoom = additions.length + removals.length <= kind.countMax;
  const changes = hasRoom ? [...additions, ...removals] : [...removals, ...additions];
  const records = [list, items].map((claim) => ({
    ...claim,
    line: wanted.line,
    action: '',
    holds: true,
    requests: [],
  }));
  return [...changes, ...records];
}

export async function policyStatements(
  client: Client,
  name: string,
  { line, value: document }: Located<string>,
): Promise<Statement[]> {
  const stored = await client.request({ verb: 'policy-show', name }).catch(ignoreCodes('ENOENT'));
  const exists = stored !== undefined;
  const request = { verb: 'policy-create', name, document, replace: exists } as const;
  const common = { subject: subjectOf('policy', name), line, requests: [request] };
  return [
    { ...common, aspect: EXISTENCE, value: true, action: 'create', holds: exists },
    {
      ...common,
      aspect: 'document',
      action: 'replace the document',
      ...comparing(document, stored?.document ?? document),
    },
  ];
}

export function* groupStatements(
  name: string,
  { line, value: wanted }: Located<Pick<WantedUser, 'policies'>>,
  stored: GroupReport | undefined,
): Generator<Statement> {
  const subject = subjectOf('group', name);
  const requests = [{ verb: 'group-create', name }] as const;
  yield { subject, line, aspect: EXISTENCE, value: true, action: 'create', holds: stored !== undefined, requests };
  yield* listStatements(subject, policyList({ groups: [name] }), wanted.policies, stored?.policies ?? []);
}

export function* userStatements(
  name: string,
  { line, value: wanted }: Located<WantedUser>,
  stored: UserReport | undefined,
): Generator<Statement> {
  const subject = subjectOf('user', name);
  const policies = [...(wanted.policies?.value.keys() ?? [])];
  const groups = [...(wanted.groups?.value.keys() ?? [])];
  const needs = [
    ...policies.map((each) => subjectOf('policy', each)),
    ...groups.map((each) => subjectOf('group', each)),
  ];
  yield {
    subject,
    line,
    aspect: EXISTENCE,
    value: true,
    action: needs.length === 0 ? 'create' : `create with ${needs.join(', ')}`,
    holds: stored !== undefined,
    isCredential: true,
    needs,
    requests: [{ verb: 'user-create', name, policies, groups }],
  };

  const setting = (aspect: 'uid' | 'gid' | 'disabled', action: string, usual?: false): Statement[] => {
    const field = wanted[aspect];
    if (field === undefined) return [];
    const holds = (stored?.[aspect] ?? usual) === field.value;
    return [
      { ...field, subject, aspect, action, holds, requests: [{ verb: 'user-set', name, [aspect]: field.value }] },
    ];
  };
  const firstPolicies = needs.length === 0 ? ['own-buckets'] : policies;
  if (wanted.disabled === undefined) yield { subject, ...omitting('disabled', line) };
  if (wanted.disabled?.value === true) yield* setting('disabled', 'disable', false);
  yield* listStatements(subject, groupList(name), wanted.groups, stored?.groups ?? groups);
  yield* listStatements(subject, policyList({ users: [name] }), wanted.policies, stored?.policies ?? firstPolicies);
  yield* setting('uid', `set the uid to ${wanted.uid?.value}`);
  yield* setting('gid', `set the gid to ${wanted.gid?.value}`);
  if (wanted.disabled?.value === false) yield* setting('disabled', 'enable', false);
}

export async function keyStatements(
  client: Client,
  user: string,
  { keys }: WantedUser,
  all: readonly KeyReport[],
): Promise<Statement[]> {
  const statements: Statement[] = [];
  for (const [id, { line, value: wanted }] of keys?.value ?? []) {
    const subject = subjectOf('key', id);
    const stored = all.find((key) => key.access_key === id);
    const create = { verb: 'key-create', user, accessKey: id, secretKey: wanted.secret } as const;
    const replace = { verb: 'key-secret', id, secretKey: wanted.secret } as const;
    const compared = stored?.user === user ? await client.request({ ...replace, dryRun: true }) : undefined;
    statements.push({
      subject,
      line,
      aspect: EXISTENCE,
      value: wanted.secret,
      action: stored === undefined ? `create for the user "${user}"` : 'replace the secret',
      holds: compared?.differs === false,
      exists: compared !== undefined,
      isCredential: true,
      needs: [subjectOf('user', user)],
      mistake: stored !== undefined && stored.user !== user && `it belongs to the user "${stored.user}"`,
      requests: [stored === undefined ? create : replace],
    });

    if (wanted.disabled === undefined) {
      statements.push({ subject, ...omitting('disabled', line) });
      continue;
    }
    const { value: disabled } = wanted.disabled;
    statements.push({
      ...wanted.disabled,
      subject,
      aspect: 'disabled',
      action: disabled ? 'disable' : 'enable',
      holds: (compared?.disabled ?? false) === disabled,
      requests: [{ verb: 'key-set', id, disabled }],
    });
  }
  return statements;
}

/** Returns the policies that deny something, and the groups that have one, as subjects. */
export async function denyingSubjects(client: Client): Promise<Set<string>> {
  const denying = new Set<string>();
  for (const { policy: name } of await allPages(client, 'policy-list')) {
    const { document } = await client.request({ verb: 'policy-show', name });
    if (/"deny"/i.test(JSON.stringify(meaningOf(document)))) denying.add(subjectOf('policy', name));
  }
  for (const { group, policies } of await allPages(client, 'group-list')) {
    if (policies.some((name) => denying.has(subjectOf('policy', name)))) denying.add(subjectOf('group', group));
  }
  return denying;
}
