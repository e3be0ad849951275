/** The operations on S3 users. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { integer, about, flag, text } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { ownUid } from '../../pool/config/folders.js';
import { UNPRIVILEGED_ID } from '../../engine/objects/accounts/account-store.js';
import { userNamed } from '../../engine/objects/accounts/references.js';
import type { AccountEdit, User } from '../../engine/namespace/api/accounts.js';
import type { ObjectStore, FileOwner } from '../../engine/namespace/api/object-store.js';
import type { OperationContext } from '../api/operation-context.js';
import { type Parsed, operation } from '../api/operation.js';
import { pageFields, pageSchema, buildPage, getName } from '../api/page.js';
import { OWNER_ID_MAX } from '../limits.js';
import { handOverDirectory } from './bucket-directories.js';
import { alreadyExists, policyNames, names, changing, reading, ROOT_USER } from './names.js';
import {
  importReportSchema,
  userDetails,
  userReport,
  type UserDetails,
  userDetailsSchema,
  userReportSchema,
} from './reports.js';

const ownerId = v.optional(integer(0, OWNER_ID_MAX));
/** The request fields for the uid and gid that own the files of an S3 user. */
export const ownerFields = { uid: about('The owner of the files that are stored through S3.', ownerId), gid: ownerId };

/** The request fields that give a user its policies, groups, uid and gid. */
export const userFields = {
  admin: about('Attaches or detaches the policy "admin".', v.optional(flag)),
  policies: about('Policies to add to those that the user has.', names),
  groups: about('Groups to add to those that the user is in.', names),
  ...ownerFields,
};
/** The request field that lets a new user take the name of a deleted one. */
export const reuseName = about(
  "Allows a deleted user's name, with the access that ACLs and policies give it.",
  v.optional(flag),
);
export type UserChange = Parsed<typeof userFields> & { readonly disabled?: boolean | undefined };

/**
 * Returns the uid and gid of a user for whom none are given: those of this process, unless it runs as root. A remote
 * client must not create files that belong to root unless the operator asks for that.
 */
export function defaultOwner(): FileOwner {
  return ownUid() === 0
    ? { uid: UNPRIVILEGED_ID, gid: UNPRIVILEGED_ID }
    : { uid: ownUid(), gid: process.getegid?.() ?? UNPRIVILEGED_ID };
}

/**
 * Creates or changes a user. A user who is new, or who loses `admin`, gets own-buckets unless it has another policy or
 * a group.
 */
export function changeUser(
  edit: AccountEdit,
  name: string,
  change: UserChange & { reuseName?: boolean | undefined; noDefaultPolicy?: boolean | undefined },
): User {
  const found = edit.user(name);
  const before = found ?? { ...defaultOwner(), policies: [], groups: [], disabled: false };
  const { admin, uid = before.uid, gid = before.gid, disabled = before.disabled } = change;
  const wanted = [...before.policies, ...policyNames(change.policies)];
  if (admin === true) wanted.push('admin');
  const policies = wanted.filter((policy) => admin !== false || policy !== 'admin');
  const groups = [...before.groups, ...(change.groups ?? [])];
  const getsDefault = change.noDefaultPolicy !== true && (found === undefined || wanted.length > 0);
  if (getsDefault && policies.length + groups.length === 0) policies.push('own-buckets');
  return edit.putUser({ name, uid, gid, policies, groups, disabled }, change.reuseName);
}

function refuseAdminByGroup(edit: AccountEdit, { name, groups }: User): void {
  const group = groups.find((each) => edit.group(each)?.policies.includes('admin'));
  if (group === undefined) return;
  throw new OperatingError('EINVAL', `the user "${name}" would stay an administrator through the group "${group}"`, {
    hint: 'Run "ostraka group remove" first.',
  });
}

function details(edit: AccountEdit, { buckets }: ObjectStore, user: User): UserDetails {
  return userDetails({ view: edit, nowSeconds: edit.nowSeconds }, buckets, user);
}

async function refuseOwnerElsewhere({ cluster }: OperationContext, user: string): Promise<void> {
  if (user === '') return;
  const [first, ...rest] = (await cluster?.bucketsOf(user)) ?? [];
  if (first === undefined) return;
  const more = rest.length > 0 ? ` and ${rest.length} more` : '';
  throw new OperatingError('EBUSY', `the user "${user}" owns the bucket "${first}"${more}`, {
    hint:
      'Delete the buckets, or give them to another user with "ostraka bucket set --owner". ' +
      '"ostraka user disable" works at once.',
  });
}

export const userOperations = [
  operation({
    name: 'user-create',
    summary: 'Create an S3 user',
    ...changing,
    request: {
      name: text,
      ...userFields,
      reuseName,
      noDefaultPolicy: about('A user without a policy or group does not get own-buckets.', v.optional(flag)),
    },
    answer: userDetailsSchema,
    audit: { fields: ['name', 'admin', 'policies', 'groups', 'uid', 'gid', 'reuseName', 'noDefaultPolicy'] },
    run: ({ store }, request) =>
      store.accounts.edit((edit) => {
        if (edit.user(request.name) !== undefined) {
          alreadyExists('user', request.name, 'Change it with "ostraka user set".');
        }
        return details(edit, store, changeUser(edit, request.name, request));
      }),
  }),
  operation({
    name: 'user-import',
    summary: 'Import the users, groups, policies and service accounts of a MinIO server',
    ...changing,
    changes: ({ dryRun }) => dryRun !== true,
    // A dry run says whether a secret in the archive is that of a key in the pool.
    discloses: true,
    request: {
      archive: about('The zip archive of "mc admin cluster iam export", in base64.', text),
      rootUser: about(
        "The name of MinIO's root user, whose service accounts are otherwise left out.",
        v.optional(text),
      ),
      replace: about('Overwrites the accounts that differ from those in the archive.', v.optional(flag)),
      disableMissing: about('Disables the keys of imported users that the archive lacks.', v.optional(flag)),
      dryRun: v.optional(flag),
      ...ownerFields,
    },
    answer: importReportSchema,
    audit: { fields: ['rootUser', 'replace', 'disableMissing', 'uid', 'gid'], answer: ['counts'] },
    async run({ store, clock }, { archive, rootUser, replace = false, dryRun = false, disableMissing, uid, gid }) {
      const [{ readMinioArchive }, { importFromMinio }] = await Promise.all([
        import('./minio-archive.js'),
        import('./minio-import.js'),
      ]);
      const owner = { uid: uid ?? defaultOwner().uid, gid: gid ?? defaultOwner().gid };
      const contents = await readMinioArchive(Buffer.from(archive, 'base64'), clock);
      return importFromMinio(store.accounts, clock, contents, { owner, rootUser, replace, dryRun, disableMissing });
    },
  }),
  operation({
    name: 'user-list',
    summary: 'List the S3 users',
    ...reading,
    request: pageFields,
    answer: pageSchema(
      v.object({
        ...userReportSchema.entries,
        server_root: about('`ostraka server` sets this user up from its variables.', v.optional(flag)),
      }),
    ),
    run: ({ store: { accounts }, isServer }, { after }) =>
      buildPage(accounts.users(), getName, after, (user) => ({
        ...userReport(accounts, user),
        ...(isServer && user.name === ROOT_USER && { server_root: true }),
      })),
  }),
  operation({
    name: 'user-show',
    summary: "Show a user's policies, groups, keys, roles and buckets",
    ...reading,
    request: { name: text },
    answer: userDetailsSchema,
    async run({ store: { accounts, buckets }, clock, cluster }, { name }) {
      const own = userDetails({ view: accounts, nowSeconds: clock.now().seconds }, buckets, userNamed(accounts, name));
      if (cluster === undefined) return own;
      const elsewhere = await cluster.bucketsOf(name);
      return { ...own, buckets: [...own.buckets, ...elsewhere].sort() };
    },
  }),
  operation({
    name: 'user-set',
    summary: 'Change a user; omitted fields keep their values',
    ...changing,
    request: { name: text, ...userFields, disabled: v.optional(flag) },
    answer: userDetailsSchema,
    audit: { fields: ['name', 'admin', 'policies', 'groups', 'uid', 'gid', 'disabled'] },
    async run(context, request) {
      const { pool, store } = context;
      const { name } = request;
      // In a rehearsal, `store` has only a copy of the accounts.
      const findUid = (): number | undefined => pool.namespace.objects.accounts.user(name)?.uid;
      const owned = store.buckets.all().filter(({ owner, files }) => owner === name && files === undefined);
      const oldUid = request.uid === undefined || owned.length === 0 ? undefined : findUid();
      const report = await store.accounts.edit((edit) => {
        const user = changeUser(edit, userNamed(edit, name).name, request);
        if (request.admin === false) refuseAdminByGroup(edit, user);
        return details(edit, store, user);
      });
      if (oldUid === undefined || oldUid === findUid()) return report;
      for (const bucket of owned) await handOverDirectory(context, bucket);
      return report;
    },
  }),
  operation({
    name: 'user-delete',
    summary: 'Delete a user and its keys',
    ...changing,
    request: { name: text },
    answer: userDetailsSchema,
    audit: { fields: ['name'] },
    async run(context, { name }) {
      await refuseOwnerElsewhere(context, name);
      return context.store.accounts.edit((edit) => {
        const report = details(edit, context.store, userNamed(edit, name));
        edit.deleteUser(name);
        return report;
      });
    },
  }),
];
