/** The usage of a quota, and the dialog that sets it. The pages of buckets, users and quotas share these. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { control, fieldError } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { Select, TextField, useForm } from '../ui/field.js';
import { formatBytes, formatCount } from '../ui/format.js';
import { Badge, Progress } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Facts } from '../ui/page.js';
import { Loaded } from '../ui/states.js';
import { toast } from '../ui/toast.js';
import { NEARLY_FULL_SHARE, quotaUsedShare, type QuotaFigures } from '../../admin/monitoring/api/quota-share.js';
import type { QuotaUsage } from '../../admin/monitoring/api/quota-report.js';

/** The usage, the limits and the state of a quota. */
export type QuotaView = QuotaFigures & Pick<QuotaUsage, 'state'>;

/**
 * The directory, bucket or owner to which a quota applies. A directory is named by its path from the root of the pool,
 * or by its inode.
 */
export interface QuotaSubject extends Pick<QuotaUsage, 'kind' | 'name'> {
  readonly ino?: number;
}

export const KIND_LABELS = {
  bucket: 'Bucket',
  user: 'S3 user',
  uid: 'uid',
  gid: 'gid',
  directory: 'Directory',
} as const;

function placeOf({ kind, name, ino }: QuotaSubject) {
  if (kind === 'bucket') return { bucket: name };
  return ino === undefined ? { path: name } : { ino };
}

/** Returns undefined for a bucket or a directory. */
function ownerOf({ kind, name }: QuotaSubject) {
  if (kind === 'user') return { user: name };
  if (kind !== 'uid' && kind !== 'gid') return undefined;
  if (!/^\d+$/.test(name)) throw fieldError('name', `Give the ${kind} as a number.`);
  return kind === 'uid' ? { uid: Number(name) } : { gid: Number(name) };
}

export function clearQuota(holder: QuotaSubject): void {
  const owner = ownerOf(holder);
  confirm({
    title: 'Remove the quota?',
    message: `${KIND_LABELS[holder.kind]} ${holder.name} is then no longer limited by it. No file is affected.`,
    confirmLabel: 'Remove',
    run: () =>
      owner === undefined
        ? control({ verb: 'quota-clear', ...placeOf(holder) })
        : control({ verb: 'quota-owner-clear', ...owner }),
    done: 'The quota is removed.',
  });
}

function usageTone(share: number) {
  if (share === 1) return 'danger';
  return share >= NEARLY_FULL_SHARE ? 'warning' : 'info';
}

export function UsageBar({ quota, of }: { readonly quota: QuotaView; readonly of: 'bytes' | 'inodes' }) {
  const used = quota[`${of}_used`];
  const max = quota[`${of}_limit`];
  const format = of === 'bytes' ? formatBytes : formatCount;
  if (max === null) return <span>{format(used)}</span>;
  const share = used >= max ? 1 : used / max;
  return (
    <div class="quota-usage">
      <span>
        {format(used)} of {format(max)}
        {of === 'inodes' && ' files'}
      </span>
      <Progress value={share} label={`Used ${of}`} tone={usageTone(share)} />
    </div>
  );
}

export function QuotaStateLabel({ quota }: { readonly quota: QuotaView }) {
  if (quota.state === 'counting') return <Badge tone="info">Counting</Badge>;
  if (quota.state === 'partial') return <Badge tone="warning">Set it again</Badge>;
  const share = quotaUsedShare(quota);
  if (share >= 1) return <Badge tone="danger">Full</Badge>;
  return share >= NEARLY_FULL_SHARE ? <Badge tone="warning">Nearly full</Badge> : <Badge tone="good">Active</Badge>;
}

const UNIT_BYTES = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, bytes: 1 };
const UNITS = (['TiB', 'GiB', 'MiB', 'KiB', 'bytes'] as const).map((value) => ({ value, label: value }));

/** An empty text means no limit. */
function limitOf(field: string, text: string, unit: number): number | null {
  if (text.trim() === '') return null;
  if (!/^\d*\.?\d+$/.test(text.trim())) {
    throw fieldError(field, `"${text}" is not a valid limit. Give a number such as 10 or 1.5.`);
  }
  return Math.round(Number(text) * unit);
}

interface DialogProps {
  readonly holder: QuotaSubject;
  readonly quota?: QuotaView | undefined;
  /** The fields that choose the holder of a new quota. */
  readonly children?: ComponentChildren;
  readonly onClose: () => void;
}

export function QuotaDialog({ holder, quota, children, onClose }: DialogProps) {
  const max = quota?.bytes_limit ?? null;
  const unit = UNITS.find(({ value }) => max !== null && max > 0 && max % UNIT_BYTES[value] === 0)?.value ?? 'GiB';
  const { form, field, changes } = useForm({
    unit,
    bytes: max === null ? '' : String(max / UNIT_BYTES[unit]),
    inodes: String(quota?.inodes_limit ?? ''),
  });
  const save = async () => {
    const owner = ownerOf(holder);
    const hasNewSize = 'bytes' in changes || ('unit' in changes && form.bytes !== '');
    const limits = {
      ...((hasNewSize || quota?.state === 'partial') && { bytes: limitOf('bytes', form.bytes, UNIT_BYTES[form.unit]) }),
      ...(('inodes' in changes || quota?.state === 'partial') && { inodes: limitOf('inodes', form.inodes, 1) }),
    };
    if (owner === undefined) await control({ verb: 'quota-set', ...placeOf(holder), ...limits });
    else await control({ verb: 'quota-owner-set', ...owner, ...limits });
    toast('The quota is saved.');
  };
  return (
    <FormDialog
      title={quota === undefined ? 'Set a quota' : `Quota of ${holder.name}`}
      submitLabel="Save"
      disabled={form.bytes.trim() + form.inodes === ''}
      onSubmit={save}
      onClose={onClose}
    >
      {children}
      <div class="field-grid">
        <TextField label="Size limit" placeholder="No limit" {...field('bytes')} />
        <Select label="Unit" options={UNITS} {...field('unit')} />
      </div>
      <TextField
        label="File limit"
        type="number"
        min={0}
        placeholder="No limit"
        hint="Directories and older versions count too."
        {...field('inodes')}
      />
    </FormDialog>
  );
}

export function QuotaCard({ kind, name }: { readonly kind: 'bucket' | 'user'; readonly name: string }) {
  const usage = useLoad(() => control({ verb: 'quota-usage', after: '', kind, name }), [kind, name]);
  const [editing, setEditing] = useState(false);
  const quota = usage.data?.items[0];
  return (
    <Card title="Quota" actions={quota !== undefined && <QuotaStateLabel quota={quota} />}>
      <Loaded load={usage}>
        {() => (
          <>
            {quota === undefined ? (
              <p>The {kind} has no quota.</p>
            ) : (
              <Facts
                items={[
                  ['Size', <UsageBar quota={quota} of="bytes" />],
                  ['Files', <UsageBar quota={quota} of="inodes" />],
                ]}
              />
            )}
            <div class="row">
              <Button onClick={() => setEditing(true)}>
                {quota === undefined ? 'Set a quota' : 'Change the quota'}
              </Button>
              {quota !== undefined && <Button onClick={() => clearQuota({ kind, name })}>Remove the quota</Button>}
            </div>
          </>
        )}
      </Loaded>
      {editing && <QuotaDialog holder={{ kind, name }} quota={quota} onClose={() => setEditing(false)} />}
    </Card>
  );
}
