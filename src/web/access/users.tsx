/** The list of S3 users, and the page of one user. */
import { useState } from 'preact/hooks';
import { ApiError, control } from '../api/client.js';
import { Listing } from '../ui/listing.js';
import { QuotaCard, UsageBar, type QuotaView } from '../buckets/quota.js';
import { Button } from '../ui/button.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField } from '../ui/field.js';
import { Badge } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Facts, Page } from '../ui/page.js';
import { href, navigate } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { ImportDialog } from './import.js';
import { KeyList } from './keys.js';
import { Chooser, DeleteButton, Links, accountLink, MissingReferences, Relation } from './parts.js';
import type { UserReport, UserDetails } from '../../admin/accounts/reports.js';
import { allPages } from '../../admin/paging.js';
import { quotaUsedShare } from '../../admin/monitoring/api/quota-share.js';
import { SUBCODES } from '../../base/subcodes.js';

const stateOf = ({ disabled }: UserReport) => (disabled ? <Badge>Disabled</Badge> : <Badge tone="good">Active</Badge>);

const COLUMNS: readonly Column<UserReport>[] = [
  { header: 'User', cell: ({ user }) => <Links kind="user" names={[user]} /> },
  { header: 'State', cell: stateOf },
  { header: 'Policies', cell: ({ policies }) => <Links kind="policy" names={policies} /> },
  { header: 'Groups', cell: ({ groups }) => <Links kind="group" names={groups} /> },
];

function quotaColumn(quotas: ReadonlyMap<string, QuotaView>): Column<UserReport> {
  const cell = ({ user }: UserReport) => {
    const quota = quotas.get(user);
    if (quota === undefined) return <span class="muted">None</span>;
    return (
      <UsageBar
        quota={quota}
        of={quotaUsedShare({ ...quota, inodes_limit: null }) < quotaUsedShare(quota) ? 'inodes' : 'bytes'}
      />
    );
  };
  return { header: 'Quota', cell };
}

function CreateDialog({ onClose }: { readonly onClose: () => void }) {
  const [name, setName] = useState('');
  const [policies, setPolicies] = useState(['own-buckets']);
  const [groups, setGroups] = useState<string[]>([]);
  // Undefined until the daemon has refused the name of a deleted user.
  const [reuseName, setReuseName] = useState<boolean | undefined>(undefined);
  const create = async () => {
    const request = {
      verb: 'user-create',
      name: name.trim(),
      policies,
      groups,
      reuseName,
      noDefaultPolicy: true,
    } as const;
    await control(request).catch((error: unknown) => {
      if (error instanceof ApiError && error.subcode === SUBCODES.nameOfDeletedUser) setReuseName(false);
      throw error;
    });
    navigate(accountLink('user', request.name));
  };
  return (
    <FormDialog title="Create a user" submitLabel="Create" onSubmit={create} onClose={onClose}>
      <TextField label="Name" name="name" required value={name} onChange={setName} />
      <Chooser kind="policy" label="Policies" value={policies} onChange={setPolicies} />
      <Chooser kind="group" label="Groups" value={groups} onChange={setGroups} />
      {reuseName !== undefined && (
        <Checkbox
          label="Reuse the name"
          option="--reuse-name"
          hint="The user gets whatever ACLs and policies still grant to this name."
          value={reuseName}
          onChange={setReuseName}
        />
      )}
    </FormDialog>
  );
}

export function Users() {
  const users = useLoad(() => allPages({ request: control }, 'user-list'), []);
  const quotas = useLoad(() => allPages({ request: control }, 'quota-usage'), []);
  const ofUsers = new Map(
    quotas.data?.flatMap((quota) => (quota.kind === 'user' ? [[quota.name, quota] as const] : [])),
  );
  const columns = ofUsers.size === 0 ? COLUMNS : [...COLUMNS, quotaColumn(ofUsers)];
  const [creating, setCreating] = useState(false);
  const [importing, setImporting] = useState(false);
  const button = (
    <>
      <Button onClick={() => setImporting(true)}>Import from MinIO</Button>
      <Button variant="primary" icon="plus" onClick={() => setCreating(true)}>
        Create a user
      </Button>
    </>
  );
  const empty = (
    <Empty icon="user" title="No users">
      Create a user for each person or program that uses the S3 API.
    </Empty>
  );
  return (
    <Card title="Users" flush actions={button}>
      <Loaded load={users}>
        {(rows) => <Listing label="Users" columns={columns} rows={rows} rowKey={({ user }) => user} empty={empty} />}
      </Loaded>
      {creating && <CreateDialog onClose={() => setCreating(false)} />}
      {importing && <ImportDialog onClose={() => setImporting(false)} />}
    </Card>
  );
}

function Details({ user }: { readonly user: UserDetails }) {
  const users = [user.user];
  return (
    <>
      <MissingReferences report={user} />
      <Card>
        <Facts
          items={[
            ['State', stateOf(user)],
            ['ARN', <code>{user.arn}</code>],
            ['Owner of new files', `uid ${user.uid}, gid ${user.gid}`],
            ['Own buckets', user.buckets.join(', ') || 'None'],
            ['May assume roles', user.roles.join(', ') || null],
          ]}
        />
      </Card>
      <KeyList user={user.user} />
      <QuotaCard kind="user" name={user.user} />
      <div class="columns">
        <Relation
          title="Policies"
          kind="policy"
          names={user.policies}
          empty="No policy is attached to the user directly."
          add={(policies) => ({ verb: 'policy-attach', policies, users })}
          remove={(policy) => ({ verb: 'policy-detach', policies: [policy], users })}
        />
        <Relation
          title="Groups"
          kind="group"
          names={user.groups}
          empty="The user is in no group."
          add={(groups) => ({ verb: 'user-set', name: user.user, groups })}
          remove={(name) => ({ verb: 'group-remove', name, users })}
        />
      </div>
    </>
  );
}

export function UserPage({ name }: { readonly name: string }) {
  const user = useLoad(() => control({ verb: 'user-show', name }), [name]);
  const enable = () =>
    void runWithToast(() => control({ verb: 'user-set', name, disabled: false }), 'The user is enabled.');
  const disable = () =>
    confirm({
      title: `Disable ${name}?`,
      message: 'None of the user’s keys works until the user is enabled again.',
      confirmLabel: 'Disable',
      run: () => control({ verb: 'user-set', name, disabled: true }),
      done: 'The user is disabled.',
    });
  const actions = user.data !== undefined && (
    <>
      <Button icon="shield" href={href(['access', 'tester'], { user: name })}>
        Test access
      </Button>
      <Button icon="history" href={href(['access', 'audit'], { user: name })}>
        Activity
      </Button>
      <Button onClick={user.data.disabled ? enable : disable}>
        {user.data.disabled ? 'Enable the user' : 'Disable the user'}
      </Button>
      <DeleteButton kind="user" name={name}>
        The user and all of the user’s keys are deleted, which cannot be undone. The user must own no bucket. Files
        stay.
      </DeleteButton>
    </>
  );
  return (
    <Page title={name} back={{ label: 'Users', href: accountLink('user') }} actions={actions}>
      <Loaded load={user}>{(details) => <Details user={details} />}</Loaded>
    </Page>
  );
}
