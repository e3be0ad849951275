/** Shows the facts about a file: its attributes, its tags, and the disks that hold it. */
import type { WhereAnswer } from '../../admin/files/where.js';
import { control } from '../api/client.js';
import { errorText, formatBytes, formatCount, formatLocalTime, plural } from '../ui/format.js';
import { Icon } from '../ui/icons.js';
import { Badge, Notice } from '../ui/indicators.js';
import { ONCE, useLoad } from '../ui/load.js';
import { Facts } from '../ui/page.js';
import { diskLook, usePoolStatus } from '../ui/pool-status.js';
import { Loaded } from '../ui/states.js';
import { shownName } from '../ui/names.js';
import { fetchItemInodes } from './pool-source.js';
import type { ItemProps } from './preview.js';
import { itemPath, type Item } from './source.js';

/** Adds up the pages of a file's placement. A blob that spans two pages counts twice, which a summary can bear. */
async function placementOf(item: Item, signal: AbortSignal) {
  const { file: ino } = await fetchItemInodes(item);
  const sum = {
    codes: new Set<string>(),
    inlineBytes: 0,
    missing: 0,
    disks: new Map<number, { path: string; shards: number }>(),
  };
  for (let from: number | null = 0; from !== null && !signal.aborted;) {
    const page: WhereAnswer = await control({ verb: 'where', ino, from });
    const shards = page.blobs.flatMap((blob) => blob.shards);
    for (const { code } of page.blobs) sum.codes.add(code);
    for (const { number, path } of page.disks) {
      sum.disks.set(number, {
        path,
        shards: (sum.disks.get(number)?.shards ?? 0) + shards.filter((disk) => disk === number).length,
      });
    }
    sum.missing += shards.filter((disk) => disk === null).length;
    sum.inlineBytes += page.inline_bytes;
    from = page.next;
  }
  return sum;
}

function Disks({ item }: { readonly item: Item }) {
  const load = useLoad((signal) => placementOf(item, signal), [item.entry.ino, item.entry.size], ONCE);
  const members = usePoolStatus().data?.disks ?? [];
  const disk = ([number, { path, shards }]: [number, { path: string; shards: number }]) => {
    const member = members.find((each) => each.number === number);
    const look = member && diskLook(member);
    return (
      <li key={number}>
        <Icon name="disk" size={18} />
        <span class="grow break">
          Disk {number} <span class="muted small">{path}</span>
        </span>
        <span class="small muted nowrap">{plural(shards, 'shard')}</span>
        {look !== undefined && <Badge tone={look.tone}>{look.label}</Badge>}
      </li>
    );
  };
  return (
    <Loaded load={load}>
      {({ codes, inlineBytes, missing, disks }) => (
        <>
          {codes.size > 0 && (
            <p class="muted">The data is stored with the code {[...codes].join(' and ')} on these disks.</p>
          )}
          {disks.size > 0 && (
            <ul class="file-disks" aria-label="Disks that hold the file">
              {[...disks].sort(([a], [b]) => a - b).map(disk)}
            </ul>
          )}
          {missing > 0 && (
            <Notice tone="warning">The pool has yet to rebuild {plural(missing, 'missing shard')}.</Notice>
          )}
          {inlineBytes > 0 && (
            <p class="muted">The pool's index holds {formatBytes(inlineBytes)} of the file. Each voter has a copy.</p>
          )}
          {codes.size === 0 && inlineBytes === 0 && <p class="muted">The file has no data on any disk.</p>}
        </>
      )}
    </Loaded>
  );
}

function Tags({ source, item }: ItemProps) {
  const { data, error } = useLoad(() => source.tags(item), []);
  if (data === undefined || data.length === 0) {
    const placeholder = data === undefined ? 'Loading…' : 'None';
    return <span class="muted">{error !== undefined ? errorText(error) : placeholder}</span>;
  }
  return (
    <ul class="file-tags">
      {data.map(([key, value]) => (
        <li key={key}>
          <bdi>{key}</bdi> = <bdi>{value}</bdi>
        </li>
      ))}
    </ul>
  );
}

export function Details({ source, item }: ItemProps) {
  const { type, size, modified_at: modified, target, protection } = item.entry;
  const isFile = type === 'file';
  const { snapshot } = item.view;
  const specialType = type === 'symlink' ? 'Symbolic link. The console does not follow it.' : 'Device, pipe or socket';
  return (
    <>
      <Facts
        items={[
          ['Path', <bdi class="file-name">/{itemPath(item).map(shownName).join('/')}</bdi>],
          ['Type', isFile ? undefined : specialType],
          ['Target', target && <bdi class="file-name">{shownName(target)}</bdi>],
          ['Snapshot', snapshot],
          [
            'Size',
            isFile && size !== undefined
              ? formatBytes(size) + (size < 1024 ? '' : ` (${formatCount(size)} bytes)`)
              : undefined,
          ],
          ['Modified', modified === undefined ? undefined : formatLocalTime(modified)],
          ['Bucket', item.folder.bucket?.name],
          ['Lock', protection && `The file ${protection}.`],
          ['Tags', isFile ? <Tags source={source} item={item} /> : undefined],
        ]}
      />
      {isFile && source.isWholePool && snapshot === undefined && (
        <>
          <h3>Disks</h3>
          <Disks item={item} />
        </>
      )}
    </>
  );
}
