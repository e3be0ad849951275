/**
 * The migrations of buckets from another S3 server, with their progress and what they have left out. Without any, it
 * shows nothing.
 */
import { useState } from 'preact/hooks';
import { migrationFraction, isMigrationRunning } from '../../copies/migration/progress.js';
import type { Migration, MigrationProblem } from '../../copies/migration/reports.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { Dialog } from '../ui/dialog.js';
import { formatAgo, formatBytes, formatCount, plural, sentence } from '../ui/format.js';
import { Badge, Progress, type Tone } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { Listing } from '../ui/listing.js';

const REFRESH_MS = 2000;

const LOOKS: Readonly<Record<Migration['state'], readonly [Tone, string]>> = {
  waiting: ['neutral', 'Waiting'],
  copying: ['info', 'Copying'],
  verifying: ['info', 'Verifying'],
  complete: ['good', 'Complete'],
  incomplete: ['warning', 'Items left out'],
  failed: ['danger', 'Failed'],
  interrupted: ['warning', 'Interrupted'],
};

async function listMigrations(): Promise<Migration[]> {
  const runs: Migration[] = [];
  for (let after: string | null = ''; after !== null;) {
    const page: { items: readonly Migration[]; next: string | null } = await control({ verb: 'migrate-list', after });
    runs.push(...page.items.filter((run) => !run.dry_run));
    after = page.next;
  }
  return runs;
}

function State({ run }: { readonly run: Migration }) {
  const [tone, word] = LOOKS[run.state];
  const needsRun = run.state === 'failed' || run.state === 'interrupted';
  return (
    <div class="migration-state">
      <Badge tone={tone} dot>
        {word}
      </Badge>
      {run.state === 'copying' && (
        <Progress label={`Progress of the migration of ${run.bucket}`} value={migrationFraction([run])} />
      )}
      {needsRun && (
        <p class="muted small break">
          {run.error !== null && sentence(run.error)} Run <code>ostraka migrate</code> again to continue.
        </p>
      )}
    </div>
  );
}

const COLUMNS: readonly Column<Migration>[] = [
  {
    header: 'Bucket',
    cell: ({ bucket, from }) => (
      <>
        <strong>{bucket}</strong>
        <p class="muted small break">from {from}</p>
      </>
    ),
  },
  { header: 'Started', cell: (run) => <span class="nowrap">{formatAgo(run.started_at / 1000)}</span>, wideOnly: true },
  { header: 'Copied', cell: (run) => `${plural(run.copied_versions, 'version')}, ${formatBytes(run.copied_bytes)}` },
  { header: 'State', cell: (run) => <State run={run} /> },
];

const PROBLEM_COLUMNS: readonly Column<MigrationProblem & { readonly number: number }>[] = [
  {
    header: 'Item',
    cell: ({ key, version }) => (
      <>
        <span class="break">{key ?? 'The bucket'}</span>
        {version !== null && <p class="muted small break">version {version}</p>}
      </>
    ),
  },
  { header: 'Reason', cell: ({ reason }) => <span class="break">{sentence(reason)}</span> },
  {
    header: 'State',
    cell: ({ failed }) => <Badge tone={failed ? 'danger' : 'warning'}>{failed ? 'Failed' : 'Left out'}</Badge>,
  },
];

function Problems({ run, onClose }: { readonly run: Migration; readonly onClose: () => void }) {
  const problems = useLoad(() => control({ verb: 'migrate-problems', id: run.id, skip: 0 }), [run.id]);
  const total = run.failures + run.left_out;
  return (
    <Dialog title={`Not copied from ${run.bucket}`} wide onClose={onClose}>
      <Loaded load={problems}>
        {({ items }) => (
          <>
            {items.length > 0 && (
              <Table
                label="Items"
                columns={PROBLEM_COLUMNS}
                rows={items.map((item, number) => ({ ...item, number }))}
                rowKey={({ number }) => String(number)}
              />
            )}
            {items.length < total && (
              <p class="muted small">
                This shows {formatCount(items.length)} of {plural(total, 'item')}. The command{' '}
                <code>ostraka migrate</code> lists all of them.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Dialog>
  );
}

export function Migrations() {
  const runs = useLoad(listMigrations, [], REFRESH_MS);
  const [opened, setOpened] = useState<Migration | undefined>(undefined);
  if (runs.data === undefined || runs.data.length === 0) return null;
  const cancel = ({ bucket }: Migration) => runWithToast(() => control({ verb: 'migrate-cancel', buckets: [bucket] }));
  const actions = (run: Migration) => (
    <>
      {run.failures + run.left_out > 0 && (
        <Button small onClick={() => setOpened(run)}>
          Show {plural(run.failures + run.left_out, 'item')}
        </Button>
      )}
      {isMigrationRunning(run) && (
        <Button small onClick={() => void cancel(run)}>
          Cancel
        </Button>
      )}
    </>
  );
  return (
    <Card title="Migrations" description="The last run of each bucket that was copied from another S3 server." flush>
      <Listing
        label="Migrations"
        columns={COLUMNS}
        rows={runs.data}
        rowKey={({ bucket }) => bucket}
        actions={actions}
        empty={null}
      />
      {opened !== undefined && <Problems run={opened} onClose={() => setOpened(undefined)} />}
    </Card>
  );
}
