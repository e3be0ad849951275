/** Measures what authorisation adds to a GET of 4 KiB. */
import { PutBucketPolicyCommand, PutObjectAclCommand } from '@aws-sdk/client-s3';
import { systemClock } from '../../../src/base/async/clock.js';
import { Authoriser } from '../../../src/frontend/s3/access/authoriser.js';
import { demandOnObject } from '../../../src/frontend/s3/calls/access.js';
import type { S3Call } from '../../../src/frontend/s3/calls/call.js';
import { BucketRig } from '../../engine/objects/fixture.js';
import type { Teardown } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { median } from '../reports/report.js';
import { BenchClient } from './client.js';
import { clientOf } from './servers.js';
import { rate, samples } from './workloads.js';

const OBJECTS = 100;
const DECISIONS = 100_000;

/**
 * A policy with the denials that a careful operator writes. The request meets none of them, and needs the last
 * statement.
 */
function bucketPolicy(bucket: string): string {
  const all = { Principal: '*', Action: 's3:*', Resource: `arn:aws:s3:::${bucket}/*` };
  const Statement = [
    { ...all, Effect: 'Deny', Condition: { NotIpAddress: { 'aws:SourceIp': ['10.0.0.0/8', '127.0.0.0/8'] } } },
    { ...all, Effect: 'Deny', Condition: { DateGreaterThan: { 'aws:CurrentTime': '2999-01-01T00:00:00Z' } } },
    { ...all, Effect: 'Deny', Condition: { StringEquals: { 's3:authType': 'REST-QUERY-STRING' } } },
    { ...all, Effect: 'Deny', Resource: `arn:aws:s3:::${bucket}/*.key` },
    { ...all, Effect: 'Allow', Principal: { AWS: 'guest' }, Action: 's3:GetObject' },
  ];
  return JSON.stringify({ Version: '2012-10-17', Statement });
}

/**
 * Returns the microseconds of one authorisation in this process, for a bucket's owner and for a guest under
 * `bucketPolicy`.
 */
async function decisionTimes(t: Teardown): Promise<number[]> {
  const { store, bucket: created } = await BucketRig.open(t);
  const authoriser = new Authoriser(store.accounts, { region: 'us-east-1', clock: systemClock });
  const times: number[] = [];
  for (const name of ['main', 'guest']) {
    const user = await store.accounts.edit((edit) =>
      edit.putUser({ name, policies: ['own-buckets'], groups: [], disabled: false, uid: 0, gid: 0 }),
    );
    if (name === 'guest') await store.buckets.configure(created, 'policy', bucketPolicy(created.name));
    const bucket = store.buckets.get(created.name) ?? created;
    const signature = { version: 'AWS4-HMAC-SHA256', type: 'REST-HEADER', seconds: 0 };
    const request = {
      identity: { user, keyId: name },
      signature,
      client: { address: '127.0.0.1', secure: false },
      headers: new Map(),
      query: new Map(),
    };
    const call = { store, authoriser, request } as unknown as S3Call;
    const startMs = performance.now();
    for (let count = 0; count < DECISIONS; count++) {
      await demandOnObject(call, 's3:GetObject', { bucket, key: `key-${count}`, version: undefined });
    }
    times.push(((performance.now() - startMs) * 1000) / DECISIONS);
  }
  return times;
}

export interface AccessResult {
  readonly allowedBy: string;
  readonly rate: number;
  /** The median of the rounds' ratios to the first case. */
  readonly ratio: number;
  readonly decisionMicroseconds: number | undefined;
}

export async function measureAccess(t: Teardown, rounds: number, requests: number): Promise<AccessResult[]> {
  const s3 = await S3Pool.create(t, { mounted: false });
  const port = Number(new URL(s3.endpoint).port);
  const owner = new BenchClient(port, await s3.createKey('main'));
  const guest = new BenchClient(port, await s3.createKey('guest'));
  const cases = [
    { allowedBy: 'own-buckets', bucket: 'own', client: owner },
    { allowedBy: 'a bucket policy of five statements', bucket: 'policy', client: guest },
    { allowedBy: "the object's ACL", bucket: 'acl', client: guest },
  ].map((each) => ({ ...each, rates: [] as number[] }));
  const objects = samples('a', OBJECTS, 4096);
  const admin = clientOf(s3);
  for (const { bucket } of cases) {
    await owner.createBucket(bucket);
    await rate(objects, 16, (each) => admin.put(bucket, each));
  }
  await s3.client.send(new PutBucketPolicyCommand({ Bucket: 'policy', Policy: bucketPolicy('policy') }));
  for (const { key } of objects) {
    await s3.client.send(new PutObjectAclCommand({ Bucket: 'acl', Key: key, GrantRead: 'id=guest' }));
  }
  const reads = Array.from({ length: Math.ceil(requests / OBJECTS) }, () => objects).flat();
  // The first round only warms the daemon up.
  for (let round = 0; round <= rounds; round++) {
    for (const { bucket, client, rates } of cases) {
      const perSecond = await rate(reads, 16, (each) => client.get(bucket, each));
      if (round > 0) rates.push(perSecond);
    }
  }
  for (const client of [owner, guest, admin]) client.close();
  const times = await decisionTimes(t);
  return cases.map(({ allowedBy, rates }, at) => ({
    allowedBy,
    rate: median(rates) ?? 0,
    ratio: median(rates.map((value, round) => value / (cases[0]?.rates[round] ?? NaN))) ?? 0,
    decisionMicroseconds: times[at],
  }));
}
