/** Shows and changes how often a scrub starts. `#/disks?schedule` opens the dialog. */
import { useState } from 'preact/hooks';
import { Button } from '../ui/button.js';
import { browserNowMs } from '../ui/clock.js';
import { FormDialog } from '../ui/dialog.js';
import { TextField } from '../ui/field.js';
import { errorText, formatLocalTime, plural } from '../ui/format.js';
import { useLoad } from '../ui/load.js';
import { href, useRouteFlag } from '../ui/router.js';
import { toast } from '../ui/toast.js';
import { diskControl } from './host.js';

const SUGGESTED_DAYS = 30;

function ScheduleDialog({ days, onClose }: { readonly days: number; readonly onClose: () => void }) {
  const [text, setText] = useState(String(days || SUGGESTED_DAYS));
  const save = async () => {
    const saved = await diskControl({ verb: 'scrub-schedule', days: Number(text) });
    toast(saved.days === 0 ? 'Scrubs are no longer scheduled.' : 'The scrub schedule is saved.');
  };
  return (
    <FormDialog title="Schedule scrubs" submitLabel="Save" onSubmit={save} onClose={onClose}>
      <p>A scrub finds damage while it can still be repaired. It reads all data, and the pool stays in use.</p>
      <TextField
        label="Days between scrubs"
        name="days"
        type="number"
        min={0}
        required
        hint="0 turns the schedule off."
        value={text}
        onChange={setText}
      />
    </FormDialog>
  );
}

export function ScrubSchedule({ readOnly }: { readonly readOnly: boolean }) {
  const [isOpen, close] = useRouteFlag('schedule');
  const { data, error } = useLoad(() => diskControl({ verb: 'scrub-schedule' }), [isOpen]);
  if (data === undefined) return error === undefined ? null : <p class="small">{errorText(error)}</p>;
  const { days, next_at: next } = data;
  const due = next === null || next * 1000 <= browserNowMs() ? 'now' : formatLocalTime(next);
  return (
    <div class="schedule row">
      <span class="small">
        {days === 0 ? 'It has no schedule.' : `It starts every ${plural(days, 'day')}. The next is due ${due}.`}
      </span>
      {!readOnly && (
        <Button small icon="clock" href={href(['disks'], { schedule: '' })}>
          {days === 0 ? 'Schedule scrubs' : 'Change the schedule'}
        </Button>
      )}
      {isOpen && <ScheduleDialog days={days} onClose={close} />}
    </div>
  );
}
