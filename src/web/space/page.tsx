/**
 * The Space page: a bar for each entry of a folder, with its live data and its history. The fragment names the folder.
 */
import type { ComponentChildren } from 'preact';
import type { EntrySpaceReport, PathSpaceReport, PathSpaceTotals } from '../../admin/snapshots/history.js';
import { partitionName } from '../../pool/config/partition-name.js';
import { chosenPartition } from '../api/client.js';
import { readHistory } from '../api/history.js';
import { Breadcrumbs } from '../files/folder.js';
import { escapeName, exactPath, pathOfLink, shownName, type BrowserPath } from '../ui/names.js';
import { Button } from '../ui/button.js';
import { formatBytes, plural } from '../ui/format.js';
import { Badge } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Page, type PageProps } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import '../files/files.css';
import { HistoryActions } from './history-actions.js';
import './space.css';

/** The smaller entries share one bar. */
const BARS_MAX = 100;

interface Bar {
  readonly key: string;
  readonly label: ComponentChildren;
  readonly space: PathSpaceReport;
  readonly actions?: ComponentChildren;
}

const spaceLink = (path: BrowserPath): string => ['#/space', ...path.map(escapeName)].join('/');
const bytesIn = (space: PathSpaceReport): number => space.live_bytes + space.history_bytes;

function entryBar(folder: BrowserPath, entry: EntrySpaceReport): Bar {
  const name = <bdi class="file-name">{shownName(entry.name)}</bdi>;
  const label = (
    <div class="row">
      {entry.is_directory ? <a href={spaceLink([...folder, entry.name])}>{name}</a> : name}
      {!entry.is_present && <Badge tone="warning">Deleted</Badge>}
      {entry.is_excluded && <Badge>Excluded from snapshots</Badge>}
    </div>
  );
  return { key: `/${entry.name}`, label, space: entry, actions: <HistoryActions folder={folder} entry={entry} /> };
}

function barsOf(folder: BrowserPath, entries: readonly EntrySpaceReport[], { rest, unnamed }: PathSpaceTotals): Bar[] {
  const bars = entries.map((entry) => entryBar(folder, entry));
  const other = (key: string, text: string, space: PathSpaceReport) =>
    bars.push({ key, label: <span class="muted">{text}</span>, space });
  if (rest.entries > 0) other('rest', plural(rest.entries, 'smaller item'), rest);
  if (unnamed !== null && bytesIn(unnamed) > 0) other('unnamed', 'Uploads, and data that is being freed', unnamed);
  return bars;
}

function Chart({ bars }: { readonly bars: readonly Bar[] }) {
  const longest = Math.max(1, ...bars.map(({ space }) => bytesIn(space)));
  const width = (bytes: number) => ({ width: `${(100 * bytes) / longest}%` });
  const columns: Column<Bar>[] = [
    { header: 'Name', cell: ({ label }) => label },
    {
      header: 'Share',
      cell: ({ space }) => (
        <div class="space-bar" aria-hidden="true">
          <div class="space-live" style={width(space.live_bytes)} />
          <div class="space-history" style={width(space.history_bytes)} />
        </div>
      ),
    },
    { header: 'Live', align: 'right', cell: ({ space }) => formatBytes(space.live_bytes) },
    { header: 'History', align: 'right', cell: ({ space }) => formatBytes(space.history_bytes) },
  ];
  const empty = <Empty icon="folder" title="This folder takes no space" />;
  return (
    <Table
      label="Space"
      columns={columns}
      rows={bars}
      rowKey={({ key }) => key}
      actions={({ actions }) => actions}
      empty={empty}
    />
  );
}

export function SpacePage({ session }: PageProps) {
  const path = pathOfLink(location.hash);
  const load = useLoad(
    (signal) => readHistory({ verb: 'du', ...exactPath(path), limit: BARS_MAX }, signal),
    [spaceLink(path)],
  );
  const total = load.data?.state.result?.total;
  const top = partitionName(session.pool, session.cluster ? chosenPartition : 0);
  return (
    <Page
      title="Space"
      description="History is what only snapshots and older versions keep. Sizes are before redundancy."
    >
      <Card flush>
        <div class="folder-bar">
          <Breadcrumbs key={spaceLink(path)} top={top} path={path} linkTo={spaceLink} />
          {total !== undefined && (
            <p class="row small space-legend">
              <span class="space-live" /> Live: {formatBytes(total.live_bytes)}
              <span class="space-history" /> History: {formatBytes(total.history_bytes)}
            </p>
          )}
          <Button variant="ghost" icon="refresh" label="Refresh" onClick={load.reload} />
        </div>
        <Loaded load={load}>
          {({ items, state }) => state.result && <Chart bars={barsOf(path, items, state.result)} />}
        </Loaded>
      </Card>
    </Page>
  );
}
