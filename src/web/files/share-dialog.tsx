/** Creates a link with which anyone can download a file for a while. */
import { useState } from 'preact/hooks';
import type { ShareReport } from '../../admin/access/reports.js';
import { Button } from '../ui/button.js';
import { Copyable } from '../ui/copy.js';
import { Dialog, FormDialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/field.js';
import { formatLocalTime, sentence } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import type { DialogProps } from './preview.js';
import { shownName } from '../ui/names.js';

/** In seconds. S3 allows a week at most. */
const LIFETIMES = [
  { value: '3600', label: '1 hour' },
  { value: '86400', label: '1 day' },
  { value: '604800', label: '7 days' },
];

export function ShareDialog({ source, item, onClose }: DialogProps) {
  const [seconds, setSeconds] = useState('86400');
  const [user, setUser] = useState('');
  const [endpoint, setEndpoint] = useState('');
  const [link, setLink] = useState<ShareReport | undefined>(undefined);
  const title = `Share "${shownName(item.entry.name)}"`;
  if (link !== undefined) {
    return (
      <Dialog title={title} onClose={onClose} footer={<Button onClick={onClose}>Done</Button>}>
        <Copyable text={link.url} label="Copy the link" />
        <p>
          Anyone who has this link can download the file until {formatLocalTime(link.expires_at)}. To end it earlier,
          disable the access key <code>{link.access_key}</code> of the user {link.user}.
        </p>
        {link.warnings.map((warning) => (
          <Notice key={warning} tone="warning">
            {sentence(warning)}
          </Notice>
        ))}
      </Dialog>
    );
  }
  const options = { user: user.trim() || undefined, endpoint: endpoint.trim() || undefined };
  const create = async () => {
    setLink(await source.share(item, Number(seconds), options));
    return false;
  };
  return (
    <FormDialog title={title} submitLabel="Create the link" onSubmit={create} onClose={onClose}>
      <p class="muted">The link leads to the pool's S3 server, and needs no sign-in.</p>
      <Select label="Valid for" options={LIFETIMES} value={seconds} onChange={setSeconds} />
      {source.isWholePool && (
        <>
          <TextField
            label="Sign as user"
            option="--user"
            hint="By default, a key of the bucket's owner signs the link."
            value={user}
            onChange={setUser}
          />
          <TextField
            label="Endpoint"
            name="endpoint"
            option="--endpoint"
            hint="The address of a proxy, if others reach the S3 server through one."
            placeholder="https://s3.example.com"
            value={endpoint}
            onChange={setEndpoint}
          />
        </>
      )}
    </FormDialog>
  );
}
