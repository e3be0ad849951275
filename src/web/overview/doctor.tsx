/**
 * Answers "What could still lose my files?". The daemon examines the pool; this file shows its points, and leads to
 * their remedies.
 */
import { useState } from 'preact/hooks';
import type { DoctorReport, DoctorCheck } from '../../admin/doctor/report.js';
import { THREATS } from '../../admin/doctor/threats.js';
import { findRemedy } from '../../frontend/console/api/remedies.js';
import { chosenPartition, control, inPartition } from '../api/client.js';
import { Button } from '../ui/button.js';
import { Copyable } from '../ui/copy.js';
import { plural } from '../ui/format.js';
import { Icon } from '../ui/icons.js';
import { Badge, toneIcon } from '../ui/indicators.js';
import { useLoad, type LoadedData } from '../ui/load.js';
import { MessageText } from '../ui/message.js';
import { Card } from '../ui/page.js';
import { href } from '../ui/router.js';
import { Loaded } from '../ui/states.js';
import { runWithToast } from '../ui/toast.js';

/** An examination costs about as much as a status, and in a cluster it asks every leader. */
const DOCTOR_EVERY_MS = 5000;

const ACTIONS: Readonly<Record<NonNullable<DoctorCheck['action']>, readonly [label: string, link: string]>> = {
  disks: ['Go to the disks', href(['disks'])],
  scrub: ['Go to the scrub', href(['disks'])],
  'scrub-schedule': ['Schedule scrubs', href(['disks'], { schedule: '' })],
  'snapshot-schedule': ['Schedule snapshots', href(['snapshots'], { schedule: '' })],
  'backup-add': ['Add a backup', href(['backups'], { add: '' })],
  backups: ['Go to the backups', href(['backups'])],
  'alert-add': ['Add a receiver', href(['alerts'], { add: '' })],
  alerts: ['Go to the alerts', href(['alerts'])],
};

const TONES = { open: 'warning', covered: 'good', dismissed: 'neutral' } as const;

/** Loads the report of `ostraka doctor`, and refreshes it regularly. */
export function useDoctor(): LoadedData<DoctorReport> {
  return useLoad(() => control({ verb: 'doctor' }), [], DOCTOR_EVERY_MS);
}

/** Returns the label and the link of the button that leads to a point's remedy, unless only the command has that. */
function buttonFor({ action, command }: DoctorCheck): readonly [label?: string, link?: string] {
  if (action !== null) return ACTIONS[action];
  const remedy = command === null ? undefined : findRemedy(command.replace(/^ostraka /, ''));
  return remedy === undefined ? [] : [`Go to the ${remedy.page} page`, remedy.link];
}

function Item({ point }: { readonly point: DoctorCheck }) {
  const { id, threat, state, message, command, partition } = point;
  const [busy, setBusy] = useState(false);
  const dismiss = async () => {
    setBusy(true);
    await runWithToast(() => control({ verb: 'doctor-dismiss', id, dismissed: state === 'open', partition }));
    setBusy(false);
  };
  const [label, link] = state === 'open' ? buttonFor(point) : [];
  return (
    <li class={`tone-${TONES[state]}`} data-point={id}>
      <Icon name={toneIcon(TONES[state])} size={18} />
      <div>
        <h3>
          {THREATS[threat]} {partition !== undefined && <Badge>Partition {partition}</Badge>}
        </h3>
        <p class="muted break">
          <MessageText text={message} />
        </p>
        {state === 'open' && link === undefined && command !== null && (
          <Copyable text={command} label="Copy the command" />
        )}
      </div>
      {state !== 'covered' && (
        <div class="row">
          {link !== undefined && (
            <Button small href={inPartition(partition ?? chosenPartition, link)}>
              {label}
            </Button>
          )}
          <Button small variant="ghost" busy={busy} onClick={() => void dismiss()}>
            {state === 'open' ? 'Dismiss' : 'Open again'}
          </Button>
        </div>
      )}
    </li>
  );
}

function Points({ report }: { readonly report: DoctorReport }) {
  const having = (state: DoctorCheck['state']) => report.points.filter((check) => check.state === state);
  const list = (state: DoctorCheck['state']) => (
    <ul class="points" aria-label={`The ${state} points`}>
      {having(state).map((check) => (
        <Item key={`${check.partition} ${check.id}`} point={check} />
      ))}
    </ul>
  );
  const folded = (['dismissed', 'covered'] as const).filter((state) => having(state).length > 0);
  return (
    <>
      {report.open > 0 && list('open')}
      {folded.map((state) => (
        <details key={state} class="points-folded">
          <summary>{plural(having(state).length, `${state} point`)}</summary>
          {list(state)}
        </details>
      ))}
    </>
  );
}

function openPointsText(open: number | undefined): string | undefined {
  if (open === undefined) return undefined;
  if (open === 0) return 'No point is open.';
  return `${plural(open, 'point is', 'points are')} open.`;
}

export function Doctor({ load }: { readonly load: LoadedData<DoctorReport> }) {
  const { data, error } = load;
  const open = error === undefined ? data?.open : undefined;
  const summary = openPointsText(open);
  return (
    <Card title="What could still lose my files?" description={summary} flush>
      <Loaded load={load}>{(report) => <Points report={report} />}</Loaded>
    </Card>
  );
}
