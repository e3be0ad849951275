/** Shows the progress of uploads, and asks before one replaces a file. */
import { Button } from '../ui/button.js';
import { errorText, formatBytes, formatCount } from '../ui/format.js';
import { Icon } from '../ui/icons.js';
import { Notice, Progress } from '../ui/indicators.js';
import { useStore } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { shownName } from '../ui/names.js';
import { dismiss, isUnderWay, resume, uploads, type QueuedUpload } from './upload-queue.js';

/** More rows would push the folder off the screen. */
const ROWS_MAX = 6;
/** The uploads that need the user come first. */
const ORDER: readonly QueuedUpload['state'][] = ['conflict', 'failed', 'retrying', 'running', 'waiting', 'done'];

function statusOf({ state, sentBytes, file, error }: QueuedUpload): string {
  if (state === 'failed') return errorText(error);
  if (state === 'conflict') return 'A file with this name exists. Replace it?';
  if (state === 'retrying') return 'The pool did not answer. Trying again…';
  if (state === 'waiting') return 'Waiting';
  return state === 'done' ? 'Uploaded' : `${formatBytes(sentBytes)} of ${formatBytes(file?.size ?? 0)}`;
}

const TONES: Partial<Record<QueuedUpload['state'], 'good' | 'danger' | 'warning'>> = {
  done: 'good',
  failed: 'danger',
  conflict: 'warning',
};
const RETRY_LABELS: Partial<Record<QueuedUpload['state'], string>> = { conflict: 'Replace', failed: 'Retry' };
const END_LABELS: Partial<Record<QueuedUpload['state'], string>> = { conflict: 'Skip', failed: 'Dismiss' };

function UploadRow({ upload }: { readonly upload: QueuedUpload }) {
  const { state, sentBytes, file, path } = upload;
  const name = shownName(path.at(-1) ?? '');
  const tone = TONES[state];
  const again = RETRY_LABELS[state];
  const end = END_LABELS[state] ?? 'Cancel';
  return (
    <li class={`upload tone-${tone ?? 'neutral'}`}>
      <Icon name={tone ?? 'upload'} size={18} />
      <div class="grow">
        <bdi class="file-name" title={path.map(shownName).join('/')}>
          {name}
        </bdi>
        {(state === 'running' || state === 'retrying') && (
          <Progress label={`Upload of ${name}`} value={sentBytes / (file?.size ?? 0)} />
        )}
        <p class="small muted">{statusOf(upload)}</p>
      </div>
      {again !== undefined && (
        <Button small label={`${again} ${name}`} onClick={() => resume([upload])}>
          {again}
        </Button>
      )}
      {state !== 'done' && (
        <Button small variant="ghost" label={`${end} ${name}`} onClick={() => dismiss([upload])}>
          {end}
        </Button>
      )}
    </li>
  );
}

export function UploadList() {
  const all = useStore(uploads);
  if (all.length === 0) return null;
  const inState = (wanted: QueuedUpload['state']) => all.filter(({ state }) => state === wanted);
  const conflicts = inState('conflict');
  const failed = inState('failed');
  const underWay = all.filter(isUnderWay);
  const sum = (bytesOf: (upload: QueuedUpload) => number) => all.reduce((total, upload) => total + bytesOf(upload), 0);
  const actions = (
    <>
      {conflicts.length > 1 && (
        <>
          <Button small onClick={() => resume(conflicts)}>
            Replace all {formatCount(conflicts.length)}
          </Button>
          <Button small onClick={() => dismiss(conflicts)}>
            Skip all
          </Button>
        </>
      )}
      {failed.length > 1 && (
        <Button small onClick={() => resume(failed)}>
          Retry all
        </Button>
      )}
      <Button small variant="ghost" onClick={() => dismiss(underWay.length > 0 ? underWay : all)}>
        {underWay.length > 0 ? 'Cancel all' : 'Clear'}
      </Button>
    </>
  );
  const summary = `${formatCount(inState('done').length)} of ${formatCount(all.length)} uploaded`;
  if (all.every(({ state }) => state === 'done')) {
    return (
      <Notice tone="good">
        <div class="upload-summary">
          <span role="status">{summary}</span>
          {actions}
        </div>
      </Notice>
    );
  }
  const shown = ORDER.flatMap(inState).slice(0, ROWS_MAX);
  return (
    <Card title="Uploads" description={<span role="status">{summary}</span>} actions={actions}>
      {all.length > 1 && underWay.length > 0 && (
        <Progress label="All uploads" value={sum(({ sentBytes }) => sentBytes) / sum(({ file }) => file?.size ?? 0)} />
      )}
      <ul class="uploads">
        {shown.map((upload) => (
          <UploadRow key={upload.id} upload={upload} />
        ))}
      </ul>
      {all.length > ROWS_MAX && <p class="small muted">And {formatCount(all.length - ROWS_MAX)} more.</p>}
    </Card>
  );
}
