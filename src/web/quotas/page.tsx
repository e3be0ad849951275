/** The Quotas page, which lists the quotas of directories, buckets, S3 users, uids and gids, the fullest first. */
import { useState } from 'preact/hooks';
import { control } from '../api/client.js';
import { Listing } from '../ui/listing.js';
import {
  clearQuota,
  KIND_LABELS,
  QuotaDialog,
  QuotaStateLabel,
  UsageBar,
  type QuotaSubject,
  type QuotaView,
} from '../buckets/quota.js';
import { Button } from '../ui/button.js';
import { Select, TextField } from '../ui/field.js';
import { useLoad } from '../ui/load.js';
import { Card, Page } from '../ui/page.js';
import { usePoolPath } from '../ui/pool-status.js';
import { Empty, Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';
import { allPages, directoryQuotas } from '../../admin/paging.js';
import { quotaUsedShare } from '../../admin/monitoring/api/quota-share.js';

type Row = QuotaSubject & QuotaView;

const KINDS = (['bucket', 'user', 'uid', 'gid', 'directory'] as const).map((value) => ({
  value,
  label: KIND_LABELS[value],
}));
const HINTS = {
  bucket: 'It limits all that is in the bucket, also what the mount writes.',
  user: 'It limits what the user’s keys write from now on, in any bucket.',
  uid: 'A number. It limits the files that this Unix user owns.',
  gid: 'A number. It limits the files that this Unix group owns.',
  directory: 'A path from the root of the pool, such as /photos/raw.',
};

const COLUMNS: readonly Column<Row>[] = [
  { header: 'Name', cell: ({ name }) => <span class="break">{name}</span> },
  { header: 'Kind', cell: ({ kind }) => KIND_LABELS[kind] },
  { header: 'Size', cell: (row) => <UsageBar quota={row} of="bytes" /> },
  { header: 'Files', cell: (row) => <UsageBar quota={row} of="inodes" /> },
  { header: 'State', cell: (row) => <QuotaStateLabel quota={row} /> },
];

async function loadRows(): Promise<Row[]> {
  const client = { request: control };
  const directories = (await directoryQuotas(client)).flatMap((each): Row[] =>
    each.bucket === undefined ? [{ ...each, kind: 'directory', name: each.path, ino: each.directory }] : [],
  );
  return [...directories, ...(await allPages(client, 'quota-usage'))].sort(
    (a, b) => quotaUsedShare(b) - quotaUsedShare(a),
  );
}

function CreateDialog({ onClose }: { readonly onClose: () => void }) {
  const [kind, setKind] = useState<QuotaSubject['kind']>('bucket');
  const [name, setName] = useState('');
  const poolPath = usePoolPath();
  return (
    <QuotaDialog holder={{ kind, name: kind === 'directory' ? poolPath(name) : name.trim() }} onClose={onClose}>
      <Select label="Kind" options={KINDS} value={kind} onChange={setKind} />
      <TextField label="Name" name="name" required hint={HINTS[kind]} value={name} onChange={setName} />
      <p class="muted small">If it has a quota already, a limit that you leave empty stays as it is.</p>
    </QuotaDialog>
  );
}

export function QuotasPage() {
  const quotas = useLoad(loadRows, []);
  const [editing, setEditing] = useState<Row | 'new' | undefined>(undefined);
  const close = () => setEditing(undefined);
  const create = (
    <Button variant="primary" icon="plus" onClick={() => setEditing('new')}>
      Set a quota
    </Button>
  );
  const actions = (row: Row) => (
    <>
      <Button onClick={() => setEditing(row)}>Change</Button>
      <Button onClick={() => clearQuota(row)}>Remove</Button>
    </>
  );
  const empty = (
    <Empty icon="activity" title="No quotas">
      Limit a bucket, an S3 user, a uid, a gid or a directory.
    </Empty>
  );
  const rowKey = ({ kind, name }: Row) => `${KIND_LABELS[kind]} ${name}`;
  return (
    <Page title="Quotas" description="Limits on the size and the number of files." actions={create}>
      <Card flush>
        <Loaded load={quotas}>
          {(rows) => (
            <Listing label="Quotas" columns={COLUMNS} rows={rows} rowKey={rowKey} actions={actions} empty={empty} />
          )}
        </Loaded>
      </Card>
      {editing === 'new' && <CreateDialog onClose={close} />}
      {typeof editing === 'object' && <QuotaDialog holder={editing} quota={editing} onClose={close} />}
    </Page>
  );
}
