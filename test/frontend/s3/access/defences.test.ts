/** Tests each of the further checks that operations make besides the action of their route. */
import t from 'tap';
import type { CreateBucketCommandInput } from '@aws-sdk/client-s3';
import { Authoriser } from '../../../../src/frontend/s3/access/authoriser.js';
import type { TemporarySession } from '../../../../src/frontend/s3/api/caller.js';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { Bucket, codeOf } from '../operations/fixture.js';
import { AccessRig, allow, deny, policyOf, sendRaw } from './fixture.js';

const Key = 'a';
const rig = await AccessRig.open(t);
const { store } = rig.objects;
const main = await rig.user('main', 'own-buckets');
await main.putObject({ Bucket, Key, Body: 'text', Tagging: 'open=1' });

t.test('further actions', async (t) => {
  const without = (action: string): ReturnType<AccessRig['user']> => rig.user('other', 'admin', deny(action));
  const copy = { Bucket, Key: 'copy', CopySource: 'photos/a' };
  const other = await without('s3:GetObjectTagging');
  t.equal(await codeOf(other.copyObject(copy)), 'AccessDenied', 'the tags that a copy inherits');
  t.equal(await codeOf(other.copyObject({ ...copy, TaggingDirective: 'REPLACE' })), 'none');
  await without('s3:GetObject');
  t.equal(
    await codeOf(other.getObjectAttributes({ Bucket, Key, ObjectAttributes: ['ETag'] })),
    'AccessDenied',
    'attributes',
  );
  t.equal(
    await codeOf(other.deleteObjects({ Bucket, Delete: { Objects: [{ Key, Size: 1 }] } })),
    'AccessDenied',
    'a condition',
  );
  await without('s3:ListBucketVersions');
  t.equal(
    await codeOf(other.getObject({ Bucket, Key: 'missing', VersionId: 'null' })),
    'AccessDenied',
    'a missing version',
  );
  const settings: Record<string, Partial<CreateBucketCommandInput>> = {
    PutBucketAcl: { ACL: 'public-read' },
    PutBucketOwnershipControls: { ObjectOwnership: 'ObjectWriter' },
    PutBucketObjectLockConfiguration: { ObjectLockEnabledForBucket: true },
    PutBucketTagging: { CreateBucketConfiguration: { Tags: [{ Key, Value: '1' }] } },
  };
  for (const [action, more] of Object.entries(settings)) {
    await without(`s3:${action}`);
    t.equal(await codeOf(other.createBucket({ Bucket: action.toLowerCase(), ...more })), 'AccessDenied', action);
  }
});

t.test('the attributes of an object that is replaced after the first check', async (t) => {
  const open = { Condition: { StringEquals: { 's3:ExistingObjectTag/open': '1' } } };
  const other = await rig.user('other', allow('s3:GetObjectAttributes'), allow('s3:GetObject', open));
  const real = store.head.bind(store);
  store.head = async (...given) => {
    store.head = real;
    const info = await real(...given);
    await rig.objects.put(Key, 'secret');
    return info;
  };
  t.equal(await codeOf(other.getObjectAttributes({ Bucket, Key, ObjectAttributes: ['ETag'] })), 'AccessDenied');
});

t.test('grants', async (t) => {
  const guest = await rig.user('guest');
  const other = await rig.user('other');
  await main.putBucketAcl({ Bucket, GrantWrite: 'id=guest' });
  await guest.putObject({ Bucket, Key, Body: 'text' });
  t.equal(
    await codeOf(other.getObjectAcl({ Bucket, Key })),
    'AccessDenied',
    "only an object's owner has the owner's rights",
  );

  const mayWrite = (session: Partial<TemporarySession>, groups: string[] = []): boolean => {
    const user = { ...must(store.accounts.user('guest'), 'it was created'), groups };
    const accounts = Object.create(store.accounts, { user: { value: () => user } }) as typeof store.accounts;
    const identity = {
      user,
      keyId: '',
      session: { keyId: '', issuedSeconds: 0, role: undefined, policies: [], ...session },
    };
    const headers = new Map<string, string>();
    const sender = {
      identity,
      signature: undefined,
      client: { address: '127.0.0.1', secure: false },
      headers,
      query: headers,
    };
    const wanted = {
      action: 's3:PutObject',
      bucket: store.buckets.get(Bucket),
      key: Key,
      content: { headers },
    } as const;
    return new Authoriser(accounts, { region: '', clock: systemClock }).authorise(sender, wanted).allowed;
  };
  const role = { name: 'role', policies: [], trustedUsers: [], trustedGroups: [], sessionSecondsMax: 3600 };
  await store.accounts.edit((edit) => edit.putRole(role));
  t.ok(mayWrite({}));
  t.notOk(mayWrite({ policies: [policyOf(allow('s3:GetObject'))] }), 'a session policy limits a grant');
  t.notOk(
    mayWrite({ policies: [policyOf(allow('s3:*')), '{}'] }),
    'a session policy that cannot be read denies everything',
  );
  t.notOk(mayWrite({ role: { name: 'role', session: 'guest' } }), 'a role does not get the grants of the user');
  t.notOk(mayWrite({}, ['lost']), 'a missing group denies everything');
});

t.test('read-write can set only a private ACL, as s3cmd does after a copy', async (t) => {
  const writer = await rig.user('other', 'read-write');
  await writer.putObject({ Bucket, Key, Body: 'text' });
  const { Owner, Grants = [] } = await writer.getObjectAcl({ Bucket, Key });
  const set = (more: object): Promise<string> => codeOf(writer.putObjectAcl({ Bucket, Key, ...more }));
  t.strictSame(
    [await set({ AccessControlPolicy: { Owner, Grants } }), await set({ ACL: 'private' })],
    ['none', 'none'],
  );
  const grant = { Grantee: { Type: 'CanonicalUser', ID: 'other' }, Permission: 'FULL_CONTROL' };
  const wider = { AccessControlPolicy: { Owner, Grants: [...Grants, grant] } };
  const others = [
    { ACL: 'public-read' },
    { GrantRead: 'id=other' },
    wider,
    { AccessControlPolicy: { Owner, Grants: [grant] } },
  ];
  for (const more of others) t.equal(await set(more), 'AccessDenied');
  t.equal(await set({ AccessControlPolicy: { Owner: { ID: 'other' }, Grants: [grant] } }), 'AccessDenied');
  t.strictSame(
    [await set({ ...wider, ACL: 'private' }), await set({ GrantRead: 'id=other', ACL: 'private' })],
    ['InvalidArgument', 'InvalidRequest'],
  );
});

t.test('HeadBucket tells the space of the pool only on request, and not to those who may just list', async (t) => {
  const request = { method: 'HEAD', path: `/${Bucket}`, headers: { 'x-ostraka-space': '1' } };
  const lister = await rig.user('space-lister', allow('s3:ListBucket'));
  const manager = await rig.user('space-manager', allow(['s3:ListBucket', 's3:GetBucketPolicy']));
  t.match(await sendRaw(lister, request), { status: 403 });
  t.match(await sendRaw(manager, request), { status: 200, content: /x-ostraka-space/ });
  t.notMatch((await sendRaw(manager, { ...request, headers: {} })).content, /x-ostraka-space/);
});
