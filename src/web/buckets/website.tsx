/** Shows and edits the website configuration of a bucket. */
import { useState } from 'preact/hooks';
import type { Website } from '../../frontend/s3/website/configuration.js';
import { Button } from '../ui/button.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { Select, TextArea, TextField } from '../ui/field.js';
import { Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { useOverwriteCheck } from '../ui/overwriting.js';
import { Card, Facts } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { toast } from '../ui/toast.js';
import { Permitted } from './permitted.js';
import type { BucketProps } from './source.js';

const KINDS = [
  { value: 'pages', label: 'Serve the objects as pages' },
  { value: 'redirect', label: 'Redirect every request' },
] as const;

const targetOf = (all: Website['RedirectAllRequestsTo']): string =>
  (all?.Protocol ? `${all.Protocol}://` : '') + (all?.HostName ?? '');

function redirectTo(target: string): Website {
  const Protocol = (['http', 'https'] as const).find((each) => target.toLowerCase().startsWith(`${each}://`));
  return { RedirectAllRequestsTo: { HostName: target.replace(/^https?:\/\/|\/$/gi, ''), Protocol } };
}

/** The server checks the rules. */
function parseRules(text: string): Website['RoutingRules'] {
  try {
    return text.trim() === '' ? undefined : (JSON.parse(text) as Website['RoutingRules']);
  } catch (error) {
    throw error instanceof SyntaxError ? new Error(`The routing rules are not JSON: ${error.message}`) : error;
  }
}

function WebsiteDialog({
  source,
  name,
  stored,
  onClose,
}: BucketProps & { readonly stored: Website | null; readonly onClose: () => void }) {
  const [kind, setKind] = useState<(typeof KINDS)[number]['value']>(
    stored?.RedirectAllRequestsTo ? 'redirect' : 'pages',
  );
  const [target, setTarget] = useState(targetOf(stored?.RedirectAllRequestsTo));
  const [index, setIndex] = useState(stored?.IndexDocument?.Suffix ?? 'index.html');
  const [error, setError] = useState(stored?.ErrorDocument?.Key ?? '');
  const [rules, setRules] = useState(stored?.RoutingRules ? JSON.stringify(stored.RoutingRules, null, 2) : '');
  const checkUnchanged = useOverwriteCheck(stored);
  const save = async () => {
    checkUnchanged(await source.website(name));
    const documents = { IndexDocument: { Suffix: index }, ErrorDocument: error === '' ? undefined : { Key: error } };
    await source.setWebsite(
      name,
      kind === 'redirect' ? redirectTo(target.trim()) : { ...documents, RoutingRules: parseRules(rules) },
    );
    toast('The website is saved.');
  };
  return (
    <FormDialog title="Website" submitLabel="Save the website" onSubmit={save} onClose={onClose}>
      <Select label="Purpose" options={KINDS} value={kind} onChange={setKind} />
      {kind === 'redirect' ? (
        <TextField label="Redirect to" required placeholder="https://example.org" value={target} onChange={setTarget} />
      ) : (
        <>
          <TextField
            label="Index document"
            required
            hint="The page of each folder."
            value={index}
            onChange={setIndex}
          />
          <TextField
            label="Error document"
            hint="The page for a key that is missing or private."
            value={error}
            onChange={setError}
          />
          <TextArea label="Routing rules (JSON, as in the AWS CLI)" mono rows={5} value={rules} onChange={setRules} />
        </>
      )}
    </FormDialog>
  );
}

/** Only the operator has the pool's status. */
function Address({ name }: { readonly name: string }) {
  const status = usePoolStatus().data;
  if (status === undefined) return null;
  const url = status.s3?.website?.sites?.replace('BUCKET', name);
  if (url === undefined) {
    return (
      <Notice>
        Websites are not served.{' '}
        {status.s3?.website?.error ?? (
          <>
            Start them with <code>ostraka website enable {status.pool}</code>.
          </>
        )}
      </Notice>
    );
  }
  return (
    <p>
      <a href={url} target="_blank" rel="noreferrer">
        {url}
      </a>
    </p>
  );
}

function Configuration({ website }: { readonly website: Website }) {
  const { RedirectAllRequestsTo: all, IndexDocument: index, ErrorDocument: error, RoutingRules: rules = [] } = website;
  if (all !== undefined) return <Facts items={[['Redirects to', <code>{targetOf(all)}</code>]]} />;
  return (
    <>
      <Facts
        items={[
          ['Index document', <code>{index?.Suffix}</code>],
          ['Error document', error === undefined ? 'None' : <code>{error.Key}</code>],
          ['Routing rules', rules.length],
        ]}
      />
      <p class="muted">Visitors get only the objects that the bucket’s policy or ACLs let anyone read.</p>
    </>
  );
}

export function BucketWebsite({ source, name }: BucketProps) {
  const website = useLoad(() => source.website(name), [name]);
  const [editing, setEditing] = useState(false);
  const remove = () =>
    confirm({
      title: 'Remove the website?',
      message: 'The objects stay, and so does their access through the S3 API.',
      confirmLabel: 'Remove',
      run: () => source.setWebsite(name, null),
      done: 'The website is removed.',
    });
  const actions = website.data !== undefined && (
    <>
      {website.data !== null && (
        <Button icon="trash" label="Remove the website" onClick={remove}>
          Remove
        </Button>
      )}
      <Button icon={website.data === null ? 'plus' : 'edit'} onClick={() => setEditing(true)}>
        {website.data === null ? 'Set up a website' : 'Edit the website'}
      </Button>
    </>
  );
  return (
    <Card title="Website" actions={actions}>
      <Permitted load={website} action="s3:GetBucketWebsite">
        {(stored) =>
          stored === null ? (
            <p class="muted">The bucket is not a website.</p>
          ) : (
            <>
              {source.isOperator && <Address name={name} />}
              <Configuration website={stored} />
            </>
          )
        }
      </Permitted>
      {editing && (
        <WebsiteDialog source={source} name={name} stored={website.data ?? null} onClose={() => setEditing(false)} />
      )}
    </Card>
  );
}
