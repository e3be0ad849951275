/** Shows the progress or the outcome of each run, check and restore that this tab has started. */
import { progressText } from '../../admin/monitoring/api/copies-text.js';
import { folderLink, shownName } from '../files/names.js';
import { Button } from '../ui/button.js';
import { sentence } from '../ui/format.js';
import { Notice, Progress } from '../ui/indicators.js';
import { useStore } from '../ui/load.js';
import { forget, transfers, type TransferResult, type BackupTransfer } from './transfers.js';

function Running({ transfer: { title, progress, stopper, isUnstoppable } }: { readonly transfer: BackupTransfer }) {
  return (
    <>
      <Progress label={title} value={progress?.fraction ?? null} />
      <p>
        {progress === undefined ? 'It is starting.' : sentence(`it is ${progressText(progress)}`)}{' '}
        {isUnstoppable ? 'The cluster completes it without this tab.' : 'Closing or reloading this tab stops it.'}
      </p>
      <div class="row">
        <Button small disabled={isUnstoppable} onClick={() => stopper.abort()}>
          Stop
        </Button>
      </div>
    </>
  );
}

function Ended({
  result: { message, details, into },
  onClose,
}: {
  readonly result: TransferResult;
  readonly onClose: () => void;
}) {
  return (
    <>
      <p role="status">{message}</p>
      {details.length > 0 && (
        <ul tabIndex={0}>
          {details.map((line) => (
            <li key={line}>{shownName(line)}</li>
          ))}
        </ul>
      )}
      <div class="row">
        {into !== undefined && (
          <Button small icon="folder" href={folderLink(into.split('/').filter(Boolean))}>
            Open the folder
          </Button>
        )}
        <Button small onClick={onClose}>
          Close
        </Button>
      </div>
    </>
  );
}

export function TransferList() {
  return (
    <>
      {useStore(transfers).map((transfer) => (
        <Notice key={transfer.title} tone={transfer.result?.tone}>
          <section class="transfer" aria-label={transfer.title}>
            <strong>{transfer.title}</strong>
            {transfer.result === undefined ? (
              <Running transfer={transfer} />
            ) : (
              <Ended result={transfer.result} onClose={() => forget(transfer)} />
            )}
          </section>
        </Notice>
      ))}
    </>
  );
}
