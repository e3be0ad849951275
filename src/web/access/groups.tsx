/** The list of groups, and the page of one group. */
import { useState } from 'preact/hooks';
import { control } from '../api/client.js';
import { Listing } from '../ui/listing.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { TextField } from '../ui/field.js';
import { formatCount } from '../ui/format.js';
import { useLoad } from '../ui/load.js';
import { Card, Page } from '../ui/page.js';
import { navigate } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';
import { Chooser, DeleteButton, Links, accountLink, MissingReferences, Relation } from './parts.js';
import type { GroupReport } from '../../admin/accounts/reports.js';
import { allPages } from '../../admin/paging.js';

const COLUMNS: readonly Column<GroupReport>[] = [
  { header: 'Group', cell: ({ group }) => <Links kind="group" names={[group]} /> },
  { header: 'Policies', cell: ({ policies }) => <Links kind="policy" names={policies} /> },
  { header: 'Members', align: 'right', cell: (group) => formatCount(group.member_count) },
];

function CreateDialog({ onClose }: { readonly onClose: () => void }) {
  const [name, setName] = useState('');
  const [policies, setPolicies] = useState<string[]>([]);
  const [users, setUsers] = useState<string[]>([]);
  const create = async () => {
    await control({ verb: 'group-create', name: name.trim(), policies, users });
    navigate(accountLink('group', name.trim()));
  };
  return (
    <FormDialog title="Create a group" submitLabel="Create" onSubmit={create} onClose={onClose}>
      <TextField label="Name" name="name" required value={name} onChange={setName} />
      <Chooser kind="policy" label="Policies" value={policies} onChange={setPolicies} />
      <Chooser kind="user" label="Members" value={users} onChange={setUsers} />
    </FormDialog>
  );
}

export function Groups() {
  const groups = useLoad(() => allPages({ request: control }, 'group-list'), []);
  const [creating, setCreating] = useState(false);
  const button = (
    <Button variant="primary" icon="plus" onClick={() => setCreating(true)}>
      Create a group
    </Button>
  );
  const empty = (
    <Empty icon="users" title="No groups">
      A group gives its policies to all of its members.
    </Empty>
  );
  return (
    <Card title="Groups" flush actions={button}>
      <Loaded load={groups}>
        {(rows) => <Listing label="Groups" columns={COLUMNS} rows={rows} rowKey={({ group }) => group} empty={empty} />}
      </Loaded>
      {creating && <CreateDialog onClose={() => setCreating(false)} />}
    </Card>
  );
}

export function GroupPage({ name }: { readonly name: string }) {
  const group = useLoad(() => control({ verb: 'group-show', name }), [name]);
  const actions = group.data !== undefined && (
    <DeleteButton kind="group" name={name}>
      The group is deleted, which cannot be undone. It must have no members.
    </DeleteButton>
  );
  return (
    <Page title={name} back={{ label: 'Groups', href: accountLink('group') }} actions={actions}>
      <Loaded load={group}>
        {(details) => (
          <>
            <MissingReferences report={details} />
            <div class="columns">
              <Relation
                title="Members"
                kind="user"
                names={details.members}
                empty="The group has no members."
                add={(users) => ({ verb: 'group-add', name, users })}
                remove={(user) => ({ verb: 'group-remove', name, users: [user] })}
              />
              <Relation
                title="Policies"
                kind="policy"
                names={details.policies}
                empty="No policy is attached to the group."
                add={(policies) => ({ verb: 'policy-attach', policies, groups: [name] })}
                remove={(policy) => ({ verb: 'policy-detach', policies: [policy], groups: [name] })}
              />
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}
