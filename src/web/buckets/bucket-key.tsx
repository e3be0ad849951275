/** Creates a user, its policy and its key for one bucket, in one form. */
import { useState } from 'preact/hooks';
import type { NewKeyReport } from '../../admin/accounts/reports.js';
import { allPages } from '../../admin/paging.js';
import { BUILT_IN_POLICIES } from '../../frontend/s3/policy/built-in.js';
import { fetchAccountNames } from '../api/account-names.js';
import { control, fieldError } from '../api/client.js';
import { formatPolicy } from './policy.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, Select, TextField, useForm } from '../ui/field.js';
import { useLoad } from '../ui/load.js';
import { SecretDialog } from '../ui/secret-dialog.js';

/** The values are built-in policies. */
const BUCKET_RIGHTS = [
  { value: 'read-write', label: 'Read, write and delete' },
  { value: 'read-only', label: 'Only read' },
  { value: 'write-only', label: 'Only upload' },
] as const;
type BucketRights = (typeof BUCKET_RIGHTS)[number]['value'];

interface Statement {
  readonly Action: string | readonly string[];
}

const READ_LIFECYCLE = { Sid: 'ReadLifecycle', Effect: 'Allow', Action: 's3:GetLifecycleConfiguration' };

/** Returns a policy that allows in one bucket what a built-in one allows in all. */
export function policyForBucket(bucket: string, rights: BucketRights): string {
  const { Statement: statements } = JSON.parse(BUILT_IN_POLICIES.get(rights) ?? '') as { Statement: Statement[] };
  // A backup that uses the key asks whether a lifecycle rule would delete it.
  if (rights === 'read-write') statements.push(READ_LIFECYCLE);
  const limited = statements.map((statement) => ({
    ...statement,
    Action: [statement.Action].flat().filter((action) => action !== 's3:ListAllMyBuckets'),
    Resource: [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`],
  }));
  return formatPolicy(...limited);
}

export function BucketSelect(field: {
  readonly value: string;
  readonly required?: boolean;
  readonly onChange: (bucket: string) => void;
}) {
  const buckets = useLoad(() => allPages({ request: control }, 'bucket-list'), []).data ?? [];
  const options = [
    { value: '', label: 'Choose a bucket' },
    ...buckets.map(({ bucket }) => ({ value: bucket, label: bucket })),
  ];
  return <Select label="Bucket" options={options} {...field} />;
}

/** The policy gets the name of the user. @throws ApiError */
async function createKey(user: string, document: string, reuseName: boolean): Promise<NewKeyReport> {
  // An existing user may have other rights, which the key would get too.
  const users = await fetchAccountNames('user');
  if (users.includes(user)) throw fieldError('user', 'A user has this name already.');
  const policies = await allPages({ request: control }, 'policy-list');
  const present = policies.find(({ policy }) => policy === user);
  // The deletion of a user leaves its policy behind.
  const isLeftOver = present?.attachment_count === 0 && !present.built_in;
  if (present !== undefined && !(isLeftOver && reuseName)) throw fieldError('user', 'A policy has this name already.');
  await control({ verb: 'policy-create', name: user, document, replace: isLeftOver });
  try {
    return await control({ verb: 'key-create', user, policies: [user], reuseName });
  } catch (error) {
    await control({ verb: 'policy-delete', name: user });
    throw error;
  }
}

const BOUND_HINT = 'The permissions of its files may allow less. See "File permissions" on the page of the bucket.';

async function obeysFilePermissions(name: string): Promise<boolean> {
  return (await control({ verb: 'bucket-show', name })).file_permissions?.users === true;
}

interface KeyForm {
  readonly user: string;
  readonly bucket: string;
  readonly rights: BucketRights;
  readonly reuses: boolean;
}

function BucketKeyDialog({ bucket, onClose }: { readonly bucket: string | undefined; readonly onClose: () => void }) {
  const { form, field } = useForm<KeyForm>({ user: '', bucket: bucket ?? '', rights: 'read-write', reuses: false });
  const [created, setCreated] = useState<NewKeyReport | undefined>(undefined);
  const isBound = useLoad(async () => form.bucket !== '' && obeysFilePermissions(form.bucket), [form.bucket]);
  if (created !== undefined) return <SecretDialog created={created} onClose={onClose} />;
  const create = async () => {
    setCreated(await createKey(form.user.trim(), policyForBucket(form.bucket, form.rights), form.reuses));
    return false;
  };
  return (
    <FormDialog
      title={`Create a key for ${bucket ?? 'one bucket'}`}
      submitLabel="Create"
      onSubmit={create}
      onClose={onClose}
    >
      <TextField label="Who will use it" required hint="A new user and its policy get this name." {...field('user')} />
      {bucket === undefined && <BucketSelect required {...field('bucket')} />}
      <Select
        label="It may"
        hint={isBound.data === true ? BOUND_HINT : undefined}
        options={BUCKET_RIGHTS}
        {...field('rights')}
      />
      <Checkbox
        label="Reuse the name of a deleted user"
        option="--reuse-name"
        hint="Its unused policy is replaced. The key also gets what ACLs and bucket policies still grant to that name."
        {...field('reuses')}
      />
    </FormDialog>
  );
}

/** Without `bucket`, the form asks for one. */
export function BucketKeyButton({ bucket }: { readonly bucket?: string }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button icon="key" onClick={() => setOpen(true)}>
        Key for {bucket === undefined ? 'one' : 'this'} bucket
      </Button>
      {isOpen && <BucketKeyDialog bucket={bucket} onClose={() => setOpen(false)} />}
    </>
  );
}
