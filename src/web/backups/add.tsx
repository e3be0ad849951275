/**
 * Adds a backup in two steps: the destination, and then the key of a repository. A new key is saved before anything
 * depends on it.
 */
import { useState } from 'preact/hooks';
import type { ControlRequest } from '../../admin/operations.js';
import { SUBCODES } from '../../base/subcodes.js';
import { BACKUP_NAME, BACKUP_NAME_RULE } from '../../copies/backup/common/backup-name.js';
import { ApiError, control, fieldError, hasCode } from '../api/client.js';
import { poolSource } from '../files/pool-source.js';
import { Button } from '../ui/button.js';
import { Copyable } from '../ui/copy.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, Select, TextArea, TextField, useForm } from '../ui/field.js';
import { plural } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { usePoolPath } from '../ui/pool-status.js';
import { saveText } from '../ui/save.js';
import { keepCounts, NEW_SCHEDULE, ScheduleFields, timeOfDay } from './schedule-fields.js';

type Request = ControlRequest<'backup-add'>;
/** What the address holds now. */
type Found = 'nothing' | 'encrypted' | 'unencrypted';

const KEY_BYTES = 32;

const KINDS = [
  { value: 'directory', label: 'A directory, such as a USB disk' },
  { value: 's3', label: 'A bucket in an S3 store' },
  { value: 'ssh', label: 'A pool on another machine, over ssh' },
] as const;

const NEW_BACKUP = {
  name: '',
  kind: 'directory' as (typeof KINDS)[number]['value'],
  directory: '',
  ssh: '',
  endpoint: '',
  bucket: '',
  region: '',
  id: '',
  secret: '',
  ...NEW_SCHEDULE,
};
type Form = Pick<ReturnType<typeof useForm<typeof NEW_BACKUP>>, 'form' | 'field'>;

/** @throws Error */
function addressOf({ kind, directory, ssh, bucket, endpoint, region }: Form['form']): string {
  if (kind === 'ssh') return `ssh://${ssh.trim().replace(/^ssh:\/\//i, '')}`;
  if (kind === 'directory') {
    if (!directory.trim().startsWith('/')) throw fieldError('directory', 'The directory must begin with a slash.');
    return directory.trim();
  }
  if (!/^(https?:\/\/|$)/i.test(endpoint.trim())) {
    throw fieldError('endpoint', 'The endpoint must begin with https:// or http://.');
  }
  const query = Object.entries({ endpoint, region }).flatMap(([name, value]) =>
    value.trim() === '' ? [] : `${name}=${value.trim()}`,
  );
  return `s3://${bucket.trim().replace(/^s3:\/\//i, '')}${query.length === 0 ? '' : `?${query.join('&')}`}`;
}

function requestOf(form: Form['form']): Request {
  const { name, kind, path, id, secret } = form;
  const credentials = kind === 's3' ? { accessKeyId: id.trim(), secretAccessKey: secret } : undefined;
  const every = Number(form.every) || null;
  const away = kind === 'directory' && form.away !== '' ? Number(form.away) : undefined;
  const keep = keepCounts(form);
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
  readonly add: (request: Request) => Promise<unknown>;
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

/** @throws ApiError */
async function checkNameAndFolder({ name, path = '/' }: Request): Promise<void> {
  if (!BACKUP_NAME.test(name)) throw fieldError('name', BACKUP_NAME_RULE);
  const { backups } = await control({ verb: 'backup-list' });
  if (backups.some((backup) => backup.name === name)) throw fieldError('name', 'Another backup has this name.');
  const view = { path: path.split('/').filter(Boolean), snapshot: undefined, deleted: false };
  await poolSource.list(view, { prefix: '' }).catch((error: unknown) => {
    throw hasCode(error, 'ENOENT', 'ENOTDIR') ? fieldError('path', 'The pool has no such folder.') : error;
  });
}

export function AddBackupDialog({ onAdded, onClose }: AddProps) {
  const { form, field } = useForm(NEW_BACKUP);
  const [next, setNext] = useState<{ readonly request: Request; readonly found: Found } | undefined>(undefined);
  /** A key that was saved stays valid if the operator goes back to correct the form. */
  const [key] = useState(newKey);
  const poolPath = usePoolPath();
  const [offer, setOffer] = useState<Offer | undefined>(undefined);
  const [expiry, setExpiry] = useState<Expiry | undefined>(undefined);
  const add = async (request: Request) => {
    try {
      const { name, warnings } = await control({ ...request, refuseUnrestored: true });
      onAdded(name, warnings);
      return true;
    } catch (thrown) {
      if (!(thrown instanceof ApiError) || thrown.subcode !== SUBCODES.notRestored) throw thrown;
      setOffer({ request, message: thrown.message });
      return false;
    }
  };
  const attach = async (request: Request) => {
    const { expiring_points: points = 0 } = await control({ ...request, dryRun: true });
    if (points === 0) return add(request);
    setExpiry({ request, points });
    return false;
  };
  const submit = async () => {
    const request = requestOf({ ...form, path: poolPath(form.path) });
    if (form.kind === 'ssh') return attach(request);
    // The form's own fields are checked before a key is made and saved.
    await checkNameAndFolder(request);
    const { header } = await control({
      verb: 'backup-header',
      address: request.address,
      credentials: request.credentials,
    });
    setNext({ request, found: repositoryKind(header) });
    return false;
  };
  const back = () => setNext(undefined);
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
      onClose={onClose}
    >
      <div class="field-grid">
        <TextField label="Name" required placeholder="usb" {...field('name')} />
        <Select label="Destination" options={KINDS} {...field('kind')} />
      </div>
      <Destination form={form} field={field} />
      <ScheduleFields form={form} field={field} isDirectory={form.kind === 'directory'} />
    </FormDialog>
  );
}
