/** Shows the secret of a new key. It stays only in this dialog. */
import type { NewKeyReport } from '../../admin/accounts/reports.js';
import { Button } from './button.js';
import { Copyable } from './copy.js';
import { Dialog } from './dialog.js';
import { Notice } from './indicators.js';

export function SecretDialog({ created, onClose }: { readonly created: NewKeyReport; readonly onClose: () => void }) {
  const done = (
    <Button variant="primary" onClick={onClose}>
      I have saved the secret
    </Button>
  );
  return (
    <Dialog title={`The new key of ${created.user}`} onClose={onClose} footer={done}>
      <Notice tone="warning">Save the secret key now. It cannot be shown again.</Notice>
      <div class="field">
        <strong class="small">Access key</strong>
        <Copyable text={created.access_key} label="Copy the access key" />
      </div>
      <div class="field">
        <strong class="small">Secret key</strong>
        <Copyable text={created.secret_key} label="Copy the secret key" />
      </div>
    </Dialog>
  );
}
