/** The forms that add and edit a target, and add a rule. */
import type { AnswerOf } from '../../admin/operations.js';
import type { TargetReport } from '../../copies/targets/target-report.js';
import { control } from '../api/client.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, Select, TextField, useForm } from '../ui/field.js';
import { errorMessage, punctuated } from '../ui/format.js';
import { announceChange } from '../ui/load.js';
import { toast } from '../ui/toast.js';

type Kind = TargetReport['kind'];

export const KIND_NAMES: Readonly<Record<Kind, string>> = { webhook: 'Webhook', nats: 'NATS', s3: 'S3 server' };
const KINDS = (['webhook', 'nats', 's3'] as const).map((value) => ({ value, label: KIND_NAMES[value] }));
const EXAMPLES: Readonly<Record<Kind, string>> = {
  webhook: 'https://example.com/hook',
  nats: 'nats://broker:4222/SUBJECT',
  s3: 's3://BUCKET/PREFIX?endpoint=https://far:9000',
};

/** Sends a test to a target, whose row then shows the outcome too. */
export function testTarget(name: string): void {
  const answered = ({ warnings }: AnswerOf<'target-test'>) =>
    toast(
      ['The target has answered.', ...warnings.map(punctuated)].join(' '),
      warnings.length > 0 ? 'warning' : 'good',
    );
  // The row keeps the failure, so the toast need not.
  const failed = (error: unknown) => toast(`The test of ${name} has failed. ${errorMessage(error)}`, 'danger', false);
  void control({ verb: 'target-test', name, connectOnly: false }).then(answered, failed).finally(announceChange);
}

function formOf(target: TargetReport | undefined) {
  const secrets = { token: '', dropsToken: false, id: '', secret: '' };
  const { name = '', kind = 'webhook', buckets = [] } = target ?? {};
  return { name, kind, url: '', ca: '', jetstream: false, buckets: buckets.join(' '), ...secrets };
}

/** Without `edited`, it adds a target. An empty field of an edited one keeps its value. */
export function TargetDialog({ edited, onClose }: { readonly edited?: TargetReport; readonly onClose: () => void }) {
  const { form, field, changes } = useForm(formOf(edited));
  const { kind, id, secret } = form;
  const save = async () => {
    const name = form.name.trim();
    const url = form.url.trim();
    const buckets = form.buckets.split(/[\s,]+/).filter((each) => each !== '');
    const access = {
      token: (kind !== 's3' && form.token) || undefined,
      ca: (kind !== 's3' && form.ca.trim()) || undefined,
      jetstream: (kind === 'nats' && form.jetstream) || undefined,
      credentials:
        kind === 's3' && id + secret !== '' ? { accessKeyId: id.trim(), secretAccessKey: secret } : undefined,
    };
    if (edited === undefined) {
      await control({ verb: 'target-add', name, kind, url, ...access, buckets, replace: false });
      toast('The target is added. A rule on the page of a bucket makes use of it.');
    } else {
      const token = form.dropsToken ? null : access.token;
      await control({
        verb: 'target-set',
        name,
        url: url || undefined,
        ...access,
        token,
        ...('buckets' in changes && { buckets }),
      });
      toast('The target is saved.');
    }
    testTarget(name);
  };
  const tokenLabel = kind === 'webhook' ? 'Bearer token' : 'Token, or USER:PASSWORD';
  return (
    <FormDialog
      title={edited ? `Edit the target ${edited.name}` : 'Add a target'}
      submitLabel={edited ? 'Save' : 'Add'}
      wide
      onSubmit={save}
      onClose={onClose}
    >
      {edited ? (
        <p class="muted">
          An empty address, token or key stays as it is. The changes that wait for the target stay too.
        </p>
      ) : (
        <div class="field-grid">
          <TextField label="Name" required {...field('name')} />
          <Select label="Kind" options={KINDS} {...field('kind')} />
        </div>
      )}
      <TextField
        label="Address"
        required={!edited}
        mono
        placeholder={edited?.address ?? EXAMPLES[kind]}
        {...field('url')}
      />
      {kind !== 's3' && <TextField label={tokenLabel} option="--token-file" type="password" {...field('token')} />}
      {kind !== 's3' && edited && (
        <Checkbox label="Send no token" option="--unset token-file" {...field('dropsToken')} />
      )}
      {kind !== 's3' && (
        <TextField
          label="Private CA (optional)"
          option="--ca"
          mono
          hint="The path of its certificate on the pool's machine."
          {...field('ca')}
        />
      )}
      {kind === 'nats' && !edited && (
        <Checkbox label="A JetStream stream must confirm each event" {...field('jetstream')} />
      )}
      {kind === 's3' && (
        <div class="field-grid">
          <TextField label="Access key" mono {...field('id')} />
          <TextField label="Secret key" type="password" {...field('secret')} />
        </div>
      )}
      <TextField label="Buckets that may use it" hint="Without any, all buckets may." {...field('buckets')} />
    </FormDialog>
  );
}

interface RuleDialogProps {
  readonly bucket: string;
  /** There is at least one. */
  readonly targets: readonly TargetReport[];
  readonly onClose: () => void;
}

export function RuleDialog({ bucket, targets, onClose }: RuleDialogProps) {
  const switches = { created: true, removed: true, existing: true, markers: true };
  const { form, field } = useForm({ target: targets[0]?.name ?? '', prefix: '', suffix: '', ...switches });
  const { target, prefix, suffix, existing } = form;
  const replicates = targets.find(({ name }) => name === target)?.kind === 's3';
  const events = [
    ...(form.created ? ['s3:ObjectCreated:*'] : []),
    ...(form.removed ? ['s3:ObjectRemoved:*', 's3:LifecycleExpiration:*'] : []),
  ];
  const add = async () => {
    const copies = { enabled: true, priority: 0, tags: [], existing, delete_markers: form.markers };
    if (replicates) await control({ verb: 'replication-set', bucket, rule: { id: '', target, prefix, ...copies } });
    else await control({ verb: 'notification-set', bucket, rule: { id: '', target, prefix, suffix, events } });
    toast('The rule is saved.');
  };
  const options = targets.map(({ name, kind }) => ({ value: name, label: `${name} (${KIND_NAMES[kind]})` }));
  return (
    <FormDialog
      title="Send changes to a target"
      submitLabel="Save the rule"
      disabled={!replicates && events.length === 0}
      onSubmit={add}
      onClose={onClose}
    >
      <Select label="Target" options={options} {...field('target')} />
      <TextField label="Prefix" mono hint="An empty prefix selects all objects." {...field('prefix')} />
      {!replicates && <TextField label="Suffix" mono placeholder=".jpg" {...field('suffix')} />}
      {!replicates && <Checkbox label="Report new objects" {...field('created')} />}
      {!replicates && <Checkbox label="Report deleted and expired objects" {...field('removed')} />}
      {replicates && <Checkbox label="Copy the existing versions too" {...field('existing')} />}
      {replicates && <Checkbox label="Copy delete markers" {...field('markers')} />}
    </FormDialog>
  );
}
