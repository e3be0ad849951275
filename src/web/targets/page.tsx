/** The targets of notifications and replication, with their backlogs. */
import { useState } from 'preact/hooks';
import {
  backlogText,
  behindText,
  droppedText,
  refusedText,
  lacksText,
} from '../../admin/monitoring/api/targets-text.js';
import type { TargetReport } from '../../copies/targets/target-report.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { formatCount, sentence } from '../ui/format.js';
import { Badge, type Tone } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Menu } from '../ui/menu.js';
import { Card, Page } from '../ui/page.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { KIND_NAMES, TargetDialog, testTarget } from './dialogs.js';

const EVERY_MS = 2000;

function lookOf(target: TargetReport): [Tone, string] {
  if (target.dropped > 0) return ['danger', 'Overflowed'];
  if (target.failure !== null || target.test_failure !== undefined) return ['warning', 'Failing'];
  if (target.failed > 0) return ['warning', 'Incomplete'];
  if (target.backlog > 0 || target.scanning) return ['info', 'Sending'];
  return target.is_reached === true ? ['good', 'Up to date'] : ['neutral', 'Not contacted yet'];
}

function State({ target }: { readonly target: TargetReport }) {
  const [tone, word] = lookOf(target);
  const notes = [
    behindText(target) ?? backlogText(target),
    target.test_failure && `The last test failed: ${target.test_failure}`,
    refusedText(target),
    lacksText(target),
    target.dropped > 0 ? droppedText(target) : undefined,
  ];
  return (
    <>
      <Badge tone={tone} dot>
        {word}
      </Badge>
      {tone !== 'good' &&
        notes.map(
          (note) =>
            note !== undefined && (
              <p key={note} class="muted small break">
                {sentence(note)}
              </p>
            ),
        )}
    </>
  );
}

const COLUMNS: readonly Column<TargetReport>[] = [
  {
    header: 'Target',
    cell: ({ name, kind, address, arn, buckets }) => (
      <>
        <strong>{name}</strong>
        <p class="muted small break">
          {KIND_NAMES[kind]} at {address}
        </p>
        {buckets.length > 0 && <p class="muted small break">Only for the buckets {buckets.join(', ')}</p>}
        <code class="small break">{arn}</code>
      </>
    ),
  },
  {
    header: 'Used by',
    cell: ({ used_by: buckets }) =>
      buckets.map((bucket) => (
        <div key={bucket}>
          <a href={href(['buckets', bucket])}>{bucket}</a>
        </div>
      )),
  },
  { header: 'Backlog', align: 'right', cell: ({ backlog }) => formatCount(backlog) },
  { header: 'State', cell: (target) => <State target={target} /> },
];

function TargetMenu({ target, onEdit }: { readonly target: TargetReport; readonly onEdit: () => void }) {
  const { name, kind, backlog, dropped, failed, used_by: users } = target;
  // A scan would find the versions again, so nothing can be cleared.
  const isReplicating = kind === 's3' && users.length > 0;
  const resync = () =>
    void runWithToast(() => control({ verb: 'target-resync', name, all: false }), 'The bucket is being scanned.');
  const reset = () =>
    void runWithToast(() => control({ verb: 'target-clear', name, oldest: 0 }), 'The counts are reset.');
  const lost = 'The changes that wait for it will not be delivered.';
  const discard = () =>
    confirm({
      title: `Discard the backlog of ${name}?`,
      message: lost,
      confirmLabel: 'Discard',
      run: () => control({ verb: 'target-clear', name }),
      done: 'The backlog is discarded.',
    });
  const remove = () =>
    confirm({
      title: `Remove ${name}?`,
      message: `${lost} The rules that name it will have no effect.`,
      confirmLabel: 'Remove',
      run: () => control({ verb: 'target-remove', name, force: true }),
      done: 'The target is removed.',
    });
  return (
    <Menu
      label={`Actions for ${name}`}
      items={[
        { label: 'Test', icon: 'activity', onSelect: () => testTarget(name) },
        { label: 'Edit', icon: 'edit', onSelect: onEdit },
        kind === 's3' && { label: 'Copy what it lacks', icon: 'refresh', onSelect: resync },
        dropped + failed > 0 && !isReplicating && { label: 'Reset the counts', icon: 'check', onSelect: reset },
        backlog > 0 &&
          !isReplicating && { label: 'Discard the backlog', icon: 'close', danger: true, onSelect: discard },
        { label: 'Remove', icon: 'trash', danger: true, onSelect: remove },
      ]}
    />
  );
}

export function TargetsPage() {
  const targets = useLoad(() => control({ verb: 'target-list' }), [], EVERY_MS);
  const [dialog, setDialog] = useState<{ readonly edited?: TargetReport } | undefined>(undefined);
  const menu = (target: TargetReport) => <TargetMenu target={target} onEdit={() => setDialog({ edited: target })} />;
  const add = (
    <Button variant="primary" icon="plus" onClick={() => setDialog({})}>
      Add a target
    </Button>
  );
  const empty = (
    <Empty icon="link" title="No targets">
      A target is a webhook or a NATS server for notifications, or an S3 server for replication.
    </Empty>
  );
  return (
    <Page title="Targets" description="Buckets can send their changes only to these servers." actions={add}>
      <Card flush>
        <Loaded load={targets}>
          {({ items }) => (
            <Table
              label="Targets"
              columns={COLUMNS}
              rows={items}
              rowKey={({ name }) => name}
              actions={menu}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
      {dialog !== undefined && <TargetDialog {...dialog} onClose={() => setDialog(undefined)} />}
    </Page>
  );
}
