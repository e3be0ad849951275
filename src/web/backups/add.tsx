/**
 * Adds a backup in two steps: the destination, and then the key of a repository. A new key is saved before anything
 * depends on it.
 */
import { useRef, useState } from 'preact/hooks';
import type { ControlRequest } from '../../admin/operations.js';
import { SUBCODES } from '../../base/subcodes.js';
import { ApiError, control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { Copyable } from '../ui/copy.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, Select, TextArea, TextField, useForm } from '../ui/field.js';
import { plural } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { saveText } from '../ui/save.js';

type Request = ControlRequest<'backup-add'>;
/** What the address holds now. */
type Found = 'nothing' | 'encrypted' | 'unencrypted';

const KEY_BYTES = 32;

const KINDS = [
  { value: 'directory', label: 'A directory, such as a USB disk' },
  { value: 's3', label: 'A bucket in an S3 store' },
  { value: 'ssh', label: 'A pool on another machine, over ssh' },
] as const;
const INTERVALS = [
  { value: '3600', label: 'Every hour' },
  { value: '86400', label: 'Every day' },
  { value: '604800', label: 'Every week' },
  { value: '', label: 'Only on request' },
] as const;
const ABSENCES = [
  { value: '', label: 'Is always there' },
  { value: '1209600', label: 'May be away for 14 days' },
  { value: '3456000', label: 'May be away for 40 days' },
] as const;
const MONTH = { hourly: 24, daily: 30, weekly: 0, monthly: 0, yearly: 0 };
const KEEPS = {
  month: MONTH,
  year: { ...MONTH, monthly: 12 },
  last: { ...MONTH, hourly: 0, daily: 0, last: 10 },
  all: undefined,
};
const KEEP_OPTIONS = [
  { value: 'month', label: '24 hours and 30 days' },
  { value: 'year', label: '24 hours, 30 days, 12 months' },
  { value: 'last', label: 'The last 10 points' },
  { value: 'all', label: 'Every point' },
] as const;

const NEW_BACKUP = {
  name: '',
  kind: 'directory' as (typeof KINDS)[number]['value'],
  directory: '',
  ssh: '',
  path: '/',
  endpoint: '',
  bucket: '',
  region: '',
  id: '',
  secret: '',
  every: '86400' as (typeof INTERVALS)[number]['value'],
  at: '',
  away: '' as (typeof ABSENCES)[number]['value'],
  keep: 'year' as keyof typeof KEEPS,
};
type Form = ReturnType<typeof useForm<typeof NEW_BACKUP>>;

/** @throws Error */
function addressOf({ kind, directory, ssh, bucket, endpoint, region }: Form['form']): string {
  if (kind === 'ssh') return `ssh://${ssh.trim().replace(/^ssh:\/\//i, '')}`;
  if (kind === 'directory' && !directory.startsWith('/')) throw new Error('The directory must begin with a slash.');
  if (kind === 'directory') return directory;
  if (!/^(https?:\/\/|$)/i.test(endpoint.trim())) throw new Error('The endpoint must begin with https:// or http://.');
  const query = Object.entries({ endpoint, region }).flatMap(([name, value]) =>
    value.trim() === '' ? [] : `${name}=${value.trim()}`,
  );
  return `s3://${bucket.trim().replace(/^s3:\/\//i, '')}${query.length === 0 ? '' : `?${query.join('&')}`}`;
}

const hasTimeOfDay = ({ every }: Form['form']): boolean => every === '86400' || every === '604800';

/** @throws Error */
function timeOfDay(form: Form['form']): string | undefined {
  const text = form.at.trim();
  if (text === '' || !hasTimeOfDay(form)) return undefined;
  if (!/^([01]?\d|2[0-3]):[0-5]\d$/.test(text)) throw new Error('The time of day must have the form 03:30.');
  return text.padStart(5, '0');
}

function requestOf(form: Form['form']): Request {
  const { name, kind, path, id, secret } = form;
  const credentials = kind === 's3' ? { accessKeyId: id.trim(), secretAccessKey: secret } : undefined;
  const every = Number(form.every) || null;
  const away = kind === 'directory' && form.away !== '' ? Number(form.away) : undefined;
  const keep = KEEPS[form.keep];
  return {
    verb: 'backup-add',
    name: name.trim(),
    address: addressOf(form),
    credentials,
    path,
    every,
    at: timeOfDay(form),
    away,
    keep,
    expireOthers: false,
    replace: false,
  };
}

function Destination({ form: { kind }, field }: Form) {
  if (kind === 'directory') {
    const hint =
      "A new or empty directory on the pool's machine, or one that holds a backup. Its disk must be mounted.";
    return (
      <TextField label="Directory" required mono placeholder="/mnt/usb/backup" hint={hint} {...field('directory')} />
    );
  }
  if (kind === 'ssh') {
    const hint = 'The user who runs this pool must reach the host without a question or a password.';
    return <TextField label="Address" required mono placeholder="ssh://HOST/POOL/DIR" hint={hint} {...field('ssh')} />;
  }
  return (
    <>
      <TextField
        label="Endpoint"
        mono
        placeholder="https://s3.example.com"
        hint="Leave it empty for AWS."
        {...field('endpoint')}
      />
      <div class="field-grid">
        <TextField label="Bucket and prefix" required mono placeholder="backups/nas" {...field('bucket')} />
        <TextField label="Region, if the store needs one" mono {...field('region')} />
        <TextField label="Access key" required mono {...field('id')} />
        <TextField label="Secret key" required type="password" {...field('secret')} />
      </div>
    </>
  );
}

function newKey(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(KEY_BYTES)), (byte) =>
    byte.toString(16).padStart(2, '0'),
  ).join('');
}

interface KeyProps {
  readonly request: Request;
  readonly add: (request: Request) => Promise<void>;
  readonly onClose: () => void;
}

function NewKeyDialog({ request, add, onClose, secret: key }: KeyProps & { readonly secret: string }) {
  const { form, field } = useForm({ encrypts: true, isSaved: false });
  const submit = () => add({ ...request, secret: form.encrypts ? key : null });
  return (
    <FormDialog
      wide
      title="Save the key"
      submitLabel="Add the backup"
      disabled={form.encrypts && !form.isSaved}
      onSubmit={submit}
      onClose={onClose}
    >
      <Checkbox label="Encrypt the backup" {...field('encrypts')} />
      {form.encrypts ? (
        <>
          <Notice tone="warning">
            <strong>This key is shown only now.</strong> If this machine is lost, nothing can be restored without it.
            Keep it elsewhere, such as in a password manager.
          </Notice>
          <Copyable text={key} label="Copy the key" />
          <div class="row">
            <Button icon="download" onClick={() => saveText(`${request.name}-backup.key`, `${key}\n`)}>
              Download the key
            </Button>
          </div>
          <Checkbox label="I have saved the key" {...field('isSaved')} />
        </>
      ) : (
        <Notice tone="warning">
          Anyone who gets the backup can read all its files. It will not hold the S3 users and keys.
        </Notice>
      )}
    </FormDialog>
  );
}

function AttachDialog({ request, add, onClose, isEncrypted }: KeyProps & { readonly isEncrypted: boolean }) {
  const [key, setKey] = useState('');
  const submit = () => add({ ...request, secret: isEncrypted ? key : null });
  return (
    <FormDialog
      wide
      title="This address holds a backup"
      submitLabel="Attach the backup"
      onSubmit={submit}
      onClose={onClose}
    >
      <p>
        You can restore its points in time, and later runs add this pool's files as new points. If the retention would
        delete some of them, you are asked first.
      </p>
      {isEncrypted ? (
        <TextArea
          label="Key or passphrase"
          hint="Paste the content of the key file."
          required
          mono
          rows={2}
          value={key}
          onChange={setKey}
        />
      ) : (
        <Notice tone="warning">It is not encrypted, so it will not hold the S3 users and keys.</Notice>
      )}
    </FormDialog>
  );
}

/** A backup that is not added yet, because its destination holds files that the pool has not restored. */
interface Offer {
  readonly request: Request;
  readonly message: string;
}

function OfferDialog({ offer, onAdded, onClose }: AddProps & { readonly offer: Offer }) {
  const { form, field } = useForm({ restores: true });
  const submit = async () => {
    const { name, warnings } = await control(offer.request);
    onAdded(name, warnings, form.restores);
  };
  return (
    <FormDialog
      wide
      title="Restore first?"
      submitLabel={form.restores ? 'Add, and choose a point' : 'Add without restoring'}
      onSubmit={submit}
      onClose={onClose}
    >
      <Notice tone="warning">Nothing is changed yet, because {offer.message}.</Notice>
      <p>
        A run copies only what this pool has. While the pool is empty, the schedule writes nothing to the destination.
      </p>
      <Checkbox label="This pool replaces that one, so restore its files" {...field('restores')} />
    </FormDialog>
  );
}

/** A backup that is not added yet, because its retention would delete points that its destination has. */
interface Expiry {
  readonly request: Request;
  /** Null if the destination has not answered. */
  readonly points: number | null;
}

function ExpiryDialog({ expiry, add, onClose }: Omit<KeyProps, 'request'> & { readonly expiry: Expiry }) {
  const { request, points } = expiry;
  const { form, field } = useForm({ keepsAll: true });
  const amount = points === null ? 'an unknown number of points' : plural(points, 'point');
  return (
    <FormDialog
      wide
      title="Points in time would expire"
      submitLabel={form.keepsAll ? 'Add, and keep every point' : 'Add, and let them expire'}
      danger={!form.keepsAll}
      onSubmit={() => add(form.keepsAll ? { ...request, keep: undefined } : request)}
      onClose={onClose}
    >
      <Notice tone="warning">
        With the retention that you have chosen, the next run deletes {amount} in time for good. Nothing is changed yet.
      </Notice>
      <Checkbox label="Keep every point instead" {...field('keepsAll')} />
    </FormDialog>
  );
}

interface AddProps {
  /** @param restores the operator wants to choose a point next */
  readonly onAdded: (name: string, warnings: readonly string[] | undefined, restores?: boolean) => void;
  readonly onClose: () => void;
}

function repositoryKind(header: { readonly slots: readonly unknown[] } | null) {
  if (header === null) return 'nothing';
  return header.slots.length > 0 ? 'encrypted' : 'unencrypted';
}

export function AddBackupDialog({ onAdded, onClose }: AddProps) {
  const { form, field } = useForm(NEW_BACKUP);
  const [next, setNext] = useState<{ readonly request: Request; readonly found: Found } | undefined>(undefined);
  /** A key that was saved stays valid if the operator goes back to correct the form. */
  const [key] = useState(newKey);
  /** The first dialog closes for the second, which leads back to it unless it has added the backup. */
  const continues = useRef(false);
  const [offer, setOffer] = useState<Offer | undefined>(undefined);
  const [expiry, setExpiry] = useState<Expiry | undefined>(undefined);
  const add = async (request: Request) => {
    try {
      const { name, warnings } = await control({ ...request, refuseUnrestored: true });
      onAdded(name, warnings);
    } catch (thrown) {
      if (!(thrown instanceof ApiError) || thrown.subcode !== SUBCODES.notRestored) throw thrown;
      continues.current = true;
      setOffer({ request, message: thrown.message });
    }
  };
  const attach = async (request: Request) => {
    const { expiring_points: points = 0 } = await control({ ...request, dryRun: true });
    if (points === 0) return add(request);
    continues.current = true;
    setExpiry({ request, points });
  };
  const submit = async () => {
    const request = requestOf(form);
    if (form.kind === 'ssh') return attach(request);
    const { header } = await control({
      verb: 'backup-header',
      address: request.address,
      credentials: request.credentials,
    });
    continues.current = true;
    setNext({ request, found: repositoryKind(header) });
  };
  const back = () => {
    continues.current = false;
    setNext(undefined);
  };
  const leaveOffer = () => {
    setOffer(undefined);
    back();
  };
  const leaveExpiry = () => {
    setExpiry(undefined);
    back();
  };
  if (offer !== undefined) return <OfferDialog offer={offer} onAdded={onAdded} onClose={leaveOffer} />;
  if (expiry !== undefined) return <ExpiryDialog expiry={expiry} add={add} onClose={leaveExpiry} />;
  if (next?.found === 'nothing') return <NewKeyDialog secret={key} request={next.request} add={add} onClose={back} />;
  if (next !== undefined) {
    return <AttachDialog request={next.request} isEncrypted={next.found === 'encrypted'} add={attach} onClose={back} />;
  }
  return (
    <FormDialog
      wide
      title="Add a backup"
      submitLabel={form.kind === 'ssh' ? 'Add the backup' : 'Continue'}
      onSubmit={submit}
      onClose={() => continues.current || onClose()}
    >
      <div class="field-grid">
        <TextField label="Name" required placeholder="usb" {...field('name')} />
        <Select label="Destination" options={KINDS} {...field('kind')} />
      </div>
      <Destination form={form} field={field} />
      <div class="field-grid">
        <Select label="Runs" options={INTERVALS} {...field('every')} />
        <Select label="Keeps" options={KEEP_OPTIONS} {...field('keep')} />
        {hasTimeOfDay(form) && (
          <TextField
            label="Time of day"
            placeholder="03:30"
            hint="In the zone of the pool's machine."
            {...field('at')}
          />
        )}
        {form.kind === 'directory' && <Select label="The disk" options={ABSENCES} {...field('away')} />}
      </div>
      <TextField label="Folder to copy" required mono hint="A slash stands for the whole pool." {...field('path')} />
    </FormDialog>
  );
}
