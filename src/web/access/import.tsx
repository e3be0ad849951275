/**
 * The dialog that imports the accounts of a MinIO server. It shows the report of a dry run before it changes anything.
 */
import { useId, useState } from 'preact/hooks';
import type { ImportReport } from '../../admin/accounts/reports.js';
import { IAM_ARCHIVE_BYTES_MAX } from '../../admin/limits.js';
import { ApiError, control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { Dialog } from '../ui/dialog.js';
import { Checkbox, TextField } from '../ui/field.js';
import { errorText, sentence } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { Facts } from '../ui/page.js';

const KINDS = { policy: 'Policies', group: 'Groups', user: 'Users', key: 'Service accounts' };

async function base64Of(file: File): Promise<string> {
  if (file.size > IAM_ARCHIVE_BYTES_MAX) {
    throw new ApiError('EFBIG', `an archive can have at most ${IAM_ARCHIVE_BYTES_MAX} bytes`, 413);
  }
  return btoa(Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(''));
}

function Notes({
  title,
  notes,
  open,
}: {
  readonly title: string;
  readonly notes: readonly string[];
  readonly open: boolean;
}) {
  if (notes.length === 0) return null;
  return (
    <details open={open}>
      <summary>
        {title} ({notes.length})
      </summary>
      <ul class="small break">
        {notes.map((note) => (
          <li key={note}>{sentence(note)}</li>
        ))}
      </ul>
    </details>
  );
}

function Report({ report }: { readonly report: ImportReport }) {
  return (
    <>
      <Notice>{report.dry_run ? 'This is a preview. Nothing has changed yet.' : 'The import is finished.'}</Notice>
      <Facts
        items={report.counts.map(({ kind, created, replaced, unchanged, skipped }) => [
          KINDS[kind],
          `${created} new, ${replaced} replaced, ${unchanged} unchanged, ${skipped} left out`,
        ])}
      />
      <Notes title="Keys that MinIO may have revoked" notes={report.missing ?? []} open />
      <Notes title="Left out" notes={report.skipped} open />
      <Notes title="Warnings" notes={report.warnings} open={false} />
      {report.omitted > 0 && <p class="muted small">The report has no room for {report.omitted} more notes.</p>}
    </>
  );
}

export function ImportDialog({ onClose }: { readonly onClose: () => void }) {
  const id = useId();
  const [form, setForm] = useState<{ file?: File | undefined; rootUser: string; replace: boolean }>({
    rootUser: '',
    replace: false,
  });
  const [{ report, failure }, setResult] = useState<{ report?: ImportReport; failure?: string }>({});
  const [busy, setBusy] = useState(false);
  const change = (fields: Partial<typeof form>) => {
    setForm({ ...form, ...fields });
    setResult({});
  };
  const isImported = report !== undefined && !report.dry_run;
  const send = async (file: File) => {
    const options = {
      rootUser: form.rootUser.trim() || undefined,
      replace: form.replace,
      dryRun: report === undefined,
    };
    setBusy(true);
    try {
      const archive = await base64Of(file);
      setResult({ report: await control({ verb: 'user-import', archive, ...options }) });
    } catch (error) {
      setResult({ failure: errorText(error) });
    }
    setBusy(false);
  };
  const footer = (
    <>
      <Button onClick={onClose}>{isImported ? 'Done' : 'Cancel'}</Button>
      {!isImported && (
        <Button
          variant="primary"
          busy={busy}
          disabled={form.file === undefined}
          onClick={() => void (form.file && send(form.file))}
        >
          {report === undefined ? 'Preview' : 'Import'}
        </Button>
      )}
    </>
  );
  return (
    <Dialog title="Import from MinIO" wide onClose={onClose} footer={footer}>
      <div class="field">
        <label for={id}>Archive</label>
        <input
          id={id}
          type="file"
          accept=".zip"
          disabled={busy}
          onChange={(event) => change({ file: event.currentTarget.files?.[0] })}
        />
        <p class="hint">
          The command <code>mc admin cluster iam export ALIAS</code> writes this file.
        </p>
      </div>
      <TextField
        label="MinIO’s root user"
        hint="Without this name, the service accounts of the root user are left out."
        disabled={busy}
        value={form.rootUser}
        onChange={(rootUser) => change({ rootUser })}
      />
      <Checkbox
        label="Overwrite the accounts that differ"
        disabled={busy}
        value={form.replace}
        onChange={(replace) => change({ replace })}
      />
      {failure !== undefined && <Notice tone="danger">{failure}</Notice>}
      {report !== undefined && <Report report={report} />}
    </Dialog>
  );
}
