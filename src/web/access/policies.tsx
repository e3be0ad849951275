/** The list of identity policies, and the page of one policy. */
import { useState } from 'preact/hooks';
import { control } from '../api/client.js';
import { Listing } from '../ui/listing.js';
import { indented } from '../buckets/policy.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, TextArea, TextField } from '../ui/field.js';
import { formatCount } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { useOverwriteCheck } from '../ui/overwriting.js';
import { Card, Page } from '../ui/page.js';
import { navigate } from '../ui/router.js';
import { Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';
import { toast } from '../ui/toast.js';
import { BucketSelect, policyForBucket } from '../buckets/bucket-key.js';
import { builtInSummary, DeleteButton, Links, accountLink, Relation } from './parts.js';
import type { PolicyReport, PolicyDetails } from '../../admin/accounts/reports.js';
import { allPages } from '../../admin/paging.js';

const COLUMNS: readonly Column<PolicyReport>[] = [
  { header: 'Policy', cell: ({ policy }) => <Links kind="policy" names={[policy]} /> },
  { header: 'Kind', cell: (policy) => (policy.built_in ? <Badge>Built in</Badge> : <Badge tone="info">Custom</Badge>) },
  { header: 'Allows', wideOnly: true, cell: ({ policy }) => <span class="muted">{builtInSummary(policy)}</span> },
  { header: 'Attachments', align: 'right', cell: (policy) => formatCount(policy.attachment_count) },
];

/** Without `edited`, it creates a policy. */
function PolicyDialog({ edited, onClose }: { readonly edited?: PolicyDetails; readonly onClose: () => void }) {
  const [typed, setTyped] = useState(edited?.policy ?? '');
  const name = typed.trim();
  const [example, setExample] = useState('');
  const checkUnchanged = useOverwriteCheck(edited?.document);
  const [document, setDocument] = useState(indented(edited?.document ?? ''));
  const [minio, setMinio] = useState(false);
  const save = async () => {
    if (edited !== undefined) checkUnchanged((await control({ verb: 'policy-show', name })).document);
    const { warnings = [] } = await control({
      verb: 'policy-create',
      name,
      document,
      replace: edited !== undefined,
      minio,
    });
    toast(warnings.length === 0 ? 'The policy is saved.' : `The policy is saved, but ${warnings.join(', and ')}.`);
    navigate(accountLink('policy', name));
  };
  return (
    <FormDialog
      title={edited ? `Edit ${name}` : 'Create a policy'}
      submitLabel="Save the policy"
      wide
      onSubmit={save}
      onClose={onClose}
    >
      {edited === undefined && <TextField label="Name" name="name" required value={typed} onChange={setTyped} />}
      {edited === undefined && (
        <div class="row">
          <BucketSelect value={example} onChange={setExample} />
          <Button small disabled={example === ''} onClick={() => setDocument(policyForBucket(example, 'read-only'))}>
            Start with reading it
          </Button>
          <Button small disabled={example === ''} onClick={() => setDocument(policyForBucket(example, 'read-write'))}>
            Start with writing to it
          </Button>
        </div>
      )}
      <TextArea label="Policy document (JSON)" mono required rows={17} value={document} onChange={setDocument} />
      {edited === undefined && (
        <Checkbox label="Give it the meaning that it has in MinIO" value={minio} onChange={setMinio} />
      )}
      {(edited?.attachment_count ?? 0) > 0 && <Notice>The policy is in use, and a change applies at once.</Notice>}
    </FormDialog>
  );
}

export function Policies() {
  const policies = useLoad(() => allPages({ request: control }, 'policy-list'), []);
  const [creating, setCreating] = useState(false);
  const button = (
    <Button variant="primary" icon="plus" onClick={() => setCreating(true)}>
      Create a policy
    </Button>
  );
  return (
    <Card title="Policies" flush actions={button}>
      <Loaded load={policies}>
        {(rows) => (
          <Listing label="Policies" columns={COLUMNS} rows={rows} rowKey={({ policy }) => policy} empty={null} />
        )}
      </Loaded>
      {creating && <PolicyDialog onClose={() => setCreating(false)} />}
    </Card>
  );
}

export function PolicyPage({ name }: { readonly name: string }) {
  const policy = useLoad(() => control({ verb: 'policy-show', name }), [name]);
  const [editing, setEditing] = useState(false);
  const actions = policy.data?.built_in === false && (
    <>
      <Button icon="edit" onClick={() => setEditing(true)}>
        Edit the policy
      </Button>
      <DeleteButton kind="policy" name={name}>
        The policy is deleted, which cannot be undone. It must not be attached to anything.
      </DeleteButton>
    </>
  );
  const description = policy.data?.built_in === true ? 'This policy is built in, and cannot be changed.' : undefined;
  const holders = (details: PolicyDetails, kind: 'user' | 'group') => (
    <Relation
      title={kind === 'user' ? 'Users' : 'Groups'}
      kind={kind}
      names={details[`${kind}s`]}
      empty={`The policy is attached to no ${kind}.`}
      add={(names) => ({ verb: 'policy-attach', policies: [name], [`${kind}s`]: names })}
      remove={(holder) => ({ verb: 'policy-detach', policies: [name], [`${kind}s`]: [holder] })}
    />
  );
  return (
    <Page
      title={name}
      description={description}
      back={{ label: 'Policies', href: accountLink('policy') }}
      actions={actions}
    >
      <Loaded load={policy}>
        {(details) => (
          <>
            <div class="columns">
              {holders(details, 'user')}
              {holders(details, 'group')}
            </div>
            {details.roles.length > 0 && (
              <Notice>The policy is also attached to these roles: {details.roles.join(', ')}.</Notice>
            )}
            <Card title="Document">
              <pre>{indented(details.document)}</pre>
            </Card>
            {editing && <PolicyDialog edited={details} onClose={() => setEditing(false)} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}
