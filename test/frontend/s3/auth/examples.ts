/**
 * The requests and signatures that the Amazon S3 API reference publishes as examples. They are verified without a
 * network.
 */
import { Authenticator, type Authenticated } from '../../../../src/frontend/s3/auth/authenticator.js';
import { parseRequestUri } from '../../../../src/frontend/s3/protocol/request-uri.js';
import { KEY, USER, sha256, type Headers } from '../server-rig.js';

export interface Example {
  readonly method: string;
  readonly url: string;
  readonly headers: Headers;
  readonly seconds: number;
}

const seconds = Date.parse('2013-05-24T00:00:00Z') / 1000;
const host = 'examplebucket.s3.amazonaws.com';

function v4(method: string, url: string, own: Headers, signature: string): Example {
  const headers = { host, 'x-amz-date': '20130524T000000Z', 'x-amz-content-sha256': sha256(''), ...own };
  const names = Object.keys(headers).sort().join(';');
  const authorization = `AWS4-HMAC-SHA256 Credential=${KEY.id}/20130524/us-east-1/s3/aws4_request,SignedHeaders=${names},Signature=${signature}`;
  return { method, url, headers: { ...headers, authorization }, seconds };
}

function v2(method: string, url: string, own: Headers & { date: string }, signature: string): Example {
  const headers = { host: 'johnsmith.s3.amazonaws.com', ...own, authorization: `AWS ${KEY.id}:${signature}` };
  return { method, url, headers, seconds: Date.parse(own.date) / 1000 };
}

const reduced = { 'x-amz-storage-class': 'REDUCED_REDUNDANCY' };
const chunked = {
  ...reduced,
  host: 's3.amazonaws.com',
  'content-encoding': 'aws-chunked',
  'x-amz-decoded-content-length': '66560',
};

export const EXAMPLES = {
  get: v4(
    'GET',
    '/test.txt',
    { range: 'bytes=0-9' },
    'f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41',
  ),
  put: v4(
    'PUT',
    '/test$file.text',
    { ...reduced, date: 'Fri, 24 May 2013 00:00:00 GMT', 'x-amz-content-sha256': sha256('Welcome to Amazon S3.') },
    '98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd',
  ),
  lifecycle: v4('GET', '/?lifecycle', {}, 'fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543'),
  list: v4('GET', '/?prefix=J&max-keys=2', {}, '34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7'),
  presigned: {
    method: 'GET',
    url: [
      `/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=${KEY.id}%2F20130524%2Fus-east-1%2Fs3%2Faws4_request`,
      'X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host',
      'X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404',
    ].join('&'),
    headers: { host },
    seconds,
  },
  chunks: v4(
    'PUT',
    '/examplebucket/chunkObject.txt',
    { ...chunked, 'content-length': '66824', 'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD' },
    '4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9',
  ),
  trailer: v4(
    'PUT',
    '/examplebucket/chunkObject.txt',
    {
      ...chunked,
      'x-amz-trailer': 'x-amz-checksum-crc32c',
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER',
    },
    '106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e',
  ),
  getV2: v2('GET', '/photos/puppy.jpg', { date: 'Tue, 27 Mar 2007 19:36:42 +0000' }, 'bWq2s1WEIj+Ydj0vQ697zp+IXMU='),
  putV2: v2(
    'PUT',
    '/photos/puppy.jpg',
    { date: 'Tue, 27 Mar 2007 21:15:45 +0000', 'content-type': 'image/jpeg' },
    'MyyxeRY7whkBe+bq8fHCL/2kKUg=',
  ),
  aclV2: v2('GET', '/?acl', { date: 'Tue, 27 Mar 2007 19:44:46 +0000' }, 'c2WLPFtWHVgbEmeEG93a4cG37dM='),
  presignedV2: {
    method: 'GET',
    url: `/photos/puppy.jpg?AWSAccessKeyId=${KEY.id}&Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620`,
    headers: { host: 'johnsmith.s3.amazonaws.com' },
    seconds: 1175139000,
  },
} satisfies Record<string, Example>;

export function authenticate(example: Example, { region = 'us-east-1', signatureV2 = true } = {}): Authenticated {
  const accounts = {
    accessKey: (id: string) =>
      id === KEY.id
        ? { ...KEY, user: USER.name, createdSeconds: 0, disabled: false, expiresSeconds: undefined, tokenSecret: '' }
        : undefined,
    user: () => USER,
    role: () => undefined,
    group: () => undefined,
    provider: () => undefined,
    trustPolicy: () => undefined,
    policy: () => undefined,
  };
  const clock = { now: () => ({ seconds: example.seconds, nanoseconds: 0 }) };
  const target = parseRequestUri(example.url, example.headers.host ?? '', 's3.amazonaws.com');
  const request = { method: example.method, target, headers: new Map(Object.entries(example.headers)) };
  return new Authenticator(accounts, { region, signatureV2, clock }).authenticate(request);
}
