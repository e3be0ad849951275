/**
 * The Alerts page: who hears of faults, and whether the messages arrive. `#/alerts?add` opens the form of a new
 * receiver.
 */
import { useState } from 'preact/hooks';
import type { DeliveryReport, ReceiverReport } from '../../admin/monitoring/api/event-report.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { errorText, formatAgo, plural, sentence } from '../ui/format.js';
import { Badge, Notice, type Tone } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Menu } from '../ui/menu.js';
import { Card, Page, type PageProps } from '../ui/page.js';
import { href, useRouteFlag } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { AddReceiverDialog, LEVELS } from './add.js';

type Receiver = ReceiverReport & DeliveryReport;
type Line = readonly [Tone, string];

const TYPES: Readonly<Partial<Record<string, string>>> = { mail: 'Mail', webhook: 'Webhook', command: 'Command' };

function Delivery({ receiver: { error, delivered_at: at, pending, dropped } }: { readonly receiver: Receiver }) {
  let badge: Line = ['good', 'Working'];
  if (error !== null) badge = ['danger', 'Failing'];
  else if (at === null) badge = ['neutral', 'Nothing sent yet'];
  const [tone, word] = badge;
  const facts = [
    error !== null && sentence(error),
    at !== null && `It last accepted a message ${formatAgo(at)}.`,
    pending > 0 && `${plural(pending, 'event is', 'events are')} waiting.`,
    dropped > 0 && `${plural(dropped, 'event was', 'events were')} dropped.`,
  ].filter((fact) => fact !== false);
  return (
    <div class="copy-state">
      <Badge tone={tone} dot>
        {word}
      </Badge>
      {facts.length > 0 && <p class="muted small break">{facts.join(' ')}</p>}
    </div>
  );
}

const COLUMNS: readonly Column<Receiver>[] = [
  {
    header: 'Receiver',
    cell: ({ id, receiver }) => (
      <>
        <strong class="break">{receiver}</strong>
        <p class="muted small">Receiver {id}</p>
      </>
    ),
  },
  { header: 'Kind', cell: ({ type, format }) => `${TYPES[type] ?? type}${format === null ? '' : ` (${format})`}` },
  { header: 'Gets', cell: ({ level }) => LEVELS.find(({ value }) => value === level)?.label },
  { header: 'Delivery', cell: (receiver) => <Delivery receiver={receiver} /> },
];

/** In a cluster, every node sends the test. */
async function sendTest(id: number, isCluster: boolean): Promise<Line[]> {
  const { items, missing } = isCluster
    ? await control({ verb: 'alert-test-all', id })
    : { items: await control({ verb: 'alert-test', id }), missing: [] };
  const lines = items.map(({ receiver, error, ...rest }): Line => {
    const test = 'node' in rest ? `The test of node ${String(rest.node)}` : 'The test';
    return error === null
      ? ['good', `${test} was accepted for ${receiver}. See that it has arrived.`]
      : ['danger', sentence(`${test} did not reach ${receiver}: ${error}`)];
  });
  return missing.length === 0
    ? lines
    : [...lines, ['warning', `${plural(missing.length, 'node')} did not answer, and sent no test.`]];
}

export function AlertsPage({ session }: PageProps) {
  const load = useLoad(() => control({ verb: 'alert-list' }), []);
  const [isAdding, closeForm] = useRouteFlag('add');
  const [lines, setLines] = useState<readonly Line[]>([]);
  const test = async (id: number) => {
    setLines([['info', 'The test is being sent…']]);
    setLines(
      await sendTest(id, session.cluster === true).catch((error: unknown): Line[] => [['danger', errorText(error)]]),
    );
    load.reload();
  };
  const remove = ({ id, receiver }: Receiver) =>
    confirm({
      title: `Remove receiver ${id}?`,
      message: <span class="break">The pool then sends no more alerts to {receiver}.</span>,
      confirmLabel: 'Remove',
      run: () => control({ verb: 'alert-remove', id }).then(() => setLines([])),
      done: 'The receiver was removed.',
    });
  const levelChoices = ({ id, level }: Receiver) =>
    LEVELS.filter(({ value }) => value !== level).map(({ value, label }) => ({
      label: `Send ${label.toLowerCase()}`,
      icon: 'bell' as const,
      onSelect: () =>
        void runWithToast(() => control({ verb: 'alert-set', id, level: value }), 'The receiver is saved.'),
    }));
  const actions = (row: Receiver) => (
    <>
      <Button small label={`Test ${row.receiver}`} onClick={() => void test(row.id)}>
        Test
      </Button>
      <Menu
        label={`Actions for ${row.receiver}`}
        items={[...levelChoices(row), { label: 'Remove', icon: 'trash', danger: true, onSelect: () => remove(row) }]}
      />
    </>
  );
  const empty = (
    <Empty icon="bell" title="Nobody gets alerts">
      Without a receiver, disks can fail one after the other, and nobody notices.
    </Empty>
  );
  const addButton = (
    <Button variant="primary" icon="plus" href={href(['alerts'], { add: '' })}>
      Add a receiver
    </Button>
  );
  return (
    <Page
      title="Alerts"
      description="The pool tells these receivers when a disk, a scrub or a backup fails."
      actions={addButton}
    >
      {lines.map(([tone, text]) => (
        <Notice key={text} tone={tone}>
          <span role="status">{text}</span>
        </Notice>
      ))}
      <Card flush>
        <Loaded load={load}>
          {({ items }) => (
            <Table
              label="Receivers"
              columns={COLUMNS}
              rows={items}
              rowKey={({ id }) => id}
              actions={actions}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
      {isAdding && <AddReceiverDialog onAdded={(id) => void test(id)} onClose={closeForm} />}
    </Page>
  );
}
