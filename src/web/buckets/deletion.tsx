/** Deletes a bucket. For the operator, its older versions and the policies that concern only it can go with it. */
import { useState } from 'preact/hooks';
import type { PolicyDetails } from '../../admin/accounts/reports.js';
import { allPages, listVersions } from '../../admin/paging.js';
import type { VersionReport } from '../../admin/versions/operations.js';
import { ApiError, control } from '../api/client.js';
import { browserNowMs } from '../ui/clock.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField, useForm } from '../ui/field.js';
import { formatLocalTime } from '../ui/format.js';
import { ONCE, useLoad } from '../ui/load.js';
import { href, navigate } from '../ui/router.js';
import { ErrorState } from '../ui/states.js';
import { toast } from '../ui/toast.js';
import type { BucketProps } from './source.js';

interface Statement {
  readonly Effect: string;
  readonly Resource?: string | readonly string[];
}

function allowsOnly(bucket: string, { document }: PolicyDetails): boolean {
  const { Statement: statements } = JSON.parse(document) as { Statement: Statement | Statement[] };
  const isOwn = (arn: string): boolean => `${arn}/`.startsWith(`arn:aws:s3:::${bucket}/`);
  return [statements]
    .flat()
    .every(({ Effect, Resource = '*' }) => Effect === 'Allow' && [Resource].flat().every(isOwn));
}

/** A policy names a bucket by its name, so these would open the next bucket that has it. */
async function fetchOwnPolicies(bucket: string): Promise<PolicyDetails[]> {
  const own: PolicyDetails[] = [];
  for (const { policy, built_in: isBuiltIn } of await allPages({ request: control }, 'policy-list')) {
    if (isBuiltIn) continue;
    const details = await control({ verb: 'policy-show', name: policy });
    if (allowsOnly(bucket, details)) own.push(details);
  }
  return own;
}

/** Reads each policy again, because it may have been changed since the dialog named it. */
async function deletePolicies(bucket: string, named: readonly PolicyDetails[]): Promise<void> {
  if (named.length === 0) return;
  for (const { policy, users, groups, roles, attachment_count: count } of await fetchOwnPolicies(bucket)) {
    if (!named.some((each) => each.policy === policy)) continue;
    if (count > 0) await control({ verb: 'policy-detach', policies: [policy], users, groups, roles });
    await control({ verb: 'policy-delete', name: policy });
  }
}

const allVersions = (bucket: string) => listVersions({ request: control }, { bucket, key: '', below: true });

async function refuseLocked(bucket: string): Promise<void> {
  for await (const { key, retention, legal_hold: isHeld } of allVersions(bucket)) {
    if (isHeld) throw new Error(`The bucket stays, because "${key}" is under a legal hold.`);
    if (retention !== null && retention.until * 1000 > browserNowMs()) {
      throw new Error(`The bucket stays, because "${key}" is locked until ${formatLocalTime(retention.until)}.`);
    }
  }
}

/** The markers go last, because an older version would become current without its marker. */
async function deleteHistory(bucket: string): Promise<void> {
  const remove = ({ key, id }: VersionReport) =>
    control({ verb: 'version-delete', bucket, key, id, bypassGovernance: false });
  for await (const version of allVersions(bucket)) {
    if (!version.latest) await remove(version);
  }
  for await (const version of allVersions(bucket)) {
    if (version.delete_marker) await remove(version);
  }
}

const isAboutVersions = (error: unknown): boolean => error instanceof ApiError && error.field === 'versions';

interface DeletionProps extends BucketProps {
  /** The files of a published directory always stay. */
  readonly published: boolean;
  readonly isVersioned: boolean;
  /** Such a bucket must be empty, also if it is a published directory. */
  readonly hasObjectLock: boolean;
  readonly onClose: () => void;
}

export function DeleteBucketDialog({ source, name, published, isVersioned, hasObjectLock, onClose }: DeletionProps) {
  const { form, field } = useForm({ keepFiles: false, versions: false, policies: true });
  const [typed, setTyped] = useState('');
  const own = useLoad(async () => (source.isOperator ? fetchOwnPolicies(name) : []), [name], ONCE);
  const policies = own.data ?? [];
  const keepsFiles = !hasObjectLock && (published || form.keepFiles);
  const remove = async () => {
    if (hasObjectLock) await refuseLocked(name);
    // The versions are deleted only once nothing else keeps the bucket.
    await source.remove(name, form.keepFiles).catch(async (error: unknown) => {
      if (!form.versions || !isAboutVersions(error)) throw error;
      await deleteHistory(name);
      await source.remove(name, form.keepFiles);
    });
    if (form.policies) await deletePolicies(name, policies);
    toast(`The bucket ${name} is deleted.`);
    navigate(href(['buckets']), { replace: true });
  };
  return (
    <FormDialog
      title={`Delete ${name}?`}
      submitLabel="Delete"
      danger
      disabled={typed !== name || own.data === undefined}
      onSubmit={remove}
      onClose={onClose}
    >
      <p>
        The bucket and its settings are deleted, which cannot be undone.{' '}
        {keepsFiles ? 'Its directory and files stay in the pool.' : 'It must be empty.'}
      </p>
      {source.isOperator && !published && !hasObjectLock && (
        <Checkbox label="Keep the objects as files" option="--keep-files" {...field('keepFiles')} />
      )}
      {source.isOperator && isVersioned && (
        <Checkbox label="Delete the older versions for good" {...field('versions')} />
      )}
      {own.data === undefined && own.error !== undefined && (
        <ErrorState error={own.error} title="The bucket's policies could not be checked" retry={own.reload} />
      )}
      {policies.length > 0 && (
        <Checkbox
          label="Delete the policies that concern only this bucket"
          hint={`Otherwise these would open the next bucket of this name: ${policies.map(({ policy }) => policy).join(', ')}.`}
          {...field('policies')}
        />
      )}
      <TextField label={`Type ${name} to confirm`} value={typed} onChange={setTyped} />
    </FormDialog>
  );
}
