/**
 * A mock of the hosted providers: a proxy in front of MinIO that adds the quirks of one profile. Each quirk names its
 * source.
 */
import { once } from 'node:events';
import { createServer, request, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { refusal, type Answer } from '../../copies/migration/model-source.js';
import type { Teardown } from '../../support/pool.js';
import { startMinio, type Server } from './servers.js';
import type { Traits } from './suite.js';

interface Exchange {
  readonly method: string;
  readonly bucket: string;
  readonly isObject: boolean;
  readonly query: URLSearchParams;
  readonly headers: IncomingHttpHeaders;
  /** The host of the bucket's region. The mock has a second one, at which a migration begins. */
  readonly regionalHost: string;
}

interface Quirk {
  readonly source: string;
  /** Answers in place of MinIO. */
  readonly before?: (exchange: Exchange) => Answer | false;
  /** Changes MinIO's answer. */
  readonly after?: (exchange: Exchange, answer: Required<Answer>) => Answer | false;
}

interface Profile extends Traits {
  readonly region: string;
  readonly quirks: readonly Quirk[];
}

const message = (text: string): string => `<Message>${text}</Message>`;
const headerLike = ({ headers }: Exchange, pattern: RegExp): string | undefined =>
  Object.keys(headers).find((name) => pattern.test(name));

function refusesHeaders(pattern: RegExp, answer: (name: string) => Answer): NonNullable<Quirk['before']> {
  return (exchange) => {
    const name = headerLike(exchange, pattern);
    return name !== undefined && answer(name);
  };
}

const unsupported = (name: string): Answer =>
  refusal(400, 'InvalidArgument', message(`Unsupported header '${name}' received for this API call.`));
const unimplemented = (name: string): Answer =>
  refusal(501, 'NotImplemented', message(`Header '${name}' not implemented`));
const R2_API = 'https://github.com/cloudflare/cloudflare-docs/blob/production/src/content/docs/r2/api/s3/api.mdx';
const R2_LACKS =
  'acl logging notification object-lock ownershipControls policy publicAccessBlock replication tagging versioning website';

export const PROFILES: Readonly<Record<string, Profile>> = {
  'Amazon S3': {
    region: 'eu-west-1',
    quirks: [
      {
        source: 'https://github.com/aws/aws-cli/pull/968',
        before: ({ bucket, headers, regionalHost }) =>
          bucket !== '' &&
          headers.host !== regionalHost &&
          refusal(301, 'PermanentRedirect', `<Endpoint>${bucket}.${regionalHost}</Endpoint>`),
      },
      {
        source: 'https://github.com/jsoma/flatware/issues/10',
        before: ({ headers }) =>
          headers.authorization?.includes('/eu-west-1/') !== true &&
          refusal(400, 'AuthorizationHeaderMalformed', '<Region>eu-west-1</Region>'),
      },
    ],
  },
  'Backblaze B2': {
    region: 'eu-central-003',
    lacks: ['tags'],
    quirks: [
      {
        source: 'https://github.com/velero-io/velero-plugin-for-aws/pull/304',
        before: refusesHeaders(/^x-amz-tagging$/, unsupported),
      },
      {
        source: 'https://github.com/root-gg/plik/issues/508',
        before: refusesHeaders(/^x-amz-checksum-algorithm$/, unsupported),
      },
      {
        source: 'https://github.com/stv0g/gose/issues/42',
        before: ({ method, query, isObject }) =>
          isObject &&
          query.has('tagging') &&
          (method === 'GET' ? { body: '<Tagging><TagSet/></Tagging>' } : refusal(501, 'NotImplemented')),
      },
    ],
  },
  'Cloudflare R2': {
    region: 'auto',
    lacks: ['locks', 'tags', 'versions'],
    quirks: [
      {
        source: 'https://github.com/jhaals/yopass/issues/3657',
        before: refusesHeaders(/^x-amz-tagging$/, unimplemented),
      },
      { source: R2_API, before: refusesHeaders(/^x-amz-object-lock-/, unimplemented) },
      {
        source: R2_API,
        before: ({ query }) => R2_LACKS.split(' ').some((name) => query.has(name)) && refusal(501, 'NotImplemented'),
      },
    ],
  },
  'Google Cloud Storage': {
    region: 'auto',
    lacks: ['locks', 'versions'],
    quirks: [
      {
        source: 'https://github.com/benbjohnson/litestream/issues/1386',
        before: ({ headers }) =>
          headers.authorization?.includes('accept-encoding') === true && refusal(403, 'SignatureDoesNotMatch'),
      },
      {
        source: 'https://github.com/nextcloud/server/issues/53658',
        before: ({ query }) => query.has('delete') && refusal(400, 'NotImplemented'),
      },
      {
        source: 'https://github.com/floci-io/floci-gcp/pull/173',
        after: ({ method, headers: asked }, { body, headers: { 'content-encoding': encoding, ...headers } }) =>
          method === 'GET' &&
          encoding === 'gzip' &&
          !String(asked['accept-encoding']).includes('gzip') && { headers, body: gunzipSync(body) },
      },
    ],
  },
};

/** The signature stays valid, because the Host header does not change. */
async function passOn(
  to: string,
  { method, url: path, headers }: IncomingMessage,
  body: Buffer,
): Promise<Required<Answer>> {
  const [answer] = (await once(request(to, { method, path, headers }).end(body), 'response')) as [IncomingMessage];
  const kept = Object.entries(answer.headers).filter(
    ([name]) => !/^(server|connection|transfer-encoding|x-minio-.*)$/.test(name),
  );
  return { status: answer.statusCode ?? 500, headers: Object.fromEntries(kept), body: await buffer(answer) };
}

export async function startProvider(t: Teardown, { region, quirks }: Profile): Promise<Server> {
  const { endpoint: backEnd, credentials } = await startMinio(t);
  const serve = async (incoming: IncomingMessage, response: ServerResponse): Promise<void> => {
    const { method = '', url = '', headers } = incoming;
    const { pathname, searchParams: query } = new URL(url, backEnd);
    const [, bucket = '', key] = pathname.split('/');
    const exchange = { method, bucket, isObject: Boolean(key), query, headers, regionalHost };
    const sent = await buffer(incoming);
    const passed = async (): Promise<Answer> => {
      const answer = await passOn(backEnd, incoming, sent);
      if (bucket === '') return { ...answer, body: String(answer.body).replace('>minio<', '>owner<') };
      return quirks.map(({ after }) => after?.(exchange, answer)).find(Boolean) || answer;
    };
    const {
      status = 200,
      body = '',
      ...answer
    } = quirks.map(({ before }) => before?.(exchange)).find(Boolean) || (await passed());
    response
      .writeHead(status, { ...answer.headers, ...(method !== 'HEAD' && { 'content-length': Buffer.byteLength(body) }) })
      .end(body);
  };
  const listen = async (): Promise<string> => {
    const server = createServer((incoming, response) => void serve(incoming, response).catch(() => response.destroy()));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close().closeAllConnections());
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  const regionalHost = await listen();
  return { endpoint: `http://${regionalHost}`, entrance: `http://${await listen()}`, backEnd, credentials, region };
}
