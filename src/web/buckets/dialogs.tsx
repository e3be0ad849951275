/** The dialogs that create and open a bucket. */
import { useState } from 'preact/hooks';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField } from '../ui/field.js';
import { usePoolPath } from '../ui/pool-status.js';
import { href, navigate } from '../ui/router.js';
import { toast } from '../ui/toast.js';
import { OwnerSelect } from './owner.js';
import type { BucketSource } from './source.js';

interface Closable {
  readonly onClose: () => void;
}

export function CreateDialog({ source, onClose }: Closable & { readonly source: BucketSource }) {
  const [typed, setTyped] = useState('');
  const [owner, setOwner] = useState('');
  const [directory, setDirectory] = useState('');
  const [versioning, setVersioning] = useState(false);
  const [objectLock, setObjectLock] = useState(false);
  const poolPath = usePoolPath();
  const create = async () => {
    const name = typed.trim();
    await source.create({
      name,
      versioning,
      objectLock,
      owner: owner || undefined,
      directory: poolPath(directory) || undefined,
    });
    toast(`The bucket ${name} is created.`);
    navigate(href(['buckets', name]));
  };
  return (
    <FormDialog title="Create a bucket" submitLabel="Create" onSubmit={create} onClose={onClose}>
      <TextField
        label="Name"
        required
        name="name"
        hint="Use 3 to 63 lower-case letters, digits, dots and hyphens."
        value={typed}
        onChange={setTyped}
      />
      {source.isOperator && (
        <>
          <OwnerSelect value={owner} onChange={setOwner} />
          <TextField
            label="Existing directory (optional)"
            name="directory"
            option="--path"
            hint="Give a path from the root of the pool to publish its files, as far as their permissions allow."
            mono
            value={directory}
            onChange={setDirectory}
          />
        </>
      )}
      <Checkbox
        label="Versioning"
        hint="The bucket keeps the earlier versions of replaced and deleted objects."
        disabled={objectLock}
        value={versioning || objectLock}
        onChange={setVersioning}
      />
      <Checkbox
        label="Object Lock"
        hint="Versions can be locked against deletion. This cannot be turned off again."
        value={objectLock}
        onChange={setObjectLock}
      />
    </FormDialog>
  );
}

/**
 * Asks for the name of a bucket, and opens its page. A user may have access to a bucket without the permission to list
 * it.
 */
export function OpenDialog({ onClose }: Closable) {
  const [name, setName] = useState('');
  return (
    <FormDialog
      title="Open a bucket"
      submitLabel="Open"
      onSubmit={() => navigate(href(['buckets', name.trim()]))}
      onClose={onClose}
    >
      <TextField
        label="Name"
        required
        hint="A bucket that was shared with you may not be in your list."
        value={name}
        onChange={setName}
      />
    </FormDialog>
  );
}
