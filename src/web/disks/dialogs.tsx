/** The dialogs that add, replace and remove a disk. They send the same requests as `ostraka disk`. */
import { useState } from 'preact/hooks';
import type { DiskReport } from '../../admin/monitoring/api/status-report.js';
import { ApiError, fieldError } from '../api/client.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField } from '../ui/field.js';
import { punctuated } from '../ui/format.js';
import { Facts } from '../ui/page.js';
import { toast } from '../ui/toast.js';
import type { ControlRequest, AnswerOf } from '../../admin/operations.js';
import { SUBCODES } from '../../base/subcodes.js';
import { diskControl } from './host.js';

interface Props {
  readonly disk: DiskReport;
  readonly onClose: () => void;
  /** Is called once the daemon has accepted the request. */
  readonly onDone: () => void;
}

/** A request that changes the pool's disks. */
type DiskRequest = ControlRequest<'disk-add' | 'disk-drain' | 'disk-replace' | 'disk-remove' | 'offline' | 'online'>;

export async function changeDisks<R extends DiskRequest>(request: R): Promise<AnswerOf<R['verb']>> {
  const answer = await diskControl(request);
  if (answer.warnings.length > 0) toast(answer.warnings.map(punctuated).join(' '), 'warning');
  return answer;
}

/** Normalises a path as the command does. The browser has no working directory, so the path must be absolute. */
function absolutePath(typed: string): string {
  // The daemon checks the address of a store.
  if (/^s3:\/\//i.test(typed.trim())) return typed.trim();
  if (!typed.trim().startsWith('/')) {
    throw fieldError('directory', 'The directory must be an absolute path, such as /srv/disk7.');
  }
  const names: string[] = [];
  for (const name of typed.trim().split('/')) {
    if (name === '..') names.pop();
    else if (name !== '' && name !== '.') names.push(name);
  }
  return `/${names.join('/')}`;
}

const orUndefined = (text: string) => (text.trim() === '' ? undefined : text.trim());

function DirectoryField(props: { readonly value: string; readonly onChange: (value: string) => void }) {
  return (
    <TextField
      {...props}
      label="Directory of the new disk"
      name="directory"
      hint="An empty directory on the pool's machine, where the new disk is mounted, or s3://BUCKET/PREFIX?endpoint=URL."
      placeholder="/srv/disk7"
      mono
      required
    />
  );
}

/** Names the device, so that the operator pulls the right one. */
function Identity({ disk: { path, hardware } }: Pick<Props, 'disk'>) {
  return (
    <Facts
      items={[
        ['Directory', path],
        ['Device', hardware?.device],
        ['Model', hardware?.model],
        ['Serial number', hardware?.serial],
      ]}
    />
  );
}

export function AddDiskDialog({ onClose }: Pick<Props, 'onClose'>) {
  const [directory, setDirectory] = useState('');
  const [zone, setZone] = useState('');
  const [group, setGroup] = useState('');
  const add = async () => {
    const { disk } = await changeDisks({
      verb: 'disk-add',
      directory: absolutePath(directory),
      zone: orUndefined(zone) ?? null,
      group: orUndefined(group),
    });
    toast(`Disk ${disk.number} has joined the pool. Start a rebalance to move existing data to it.`);
  };
  return (
    <FormDialog title="Add a disk" submitLabel="Add disk" onSubmit={add} onClose={onClose}>
      <p class="muted">The disk may have any size, and receives new data at once.</p>
      <DirectoryField value={directory} onChange={setDirectory} />
      <TextField
        label="Zone (optional)"
        hint="Disks in one zone, such as an enclosure, can fail together."
        value={zone}
        onChange={setZone}
      />
      <TextField
        label="Group (optional)"
        hint="A storage class can keep its data on one group of disks."
        value={group}
        onChange={setGroup}
      />
    </FormDialog>
  );
}

export function ReplaceDialog({ disk, onClose, onDone }: Props) {
  const [directory, setDirectory] = useState('');
  const [refused, setRefused] = useState(false);
  const [force, setForce] = useState(false);
  const replace = async () => {
    try {
      const answer = await changeDisks({
        verb: 'disk-replace',
        disk: disk.id,
        directory: absolutePath(directory),
        force,
      });
      toast(`Disk ${answer.disk.number} replaces disk ${disk.number}.`);
      onDone();
    } catch (error) {
      if (error instanceof ApiError && error.subcode === SUBCODES.wouldLoseData) setRefused(true);
      throw error;
    }
  };
  return (
    <FormDialog
      title={`Replace disk ${disk.number}`}
      submitLabel="Replace disk"
      danger={!disk.present}
      onSubmit={replace}
      onClose={onClose}
    >
      <p>
        {disk.present
          ? 'The disk still works, so its data is moved to the other disks. Leave it connected until it is empty, and then remove it.'
          : 'The disk is declared failed, and its data is rebuilt from the other disks. It cannot return to the pool afterwards.'}
      </p>
      <Identity disk={disk} />
      <DirectoryField value={directory} onChange={setDirectory} />
      {refused && (
        <Checkbox
          label="Force the replacement, even if files are lost"
          option="--force"
          value={force}
          onChange={setForce}
        />
      )}
    </FormDialog>
  );
}

export function RemoveDialog({ disk, onClose, onDone }: Props) {
  const [force, setForce] = useState(false);
  const remove = async () => {
    const { gone } = await changeDisks({ verb: 'disk-remove', disk: disk.id, force });
    onDone();
    toast(
      gone
        ? `Disk ${disk.number} has left the pool and can be unplugged.`
        : `Disk ${disk.number} leaves the pool when its data is rebuilt.`,
    );
  };
  return (
    <FormDialog
      title={`Remove disk ${disk.number}?`}
      submitLabel="Remove disk"
      danger
      onSubmit={remove}
      onClose={onClose}
    >
      <p>
        The disk leaves the pool permanently. Nothing on it is deleted. A disk that still holds data must be drained
        first.
      </p>
      <Identity disk={disk} />
      {disk.state === 'offline' && (
        <Checkbox
          label="Force the removal"
          option="--force"
          hint="The disk is declared failed, and its data is rebuilt from the other disks. The pool refuses if that would lose files."
          value={force}
          onChange={setForce}
        />
      )}
    </FormDialog>
  );
}
