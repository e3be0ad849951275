/** Shows and sets how far the permissions of a bucket's files bind the keys of its users. */
import { useState } from 'preact/hooks';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField, useForm } from '../ui/field.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { Loaded } from '../ui/states.js';
import { toast } from '../ui/toast.js';

interface Settings {
  readonly binds: boolean;
  readonly uid: string;
  readonly gid: string;
}

async function fetchSettings(name: string): Promise<Settings> {
  const { uid, gid, file_permissions: bound } = await control({ verb: 'bucket-show', name });
  return { binds: bound?.users ?? false, uid: String(uid ?? ''), gid: String(gid ?? '') };
}

function summary({ binds, uid, gid }: Settings): string {
  if (!binds) return 'The policies alone decide what a key may do with the files.';
  const identity = uid === '' ? 'the uid and gid of its user' : `uid ${uid} and gid ${gid}`;
  return `A key can read, replace or delete a file from the mount only if its permissions allow that to ${identity}.`;
}

interface DialogProps {
  readonly name: string;
  readonly settings: Settings;
  readonly onClose: () => void;
}

function SettingsDialog({ name, settings, onClose }: DialogProps) {
  const { form, field, changes } = useForm(settings);
  const save = async () => {
    await control({
      verb: 'bucket-set',
      name,
      filePermissions: changes.binds,
      ...('uid' in changes && { uid: Number(form.uid) }),
      ...('gid' in changes && { gid: Number(form.gid) }),
    });
    toast('The setting is saved.');
  };
  const needsIds = `${settings.uid}${form.uid}${form.gid}` !== '';
  return (
    <FormDialog
      title={`File permissions in ${name}`}
      submitLabel="Save"
      disabled={Object.keys(changes).length === 0}
      onSubmit={save}
      onClose={onClose}
    >
      <Checkbox
        label="Keys obey the permissions of the files"
        hint="Without this, a key also reaches the private files of every local user in the bucket."
        {...field('binds')}
      />
      <p>To let keys change the files of one local user, give that user's numbers. New files get them too.</p>
      <div class="field-grid">
        <TextField label="uid" type="number" min={0} option="--uid" required={needsIds} {...field('uid')} />
        <TextField label="gid" type="number" min={0} option="--gid" required={needsIds} {...field('gid')} />
      </div>
    </FormDialog>
  );
}

export function FilePermissions({ name }: { readonly name: string }) {
  const settings = useLoad(() => fetchSettings(name), [name]);
  const [isOpen, setOpen] = useState(false);
  return (
    <Card title="File permissions">
      <Loaded load={settings}>
        {(loaded) => (
          <>
            <p>{summary(loaded)}</p>
            <div class="row">
              <Button onClick={() => setOpen(true)}>Change the file permissions</Button>
            </div>
            {isOpen && <SettingsDialog name={name} settings={loaded} onClose={() => setOpen(false)} />}
          </>
        )}
      </Loaded>
    </Card>
  );
}
