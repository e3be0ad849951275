/** Tells the operator of a migration from MinIO what its clients would notice with the pool's present settings. */
import type { DaemonClient } from '../../../admin/operations.js';
import { present } from '../../shared/values.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Returns the lines to print. The sender may lack the right to read the status, which must not fail the migration. */
export async function minioDifferences(client: DaemonClient, pool: string): Promise<string[]> {
  const status = await client.request({ verb: 'status' }).catch(ignoreAsUnknown);
  const s3 = status?.s3;
  const acls = 'Buckets from MinIO ignore ACLs, unless "ostraka bucket set --acls" has switched them on.';
  if (s3?.compat === 'minio') return [acls];
  const region = s3 ? `the region ${s3.region}` : "the server's region";
  const command = s3 === null ? 'ostraka s3 enable' : 'ostraka s3 set';
  return present(
    `Clients of MinIO ${s3 ? 'will' : 'may'} notice these differences:`,
    `  Requests must be signed for ${region}.`,
    s3?.signature_v2 !== true && '  Signature Version 2, with which boto3 presigns URLs by default, is refused.',
    '  A web page can use only the buckets whose CORS rules allow its origin.',
    '  A leading slash is part of a key, so "/a" does not find what MinIO has stored as "a".',
    '  In a new bucket, an upload with a public ACL is public.',
    '  AssumeRole without a role works only for users with imported policies.',
    `To remove them, run "${command} ${pool} --compat minio".`,
    acls,
  );
}
