/** The Buckets page: the list at `#/buckets`, and the settings of one bucket at `#/buckets/NAME`. */
import { useState } from 'preact/hooks';
import { BucketKeyButton } from './bucket-key.js';
import { chosenPartition, control, inPartition } from '../api/client.js';
import { TargetRules } from '../targets/rules.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { formatLocalTime } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Facts, Page, type PageProps } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';
import './buckets.css';
import { CreateDialog, OpenDialog } from './dialogs.js';
import { DeleteBucketDialog } from './deletion.js';
import { FilePermissions } from './file-permissions.js';
import { Lifecycle } from './lifecycle.js';
import { Listing } from '../ui/listing.js';
import { Migrations } from './migrations.js';
import { OwnerDialog, OwnerRefusal } from './owner.js';
import { Permitted } from './permitted.js';
import { BucketPolicy } from './policy.js';
import { poolSource } from './pool-source.js';
import { Protection, VersioningBadge } from './protection.js';
import { QuotaCard } from './quota.js';
import { s3Source } from './s3-source.js';
import type { BucketProps, BucketSource, ListedBucket } from './source.js';
import { BucketWebsite } from './website.js';
import type { BucketReport } from '../../admin/buckets/reports.js';

function Exposure({ bucket }: { readonly bucket: ListedBucket }) {
  if (bucket.held) return <Badge tone="warning">Held</Badge>;
  if (bucket.public === 'no') return <Badge>Private</Badge>;
  return <Badge tone="warning">{bucket.public === 'yes' ? 'Public' : 'Objects may be public'}</Badge>;
}

const NAME: Column<ListedBucket> = {
  header: 'Bucket',
  cell: ({ bucket }) => <a href={href(['buckets', bucket])}>{bucket}</a>,
};
const CREATED: Column<ListedBucket> = { header: 'Created', cell: (bucket) => formatLocalTime(bucket.created_at) };
const OPERATOR_COLUMNS: readonly Column<ListedBucket>[] = [
  NAME,
  { header: 'Owner', cell: ({ owner }) => owner ?? <span class="muted">None</span> },
  { header: 'Access', cell: (bucket) => <Exposure bucket={bucket} /> },
  { header: 'Versioning', cell: ({ versioning = null }) => <VersioningBadge state={versioning} /> },
  { header: 'Object Lock', cell: (bucket) => <VersioningBadge state={bucket.object_lock ? 'enabled' : null} /> },
  { ...CREATED, wideOnly: true },
];

/** Only the operator has the pool's status. */
function S3Notice() {
  const status = usePoolStatus().data;
  if (status === undefined || typeof status.s3?.endpoint === 'string') return null;
  return (
    <Notice>
      The S3 server is not running, so S3 clients cannot reach these buckets.{' '}
      {status.s3?.error ?? (
        <>
          Start it with <code>ostraka s3 enable {status.pool}</code>.
        </>
      )}
    </Notice>
  );
}

function BucketList({ source }: { readonly source: BucketSource }) {
  const buckets = useLoad(() => source.list(), []);
  const [dialog, setDialog] = useState<'create' | 'open' | undefined>(undefined);
  const close = () => setDialog(undefined);
  const actions = (
    <>
      {!source.isOperator && <Button onClick={() => setDialog('open')}>Open by name</Button>}
      <Button variant="primary" icon="plus" onClick={() => setDialog('create')}>
        Create a bucket
      </Button>
    </>
  );
  const empty = (
    <Empty icon="bucket" title="No buckets">
      {source.isOperator
        ? 'Create one, or publish a directory of the pool as a bucket.'
        : 'You own no bucket, and your policies name no other.'}
    </Empty>
  );
  const columns = source.isOperator ? OPERATOR_COLUMNS : [NAME, CREATED];
  return (
    <Page title="Buckets" description="A bucket is a directory of the pool that S3 clients can use." actions={actions}>
      {source.isOperator && <S3Notice />}
      <Card flush>
        <Permitted load={buckets} action="s3:ListAllMyBuckets">
          {(rows) => (
            <Listing label="Buckets" columns={columns} rows={rows} rowKey={({ bucket }) => bucket} empty={empty} />
          )}
        </Permitted>
      </Card>
      {source.isOperator && <Migrations />}
      {dialog === 'create' && <CreateDialog source={source} onClose={close} />}
      {dialog === 'open' && <OpenDialog onClose={close} />}
    </Page>
  );
}

function release(name: string): void {
  confirm({
    title: `Release ${name}?`,
    message: 'Its policy and its ACLs then apply to the public, and to every user here whose name they have.',
    confirmLabel: 'Release',
    run: () => control({ verb: 'bucket-set', name, release: true }),
    done: 'The bucket is released.',
  });
}

function secure(name: string): void {
  confirm({
    title: `Protect ${name}?`,
    message:
      'Local users can then no longer enter its directory, the permissions of files bind S3, and public ACLs have no effect.',
    confirmLabel: 'Protect',
    run: () => control({ verb: 'bucket-set', name, secure: true }),
    done: 'The bucket has the protections of a new one.',
  });
}

function Summary({ report }: { readonly report: BucketReport }) {
  const { bucket, path, owner } = report;
  const [isChoosing, setChoosing] = useState(false);
  return (
    <Card>
      <Facts
        items={[
          ['Partition', report.partition],
          ['Directory', path === null ? null : <code>{path}</code>],
          ['Owner', owner === null ? 'None' : <a href={href(['access', 'users', owner])}>{owner}</a>],
          ['Access', <Exposure bucket={report} />],
          ['Created', formatLocalTime(report.created_at)],
        ]}
      />
      <OwnerRefusal bucket={bucket} owner={owner} />
      {report.held && (
        <Notice tone="warning">
          The bucket has come in a copy. It gives nothing to the public, or to users who did not come with it, until you
          release it.
        </Notice>
      )}
      <div class="row">
        <BucketKeyButton bucket={bucket} />
        <Button onClick={() => setChoosing(true)}>Change the owner</Button>
        {report.held && <Button onClick={() => release(bucket)}>Release the bucket</Button>}
        {report.missing_protections && <Button onClick={() => secure(bucket)}>Add the missing protections</Button>}
      </div>
      {isChoosing && <OwnerDialog bucket={bucket} owner={owner} onClose={() => setChoosing(false)} />}
    </Card>
  );
}

function BucketDetails({ source, name }: BucketProps) {
  const bucket = useLoad(() => source.describe(name), [name]);
  const [deleting, setDeleting] = useState(false);
  const folder = bucket.data?.path?.split('/').slice(1) ?? [name];
  const actions = bucket.data !== undefined && (
    <>
      <Button icon="folder" href={inPartition(bucket.data?.partition ?? chosenPartition, href(['files', ...folder]))}>
        Browse
      </Button>
      <Button icon="trash" onClick={() => setDeleting(true)}>
        Delete the bucket
      </Button>
    </>
  );
  return (
    <Page title={name} back={{ label: 'Buckets', href: href(['buckets']) }} actions={actions}>
      <Loaded load={bucket}>
        {(report) => (
          <>
            {report !== null && <Summary report={report} />}
            <Protection source={source} name={name} />
            {source.isOperator && <QuotaCard kind="bucket" name={name} />}
            <Lifecycle source={source} name={name} />
            {source.isOperator && <TargetRules bucket={name} />}
            <BucketWebsite source={source} name={name} />
            <BucketPolicy source={source} name={name} />
            {source.isOperator && <FilePermissions name={name} />}
          </>
        )}
      </Loaded>
      {deleting && (
        <DeleteBucketDialog
          source={source}
          name={name}
          published={bucket.data?.published === true}
          hasObjectLock={Boolean(bucket.data?.object_lock)}
          isVersioned={Boolean(bucket.data?.versioning)}
          onClose={() => setDeleting(false)}
        />
      )}
    </Page>
  );
}

export function BucketsPage({ session, route }: PageProps) {
  const source = session.role === 'operator' ? poolSource : s3Source;
  const [name = ''] = route.segments;
  return name === '' ? <BucketList source={source} /> : <BucketDetails key={name} source={source} name={name} />;
}
