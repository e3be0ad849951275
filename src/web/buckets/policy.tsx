/** Shows and edits the policy of a bucket. */
import { useState } from 'preact/hooks';
import { Button } from '../ui/button.js';
import { confirm, FormDialog } from '../ui/dialog.js';
import { TextArea, TextField } from '../ui/field.js';
import { Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { useOverwriteCheck } from '../ui/overwriting.js';
import { Card } from '../ui/page.js';
import { toast } from '../ui/toast.js';
import { Permitted } from './permitted.js';
import type { BucketProps } from './source.js';

export const formatPolicy = (...statements: readonly object[]): string =>
  JSON.stringify({ Version: '2012-10-17', Statement: statements }, null, 2);

/** Indents a document that is on one line. Any other keeps its author's layout. */
export function indented(document: string): string {
  try {
    return document.trim().includes('\n') ? document : JSON.stringify(JSON.parse(document), null, 2);
  } catch (error) {
    if (error instanceof SyntaxError) return document;
    throw error;
  }
}

function PolicyDialog({
  source,
  name,
  stored,
  onClose,
}: BucketProps & { readonly stored: string | null; readonly onClose: () => void }) {
  const [text, setText] = useState(indented(stored ?? ''));
  const [reader, setReader] = useState('');
  const checkUnchanged = useOverwriteCheck(stored);
  const objects = `arn:aws:s3:::${name}/*`;
  const publicReading = formatPolicy({ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: objects });
  const oneReader = formatPolicy({
    Effect: 'Allow',
    Principal: { AWS: `arn:aws:iam::000000000000:user/${reader.trim()}` },
    Action: ['s3:ListBucket', 's3:GetObject'],
    Resource: [`arn:aws:s3:::${name}`, objects],
  });
  const save = async () => {
    checkUnchanged(await source.policy(name));
    await source.setPolicy(name, text);
    toast('The policy is saved.');
  };
  return (
    <FormDialog title="Bucket policy" submitLabel="Save the policy" wide onSubmit={save} onClose={onClose}>
      <TextArea label="Policy document (JSON)" mono required rows={14} value={text} onChange={setText} />
      {stored === null && (
        <div class="row">
          <span class="muted small">Start from an example:</span>
          <TextField
            label="User who may read"
            hideLabel
            placeholder="Name of a user"
            value={reader}
            onChange={setReader}
          />
          <Button small disabled={reader.trim() === ''} onClick={() => setText(oneReader)}>
            One user may read
          </Button>
          <Button small onClick={() => setText(publicReading)}>
            Everyone may download
          </Button>
        </div>
      )}
      {/"(Principal|AWS)"\s*:\s*(\[\s*)?"\*"/.test(text) && (
        <Notice tone="warning">
          The principal * stands for everyone who can reach the S3 server, even without a key.
        </Notice>
      )}
    </FormDialog>
  );
}

export function BucketPolicy({ source, name }: BucketProps) {
  const policy = useLoad(() => source.policy(name), [name]);
  const [editing, setEditing] = useState(false);
  const remove = () =>
    confirm({
      title: 'Remove the bucket policy?',
      message: 'What it allows and what it denies both end at once.',
      confirmLabel: 'Remove',
      run: () => source.setPolicy(name, null),
      done: 'The policy is removed.',
    });
  const actions = policy.data !== undefined && (
    <>
      {policy.data !== null && (
        <Button icon="trash" label="Remove the policy" onClick={remove}>
          Remove
        </Button>
      )}
      <Button icon={policy.data === null ? 'plus' : 'edit'} onClick={() => setEditing(true)}>
        {policy.data === null ? 'Add a policy' : 'Edit the policy'}
      </Button>
    </>
  );
  return (
    <Card title="Bucket policy" actions={actions}>
      <Permitted load={policy} action="s3:GetBucketPolicy">
        {(text) =>
          text === null ? (
            <p class="muted">
              The bucket has no policy. Its owner, its ACLs and the users’ own policies decide who has access.
            </p>
          ) : (
            <pre>{indented(text)}</pre>
          )
        }
      </Permitted>
      {editing && (
        <PolicyDialog source={source} name={name} stored={policy.data ?? null} onClose={() => setEditing(false)} />
      )}
    </Card>
  );
}
