/** The operations on the access keys of S3 users. */
import * as v from 'valibot';
import { systemRandom } from '../../base/async/clock.js';
import { sha256Of } from '../../base/crypto/sha256.js';
import { looksLikeNumber } from '../../base/data/ids.js';
import { about, integer, text, flag } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { keyWithId, userNamed } from '../../engine/objects/accounts/references.js';
import type { AccessKey, AccountEdit } from '../../engine/namespace/api/accounts.js';
import { operation, type Parsed } from '../api/operation.js';
import { pageFields, pageSchema, buildPage } from '../api/page.js';
import { SECONDS_MAX } from '../limits.js';
import { changing, checkSecret, reading } from './names.js';
import {
  keyReport,
  type KeyReport,
  type NewKeyReport,
  type RotationReport,
  newKeyReportSchema,
  keyReportSchema,
  rotationReportSchema,
} from './reports.js';
import { changeUser, userFields, reuseName } from './users.js';

/** The sizes of Amazon's keys, which some clients check. The secret has 200 random bits. */
const KEY_ID_CHARACTERS = 20;
const SECRET_CHARACTERS = 40;
/**
 * The characters of a random key. They need no quoting in a shell or a URL. Their number divides 256, so each is
 * equally likely.
 */
const KEY_ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

const givenFields = {
  accessKey: about('The id of the key. The default is a random one.', v.optional(text)),
  secretKey: about('The secret of the key. The default is a random one.', v.optional(text)),
};
type GivenKey = Parsed<typeof givenFields>;

const report = (view: AccountEdit, key: AccessKey): KeyReport => keyReport({ view, nowSeconds: view.nowSeconds }, key);

function randomText(characters: number): string {
  const text = Array.from(systemRandom.bytes(characters), (byte) => KEY_ALPHABET[byte % KEY_ALPHABET.length]).join('');
  return looksLikeNumber(text) ? randomText(characters) : text;
}

function createKey(
  edit: AccountEdit,
  wanted: Pick<AccessKey, 'user' | 'expiresSeconds' | 'policy'>,
  given: GivenKey = {},
): NewKeyReport {
  const { accessKey: id = randomText(KEY_ID_CHARACTERS), secretKey: secret = randomText(SECRET_CHARACTERS) } = given;
  checkSecret(secret);
  const { user } = wanted;
  const key = edit.addKey({ ...wanted, id, secret });
  const { policies, groups } = userNamed(edit, user);
  return { ...report(edit, key), secret_key: key.secret, policies, groups };
}

/** The old key never stays valid for longer than it would have. */
function rotateKey(edit: AccountEdit, id: string, graceSeconds: number, expires: number | undefined): RotationReport {
  const { user, policy, expiresSeconds = Infinity } = keyWithId(edit, id);
  const old = edit.changeKey(id, { expiresSeconds: Math.min(expiresSeconds, edit.nowSeconds + graceSeconds) });
  const rotation = { ...createKey(edit, { user, policy, expiresSeconds: expires }), old_key: report(edit, old) };
  if (expiresSeconds === Infinity || expires !== undefined) return rotation;
  const warning = 'the old key had an expiry, but the new one has none. To limit it, rotate it with --expires.';
  return { ...rotation, warnings: [warning] };
}

/** The key is made again, so that the temporary credentials from its old secret or user end too. */
function recreateKey(edit: AccountEdit, id: string, change: Partial<Pick<AccessKey, 'secret' | 'user'>>): void {
  const { secret, user, expiresSeconds, policy, disabled, unopened } = edit.deleteKey(id);
  if (unopened !== undefined && change.secret === undefined) refuse('ENOKEY', 'the secret of the key is lost');
  edit.addKey({ id, secret, user, expiresSeconds, policy, ...change });
  edit.changeKey(id, { disabled });
}

export function replaceSecret(edit: AccountEdit, id: string, secret: string): void {
  recreateKey(edit, id, { secret });
}

const expires = about('When the new key expires, in seconds since 1970.', v.optional(integer(0, SECONDS_MAX)));

export const keyOperations = [
  operation({
    name: 'key-create',
    summary: 'Create an access key, and its user if that is new',
    ...changing,
    request: { user: text, ...userFields, reuseName, expires, ...givenFields },
    answer: newKeyReportSchema,
    audit: {
      fields: ['user', 'admin', 'policies', 'groups', 'uid', 'gid', 'reuseName', 'expires'],
      answer: ['access_key'],
    },
    run: ({ store }, request) =>
      store.accounts.edit((edit) => {
        const user = changeUser(edit, request.user, request);
        return createKey(edit, { user: user.name, expiresSeconds: request.expires }, request);
      }),
  }),
  operation({
    name: 'key-list',
    summary: 'List the access keys, without their secrets',
    ...reading,
    request: pageFields,
    answer: pageSchema(keyReportSchema),
    audit: { when: ({ after }) => after === '' },
    run({ store: { accounts }, clock }, { after }) {
      const describe = (key: AccessKey): KeyReport =>
        keyReport({ view: accounts, nowSeconds: clock.now().seconds }, key);
      return buildPage(accounts.accessKeys(), ({ id }) => id, after, describe);
    },
  }),
  operation({
    name: 'key-set',
    summary: 'Disable or enable an access key, or give it to another user',
    ...changing,
    request: {
      id: text,
      disabled: v.optional(flag),
      user: about('The key keeps its secret, its expiry and its policy.', v.optional(text)),
    },
    answer: keyReportSchema,
    audit: {
      answer: ['access_key', 'user'],
      as({ disabled, user }) {
        if (user !== undefined) return 'key-move';
        return disabled === true ? 'key-disable' : 'key-enable';
      },
    },
    run: ({ store }, { id, disabled, user }) =>
      store.accounts.edit((edit) => {
        if ((disabled ?? user) === undefined) refuse('EINVAL', 'the request needs "disabled" or "user"');
        if (user !== undefined) recreateKey(edit, id, { user });
        if (disabled !== undefined) edit.changeKey(id, { disabled });
        return report(edit, keyWithId(edit, id));
      }),
  }),
  operation({
    name: 'key-secret',
    summary: 'Replace the secret of an access key, and keep its state, its expiry and its policy',
    ...changing,
    changes: ({ dryRun }) => dryRun !== true,
    // A dry run says whether a secret is the right one.
    discloses: true,
    request: { id: text, secretKey: text, dryRun: v.optional(flag) },
    answer: v.object({ access_key: text, differs: about('The key had another secret.', flag), disabled: flag }),
    audit: { answer: ['access_key', 'differs'] },
    async run({ store: { accounts } }, { id, secretKey, dryRun }) {
      checkSecret(secretKey);
      const { secret, disabled } = keyWithId(accounts, id);
      // The time that a comparison of digests takes reveals nothing about the secret.
      const differs = !sha256Of(secret).equals(sha256Of(secretKey));
      if (differs && dryRun !== true) await accounts.edit((edit) => replaceSecret(edit, id, secretKey));
      return { access_key: id, differs, disabled };
    },
  }),
  operation({
    name: 'key-rotate',
    summary: 'Create a new key for the same user, and let the old one expire',
    ...changing,
    request: { id: text, graceSeconds: about('How long the old key still works.', integer(0)), expires },
    answer: rotationReportSchema,
    audit: { fields: ['graceSeconds', 'expires'], answer: ['access_key', 'user', 'old_key'] },
    run: ({ store }, request) =>
      store.accounts.edit((edit) => rotateKey(edit, request.id, request.graceSeconds, request.expires)),
  }),
  operation({
    name: 'key-delete',
    summary: 'Revoke an access key',
    ...changing,
    request: { id: text },
    answer: keyReportSchema,
    audit: { answer: ['access_key', 'user'] },
    run: ({ store }, { id }) => store.accounts.edit((edit) => report(edit, edit.deleteKey(id))),
  }),
];
