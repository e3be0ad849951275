/** Chooses the owner of a bucket, and says if the owner's policies do not let it use the bucket. */
import { useState } from 'preact/hooks';
import { fetchAccountNames } from '../api/account-names.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { Select } from '../ui/field.js';
import { Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { runWithToast, toast } from '../ui/toast.js';

export function OwnerSelect(field: { readonly value: string; readonly onChange: (owner: string) => void }) {
  const users = useLoad(() => fetchAccountNames('user'), []).data ?? [];
  const options = [{ value: '', label: 'No owner' }, ...users.map((user) => ({ value: user, label: user }))];
  const hint = 'An owner with the policy own-buckets may do everything in the bucket.';
  return <Select label="Owner" name="owner" hint={hint} options={options} {...field} />;
}

interface OwnerProps {
  readonly bucket: string;
  readonly owner: string | null;
}

export function OwnerDialog({ bucket, owner, onClose }: OwnerProps & { readonly onClose: () => void }) {
  const [chosen, setChosen] = useState(owner ?? '');
  const save = async () => {
    await control({ verb: 'bucket-set', name: bucket, owner: chosen || null });
    toast('The owner is saved.');
  };
  return (
    <FormDialog
      title={`Owner of ${bucket}`}
      submitLabel="Save"
      disabled={chosen === (owner ?? '')}
      onSubmit={save}
      onClose={onClose}
    >
      <OwnerSelect value={chosen} onChange={setChosen} />
    </FormDialog>
  );
}

export function OwnerRefusal({ bucket, owner }: OwnerProps) {
  const isRefused = async (user: string) => {
    const { policies } = await control({ verb: 'user-show', name: user });
    if (policies.includes('own-buckets')) return false;
    const request = {
      verb: 'policy-test',
      user,
      action: 's3:PutObject',
      resource: `${bucket}/key`,
      tls: true,
    } as const;
    return !(await control({ ...request, context: [] })).allowed;
  };
  const { data } = useLoad(async () => owner !== null && isRefused(owner), [bucket, owner]);
  if (owner === null || data !== true) return null;
  const attach = () => control({ verb: 'policy-attach', policies: ['own-buckets'], users: [owner] });
  return (
    <Notice tone="warning">
      <p>
        The policies of {owner} do not let it write to this bucket. With own-buckets, it can use its buckets and create
        more.
      </p>
      <Button small onClick={() => void runWithToast(attach, 'The policy is attached.')}>
        Attach own-buckets
      </Button>
    </Notice>
  );
}
