/** The versioning and the Object Lock of a bucket. */
import { useState } from 'preact/hooks';
import { Button } from '../ui/button.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/field.js';
import { plural } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { runWithToast, toast } from '../ui/toast.js';
import { Permitted } from './permitted.js';
import type { BucketProps, RetentionForm, ObjectLockSettings, Versioning } from './source.js';

const VERSIONING_TEXTS = {
  off: 'An object that is replaced or deleted is gone, unless a snapshot has it.',
  enabled: 'The bucket keeps the earlier versions of replaced and deleted objects.',
  suspended: 'The bucket keeps its existing versions, and makes no new ones.',
};
const MODES = [
  { value: 'none', label: 'None' },
  { value: 'governance', label: 'Governance' },
  { value: 'compliance', label: 'Compliance' },
] as const;
const MODE_HINTS = {
  none: 'A version is locked only if its upload asks for that.',
  governance: 'Users with the permission to bypass the lock can still delete a version.',
  compliance: 'Nobody can delete a version before its time, not even the operator.',
};
const UNITS = [
  { value: 'days', label: 'Days' },
  { value: 'years', label: 'Years' },
] as const;

const periodOf = ({ count, unit }: RetentionForm): string => plural(count, unit.slice(0, -1));

export function VersioningBadge({ state }: { readonly state: Versioning }) {
  if (state === 'enabled') return <Badge tone="good">Enabled</Badge>;
  return state === 'suspended' ? <Badge tone="warning">Suspended</Badge> : <Badge>Off</Badge>;
}

function LockDialog({
  source,
  name,
  lock,
  onClose,
}: BucketProps & { readonly lock: ObjectLockSettings; readonly onClose: () => void }) {
  const [mode, setMode] = useState<keyof typeof MODE_HINTS>(lock.retention?.mode ?? 'none');
  const [count, setCount] = useState(String(lock.retention?.count ?? 30));
  const [unit, setUnit] = useState(lock.retention?.unit ?? 'days');
  const [typed, setTyped] = useState('');
  const save = async () => {
    await source.setRetention(name, mode === 'none' ? null : { mode, count: Number(count), unit });
    toast(lock.enabled ? 'The default retention is saved.' : 'Object Lock is enabled.');
  };
  return (
    <FormDialog
      title={lock.enabled ? 'Default retention' : 'Enable Object Lock'}
      submitLabel={lock.enabled ? 'Save' : 'Enable Object Lock'}
      danger={mode === 'compliance'}
      disabled={mode === 'compliance' && typed !== name}
      onSubmit={save}
      onClose={onClose}
    >
      {!lock.enabled && <Notice tone="warning">This also enables versioning. Neither can be turned off again.</Notice>}
      <Select
        label="Default retention of new versions"
        options={MODES}
        hint={MODE_HINTS[mode]}
        value={mode}
        onChange={setMode}
      />
      {mode !== 'none' && (
        <div class="field-grid">
          <TextField
            label="Period"
            type="number"
            min={1}
            max={unit === 'days' ? 36_500 : 100}
            required
            value={count}
            onChange={setCount}
          />
          <Select label="Unit" options={UNITS} value={unit} onChange={setUnit} />
        </div>
      )}
      {mode === 'compliance' && <TextField label={`Type ${name} to confirm`} value={typed} onChange={setTyped} />}
    </FormDialog>
  );
}

export function Protection({ source, name }: BucketProps) {
  const versioning = useLoad(() => source.versioning(name), [name]);
  const lock = useLoad(() => source.objectLock(name), [name]);
  const [editing, setEditing] = useState(false);
  const enable = () => void runWithToast(() => source.setVersioning(name, 'enabled'), 'Versioning is enabled.');
  const suspend = () =>
    confirm({
      title: 'Suspend versioning?',
      message: `From now on, objects that are replaced or deleted in ${name} are not kept. The existing versions stay.`,
      confirmLabel: 'Suspend',
      run: () => source.setVersioning(name, 'suspended'),
      done: 'Versioning is suspended.',
    });
  const lockText = (data: NonNullable<typeof lock.data>): string => {
    if (data.retention !== null) {
      return `Each new version is locked for ${periodOf(data.retention)} in ${data.retention.mode} mode.`;
    }
    if (data.enabled) return `There is no default retention. ${MODE_HINTS.none}`;
    return 'Object Lock keeps versions from being deleted for a set time.';
  };
  return (
    <div class="columns">
      <Card title="Versioning" actions={versioning.data !== undefined && <VersioningBadge state={versioning.data} />}>
        <Permitted load={versioning} action="s3:GetBucketVersioning">
          {(state) => (
            <>
              <p>{VERSIONING_TEXTS[state ?? 'off']}</p>
              {lock.data?.enabled === true ? (
                <p class="muted">Object Lock keeps versioning enabled.</p>
              ) : (
                <div class="row">
                  <Button onClick={state === 'enabled' ? suspend : enable}>
                    {state === 'enabled' ? 'Suspend versioning' : 'Enable versioning'}
                  </Button>
                </div>
              )}
            </>
          )}
        </Permitted>
      </Card>
      <Card
        title="Object Lock"
        actions={lock.data !== undefined && <VersioningBadge state={lock.data.enabled ? 'enabled' : null} />}
      >
        <Permitted load={lock} action="s3:GetBucketObjectLockConfiguration">
          {(data) => (
            <>
              <p>{lockText(data)}</p>
              <div class="row">
                <Button onClick={() => setEditing(true)}>
                  {data.enabled ? 'Change the default retention' : 'Enable Object Lock'}
                </Button>
              </div>
              {editing && <LockDialog source={source} name={name} lock={data} onClose={() => setEditing(false)} />}
            </>
          )}
        </Permitted>
      </Card>
    </div>
  );
}
