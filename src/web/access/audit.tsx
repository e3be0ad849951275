/** The audit trail: S3 requests and administrative actions, the newest first. */
import { useState } from 'preact/hooks';
import { missingText } from '../../admin/monitoring/api/cluster-text.js';
import type { Missing } from '../../admin/monitoring/api/whole-cluster.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { browserNowMs } from '../ui/clock.js';
import { Dialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/field.js';
import { Badge, Notice } from '../ui/indicators.js';
import { ONCE, useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { useIsCluster } from '../ui/pool-status.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import type { AuditPage } from '../../admin/monitoring/api/audit-page.js';
import type { ControlRequest } from '../../admin/operations.js';

type Filter = ControlRequest<'audit-search'>['filter'];
/** A function fetches each page, because a pool and a cluster have different positions. */
type Cursor = () => Promise<Found>;
type Found = Omit<AuditPage, 'next'> & { readonly next: Cursor | null; readonly missing: readonly Missing[] };
type Line = AuditPage['items'][number];

/** A search without matches continues by itself for this many requests, and then waits for the operator. */
const EMPTY_PAGES_MAX = 8;
const KINDS = [
  { value: '', label: 'Everything' },
  { value: 'admin', label: 'Administration' },
  { value: 'denied', label: 'Denied requests' },
  { value: 'failed', label: 'All failures' },
];
const PERIODS = [
  { value: '', label: 'Any time' },
  { value: '1', label: 'The last hour' },
  { value: '24', label: 'The last day' },
  { value: '168', label: 'The last week' },
];

const times = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');

function timeOf({ time }: Line): string {
  const ms = Date.parse(time);
  return Number.isNaN(ms) ? time : times.format(ms);
}

function subjectOf({ bucket, key, details }: Line): string {
  if (typeof bucket === 'string') return key === undefined ? bucket : `${bucket}/${textOf(key)}`;
  const texts = Object.entries(details ?? {}).map(([name, value]: [string, unknown]) => ({
    name,
    text: [value].flat().map(textOf).join(' ').trim(),
  }));
  // A policy is too long for the table.
  const named = texts.filter(({ text }) => text !== '' && !text.startsWith('{'));
  return named.map(({ name, text }) => `${name}: ${text}`).join(', ');
}

function toneOfResult(result: Line['result']) {
  if (result === 'ok') return 'good';
  if (result === 'started') return 'neutral';
  return result === 'denied' ? 'danger' : 'warning';
}

function resultOf({ result, unauthenticated, claimed_user: claimed }: Line) {
  const tone = toneOfResult(result);
  return (
    <span class="row">
      <Badge tone={tone}>{textOf(result)}</Badge>
      {(unauthenticated === true || claimed !== undefined) && <Badge tone="warning">not authenticated</Badge>}
    </span>
  );
}

const COLUMNS: readonly Column<Line>[] = [
  { header: 'Operation', cell: ({ operation, method }) => <span class="nowrap">{textOf(operation ?? method)}</span> },
  { header: 'Time', cell: (line) => <span class="nowrap">{timeOf(line)}</span> },
  {
    header: 'User',
    cell: (line) => textOf(line.sudo_user ?? line.user ?? line.claimed_user) || <span class="muted">None</span>,
  },
  { header: 'Subject', cell: (line) => <span class="break">{subjectOf(line)}</span> },
  { header: 'Address', wideOnly: true, cell: ({ address }) => textOf(address) },
  { header: 'Result', cell: resultOf },
];

async function ofPool(filter: Filter, from?: ControlRequest<'audit-search'>['from']): Promise<Found> {
  const { next, ...page } = await control({ verb: 'audit-search', filter, from });
  return { ...page, missing: [], next: next && (() => ofPool(filter, next)) };
}

/** A node that one page lacks is missing from the older ones too. */
async function ofCluster(
  filter: Filter,
  from?: ControlRequest<'audit-search-all'>['from'],
  earlier: readonly Missing[] = [],
): Promise<Found> {
  const { next, ...page } = await control({ verb: 'audit-search-all', filter, from });
  const missing = [...earlier, ...page.missing];
  return { ...page, missing, next: next && (() => ofCluster(filter, next, missing)) };
}

async function search(start: Cursor, signal: AbortSignal): Promise<Found> {
  let from = start;
  let hasGaps = false;
  for (let pages = 1; ; pages++) {
    const page = await from();
    hasGaps ||= page.has_gaps;
    if (page.items.length > 0 || page.next === null || pages === EMPTY_PAGES_MAX || signal.aborted) {
      return { ...page, has_gaps: hasGaps };
    }
    from = page.next;
  }
}

function Filters({ user, onSearch }: { readonly user: string | null; readonly onSearch: (filter: Filter) => void }) {
  const [form, setForm] = useState({ user: user ?? '', bucket: '', prefix: '', operation: '', kind: '', hours: '' });
  const field = (name: keyof typeof form) => ({
    value: form[name],
    onChange: (value: string) => setForm((last) => ({ ...last, [name]: value })),
  });
  const submit = (event: Event) => {
    event.preventDefault();
    const { kind, hours, ...texts } = form;
    const given = Object.fromEntries(Object.entries(texts).filter(([, text]) => text !== ''));
    onSearch({
      ...given,
      ...(kind !== '' && { [kind]: true }),
      sinceMs: hours === '' ? undefined : browserNowMs() - Number(hours) * 3_600_000,
    });
  };
  return (
    <form class="audit-filters" role="search" onSubmit={submit}>
      <TextField label="User" {...field('user')} />
      <TextField label="Bucket" {...field('bucket')} />
      <TextField label="Key prefix" {...field('prefix')} />
      <TextField label="Operation" placeholder="PutObject" {...field('operation')} />
      <Select label="Show" options={KINDS} {...field('kind')} />
      <Select label="Period" options={PERIODS} {...field('hours')} />
      <Button type="submit" variant="primary" icon="search">
        Search
      </Button>
    </form>
  );
}

export function Audit({ user }: { readonly user: string | null }) {
  // The last cursor is that of the page that is shown.
  const [view, setView] = useState<{ filter: Filter; cursors: readonly Cursor[] }>({
    filter: { user: user ?? undefined },
    cursors: [],
  });
  const [shown, setShown] = useState<Line | undefined>(undefined);
  const { filter, cursors } = view;
  const first = useIsCluster() ? ofCluster : ofPool;
  const page = useLoad((signal) => search(cursors.at(-1) ?? (() => first(filter)), signal), [view], ONCE);
  const button = (line: Line) => (
    <Button variant="ghost" small icon="eye" label="Show the entry" onClick={() => setShown(line)} />
  );
  const results = ({ items, next, has_gaps: hasGaps, missing }: Found) => {
    let title = 'No entries match';
    if (next !== null) title = 'No matches so far';
    else if (cursors.length > 0) title = 'No older entries';
    const empty = (
      <Empty icon="search" title={title}>
        {next === null ? 'The search has reached the start of the audit log.' : 'Choose Older to search further back.'}
      </Empty>
    );
    return (
      <>
        {missing.length > 0 && (
          <div class="listing-bar">
            <Notice tone="warning">Entries may be missing. {missing.map(missingText).join(' ')}</Notice>
          </div>
        )}
        {hasGaps && (
          <div class="listing-bar">
            <Notice tone="warning">
              Some lines in this part of the log are damaged or were dropped, so entries may be missing.
            </Notice>
          </div>
        )}
        <Table
          label="Audit trail"
          columns={COLUMNS}
          rows={items}
          rowKey={(line) => items.indexOf(line)}
          actions={button}
          empty={empty}
        />
        {(next !== null || cursors.length > 0) && (
          <div class="listing-bar row">
            <Button
              icon="left"
              disabled={cursors.length === 0}
              onClick={() => setView({ filter, cursors: cursors.slice(0, -1) })}
            >
              Newer
            </Button>
            <Button
              icon="right"
              disabled={next === null}
              onClick={() => next && setView({ filter, cursors: [...cursors, next] })}
            >
              Older
            </Button>
          </div>
        )}
      </>
    );
  };
  return (
    <>
      <Card>
        <Filters user={user} onSearch={(wanted) => setView({ filter: wanted, cursors: [] })} />
      </Card>
      <Card flush>
        <Loaded load={page}>{results}</Loaded>
      </Card>
      {shown !== undefined && (
        <Dialog title="Audit entry" wide onClose={() => setShown(undefined)}>
          <pre tabIndex={0}>{JSON.stringify(shown, null, 2)}</pre>
        </Dialog>
      )}
    </>
  );
}
