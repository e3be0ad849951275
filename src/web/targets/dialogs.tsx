/** The forms that add a target and a rule. */
import type { TargetReport } from '../../copies/targets/target-report.js';
import { control } from '../api/client.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, Select, TextField, useForm } from '../ui/field.js';
import { toast } from '../ui/toast.js';

type Kind = TargetReport['kind'];

export const KIND_NAMES: Readonly<Record<Kind, string>> = { webhook: 'Webhook', nats: 'NATS', s3: 'S3 server' };
const KINDS = (['webhook', 'nats', 's3'] as const).map((value) => ({ value, label: KIND_NAMES[value] }));
const EXAMPLES: Readonly<Record<Kind, string>> = {
  webhook: 'https://example.com/hook',
  nats: 'nats://broker:4222/SUBJECT',
  s3: 's3://BUCKET/PREFIX?endpoint=https://far:9000',
};

const NEW_TARGET = {
  name: '',
  kind: 'webhook' as Kind,
  url: '',
  token: '',
  jetstream: false,
  id: '',
  secret: '',
  buckets: '',
};

export function TargetDialog({ onClose }: { readonly onClose: () => void }) {
  const { form, field } = useForm(NEW_TARGET);
  const { name, kind, token, id, secret } = form;
  const add = async () => {
    const credentials =
      kind === 's3' && id + secret !== '' ? { accessKeyId: id.trim(), secretAccessKey: secret } : undefined;
    const access = {
      token: (kind !== 's3' && token) || undefined,
      jetstream: (kind === 'nats' && form.jetstream) || undefined,
      credentials,
    };
    const buckets = form.buckets.split(/[\s,]+/).filter((each) => each !== '');
    await control({ verb: 'target-add', name, kind, url: form.url.trim(), ...access, buckets, replace: false });
    toast('The target is added. A rule on the page of a bucket makes use of it.');
  };
  return (
    <FormDialog title="Add a target" submitLabel="Add" wide onSubmit={add} onClose={onClose}>
      <div class="field-grid">
        <TextField label="Name" required {...field('name')} />
        <Select label="Kind" options={KINDS} {...field('kind')} />
      </div>
      <TextField label="Address" required mono placeholder={EXAMPLES[kind]} {...field('url')} />
      {kind === 'webhook' && <TextField label="Bearer token" type="password" {...field('token')} />}
      {kind === 'nats' && <TextField label="Token, or USER:PASSWORD" type="password" {...field('token')} />}
      {kind === 'nats' && <Checkbox label="A JetStream stream must confirm each event" {...field('jetstream')} />}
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
      {!replicates && <TextField label="Suffix" mono {...field('suffix')} />}
      {!replicates && <Checkbox label="Report new objects" {...field('created')} />}
      {!replicates && <Checkbox label="Report deleted and expired objects" {...field('removed')} />}
      {replicates && <Checkbox label="Copy the existing versions too" {...field('existing')} />}
      {replicates && <Checkbox label="Copy delete markers" {...field('markers')} />}
    </FormDialog>
  );
}
