/** The OpenID Connect providers through which persons sign in. */
import { useState } from 'preact/hooks';
import type { ProviderReport } from '../../admin/sso/settings.js';
import { SSO_CALLBACK_PATH } from '../../frontend/console/api/messages.js';
import { control, fieldError } from '../api/client.js';
import { Listing } from '../ui/listing.js';
import { Button } from '../ui/button.js';
import { confirm, Dialog, FormDialog } from '../ui/dialog.js';
import { Checkbox, TextArea, TextField, useForm } from '../ui/field.js';
import { Notice } from '../ui/indicators.js';
import { ONCE, useLoad } from '../ui/load.js';
import { MessageText } from '../ui/message.js';
import { Card } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';

const COLUMNS: readonly Column<ProviderReport>[] = [
  { header: 'Provider', cell: ({ provider }) => provider },
  { header: 'Issuer', cell: ({ issuer }) => <span class="break">{issuer}</span> },
  { header: 'Client', cell: (each) => <span class="break">{each.client_id}</span> },
  { header: 'Administrators', cell: (each) => each.admin_groups.join(', ') || <span class="muted">None</span> },
];

const words = (text: string): string[] => text.split(/[\s,]+/).filter((word) => word !== '');

function parseMapping(line: string): { value: string; group: string } {
  const [, value, group] = /^(.+)=([^=]+)$/.exec(line) ?? [];
  if (value === undefined || group === undefined) {
    throw fieldError('groupMap', `The mapping "${line}" does not have the form VALUE=GROUP.`);
  }
  return { value: value.trim(), group: group.trim() };
}

function formOf(before: ProviderReport | undefined) {
  return {
    name: before?.provider ?? '',
    issuer: before?.issuer ?? '',
    clientId: before?.client_id ?? '',
    clientSecret: '',
    label: before?.label ?? '',
    scopes: before?.scopes.join(' ') ?? 'openid profile email',
    audiences: before?.audiences.join(' ') ?? '',
    nameClaim: before?.name_claim ?? 'preferred_username',
    groupsClaim: before?.groups_claim ?? 'groups',
    policyClaim: before?.policy_claim ?? 'policy',
    groupMap: before?.group_map.map(({ value, group }) => `${value}=${group}`).join('\n') ?? '',
    ca: '',
    console: before?.console ?? true,
    allowHttp: before?.allow_http ?? false,
  };
}

function ProviderDialog({
  before,
  onClose,
}: {
  readonly before: ProviderReport | undefined;
  readonly onClose: () => void;
}) {
  const { form, field, changes } = useForm(formOf(before));
  const save = () => {
    const { issuer, ...given } = before === undefined ? form : changes;
    const settings = {
      ...given,
      name: form.name.trim(),
      clientSecret: form.clientSecret.trim() || undefined,
      ca: form.ca.trim() || undefined,
      scopes: given.scopes === undefined ? undefined : words(given.scopes),
      audiences: given.audiences === undefined ? undefined : words(given.audiences),
      groupMap: given.groupMap
        ?.split('\n')
        .filter((line) => line.trim() !== '')
        .map(parseMapping),
    };
    if (issuer === undefined) return control({ verb: 'sso-edit', ...settings });
    return control({ verb: 'sso-add', ...settings, issuer: issuer.trim(), clientId: form.clientId.trim() });
  };
  const kept = 'Leave it empty to keep the present one.';
  const title = before === undefined ? 'Add a provider' : `Change the provider ${before.provider}`;
  return (
    <FormDialog title={title} submitLabel={before === undefined ? 'Add' : 'Save'} onSubmit={save} onClose={onClose}>
      <p class="muted">
        At the provider, register the redirect URI <code class="break">{location.origin + SSO_CALLBACK_PATH}</code>.
      </p>
      {before === undefined && <TextField label="Name" required {...field('name')} />}
      {before === undefined && (
        <TextField label="Issuer" required mono placeholder="https://login.example.com" {...field('issuer')} />
      )}
      <TextField label="Client id" required mono {...field('clientId')} />
      <TextField
        label="Client secret"
        type="password"
        autocomplete="new-password"
        hint={before && kept}
        {...field('clientSecret')}
      />
      <TextField label="Name on the sign-in button" {...field('label')} />
      <TextField label="Scopes" mono {...field('scopes')} />
      <TextField
        label="Groups claim"
        mono
        hint="A person gets the groups that have these names."
        {...field('groupsClaim')}
      />
      <details>
        <summary>More settings</summary>
        <div class="stack">
          <TextArea
            label="Mapped groups"
            mono
            rows={3}
            hint="One VALUE=GROUP in each line. * stands for everyone."
            {...field('groupMap')}
          />
          <TextField
            label="Policy claim"
            mono
            hint="A person gets the policies that have these names."
            {...field('policyClaim')}
          />
          <TextField label="Name claim" mono hint="It names a person in the audit trail." {...field('nameClaim')} />
          <TextField
            label="Further audiences"
            option="--audience"
            mono
            hint="STS accepts tokens for these too."
            {...field('audiences')}
          />
          <TextArea
            label="Private CA in PEM"
            option="--ca-file"
            mono
            rows={3}
            hint={before?.has_ca === true ? kept : undefined}
            {...field('ca')}
          />
          <Checkbox label="Offer it on the sign-in page" {...field('console')} />
          <Checkbox
            label="Allow plain HTTP"
            hint="Anyone on the path to the provider could sign in."
            option="--allow-http"
            {...field('allowHttp')}
          />
        </div>
      </details>
    </FormDialog>
  );
}

function TestDialog({ name, onClose }: { readonly name: string; readonly onClose: () => void }) {
  const test = useLoad(() => control({ verb: 'sso-test', name }), [name], ONCE);
  return (
    <Dialog title={`Test of the provider ${name}`} onClose={onClose}>
      <Loaded load={test}>
        {({ issuer, warnings }) => (
          <>
            <p class="break">{issuer} answers, and publishes its keys. Only a sign-in can test the client secret.</p>
            {warnings.map((warning) => (
              <Notice key={warning} tone="warning">
                <MessageText text={warning} />
              </Notice>
            ))}
          </>
        )}
      </Loaded>
    </Dialog>
  );
}

export function Providers() {
  const providers = useLoad(() => control({ verb: 'sso-list' }), []);
  const [editing, setEditing] = useState<{ readonly before?: ProviderReport } | undefined>(undefined);
  const [tested, setTested] = useState<string | undefined>(undefined);
  const remove = (name: string) =>
    confirm({
      title: `Remove the provider ${name}?`,
      message: 'Everyone who has signed in through it loses access at once. Their buckets stay.',
      confirmLabel: 'Remove',
      run: () => control({ verb: 'sso-remove', name }),
      done: `The provider ${name} is removed.`,
    });
  const actions = (each: ProviderReport) => (
    <>
      <Button small label={`Test ${each.provider}`} onClick={() => setTested(each.provider)}>
        Test
      </Button>
      <Button
        small
        label={`Change ${each.provider}`}
        disabled={each.admin_groups.length > 0}
        onClick={() => setEditing({ before: each })}
      >
        Change
      </Button>
      <Button
        variant="ghost"
        small
        icon="trash"
        label={`Remove ${each.provider}`}
        onClick={() => remove(each.provider)}
      />
    </>
  );
  const button = (
    <Button variant="primary" icon="plus" onClick={() => setEditing({})}>
      Add a provider
    </Button>
  );
  const empty = (
    <Empty icon="key" title="No providers">
      With an OpenID Connect provider, persons sign in here and to S3 without an access key.
    </Empty>
  );
  return (
    <Card title="Single sign-on" flush actions={button}>
      <Loaded load={providers}>
        {({ items }) => (
          <Listing
            label="Providers"
            columns={COLUMNS}
            rows={items}
            rowKey={({ provider }) => provider}
            actions={actions}
            empty={empty}
          />
        )}
      </Loaded>
      <p class="listing-bar muted small">
        Only the command <code>ostraka sso set</code> chooses administrators, or changes a provider that has some.
      </p>
      {editing !== undefined && <ProviderDialog before={editing.before} onClose={() => setEditing(undefined)} />}
      {tested !== undefined && <TestDialog name={tested} onClose={() => setTested(undefined)} />}
    </Card>
  );
}
