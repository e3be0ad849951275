/** Shows the recovery sheet of a backup. */
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { Dialog } from '../ui/dialog.js';
import { Notice } from '../ui/indicators.js';
import { ONCE, useLoad } from '../ui/load.js';
import { MessageText } from '../ui/message.js';
import { saveText } from '../ui/save.js';
import { Loaded } from '../ui/states.js';

interface SheetProps {
  readonly name: string;
  /** What the daemon has said about a backup that was just added. */
  readonly warnings?: readonly string[] | undefined;
  readonly onClose: () => void;
}

export function SheetDialog({ name, warnings = [], onClose }: SheetProps) {
  const load = useLoad(async () => (await control({ verb: 'backup-sheet', name })).sheet ?? '', [name], ONCE);
  const footer = (
    <>
      <Button
        icon="download"
        disabled={load.data === undefined}
        onClick={() => saveText(`${name}-recovery.txt`, `${load.data}\n`)}
      >
        Download the sheet
      </Button>
      <Button variant="primary" onClick={onClose}>
        Done
      </Button>
    </>
  );
  return (
    <Dialog wide title={`Recovery sheet of "${name}"`} footer={footer} onClose={onClose}>
      {warnings.map((warning) => (
        <Notice key={warning} tone="warning">
          <MessageText text={warning} />
        </Notice>
      ))}
      <Loaded load={load}>{(sheet) => <pre>{sheet}</pre>}</Loaded>
    </Dialog>
  );
}
