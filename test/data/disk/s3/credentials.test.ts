/**
 * The SDK's default chain ends at a metadata service, so only an operator's request may select it. No credentials are
 * resolved here.
 */
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { chooseCredentials } from '../../../../src/data/disk/s3/credentials.js';

function sourceWith(variables: Record<string, string>, profile?: string): string {
  for (const name of Object.keys(process.env)) {
    if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
  }
  Object.assign(process.env, variables);
  const credentials = chooseCredentials('s3://bucket', profile, 'us-east-1', systemClock);
  if (credentials === undefined) return 'default chain';
  return typeof credentials === 'function' ? 'files' : 'environment';
}

t.test('the source of the credentials', (t) => {
  const keys = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' };
  t.equal(sourceWith({}), 'files');
  t.equal(sourceWith({ AWS_EC2_METADATA_DISABLED: 'true' }), 'files');
  t.equal(sourceWith(keys), 'environment');
  t.equal(sourceWith(keys, 'named'), 'files');
  t.equal(sourceWith({ AWS_EC2_METADATA_DISABLED: 'false' }), 'default chain');
  t.equal(sourceWith({ AWS_EC2_METADATA_DISABLED: 'false' }, 'named'), 'files');
  t.end();
});
