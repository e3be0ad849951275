/** An S3 source in memory, whose versions have ids unlike this server's. A test can replace any of its answers. */
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Teardown } from '../../support/pool.js';

export interface Answer {
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string | string[] | undefined>>;
  readonly body?: string | Buffer;
}

export const refusal = (status: number, code: string, more = ''): Answer => ({
  status,
  body: `<Error><Code>${code}</Code>${more}</Error>`,
});

interface Version {
  readonly bucket: string;
  readonly key: string;
  readonly id: string;
  readonly at: Date;
  /** A delete marker has none. */
  readonly body: string | undefined;
}

const etagOf = ({ body = '' }: Version): string => `"${createHash('md5').update(body).digest('hex')}"`;
const isVersioned = (bucket: string): boolean => !bucket.startsWith('plain');

/**
 * Every bucket exists, and has versioning unless its name begins with "plain". It lists the oldest version of a key
 * first.
 */
export class ModelSource {
  endpoint = '';
  readonly credentials = { accessKeyId: 'dummy', secretAccessKey: 'dummy' };
  quirk: (url: URL, usual: Answer) => Answer | undefined = () => undefined;
  #versions: Version[] = [];
  #seconds = 1_600_000_000;

  static async start(t: Teardown): Promise<ModelSource> {
    const source = new ModelSource();
    const server = createServer((request, response) => {
      const url = new URL(request.url ?? '', source.endpoint);
      const usual = source.#answer(url);
      const { status = 200, headers, body = '' } = source.quirk(url, usual) ?? usual;
      response.writeHead(status, { ...headers, 'content-length': Buffer.byteLength(body) }).end(body);
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.teardown(() => server.close().closeAllConnections());
    source.endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    return source;
  }

  /** Adds a version, or a delete marker, and returns its id. */
  put(bucket: string, key: string, body?: string): string {
    const id = isVersioned(bucket) ? randomUUID() : 'null';
    this.remove(bucket, key, id);
    this.#versions.push({ bucket, key, id, body, at: new Date(this.#seconds * 1000) });
    this.#seconds++;
    return id;
  }

  remove(bucket: string, key: string, id = 'null'): void {
    this.#versions = this.#versions.filter((each) => each.bucket !== bucket || each.key !== key || each.id !== id);
  }

  #answer({ pathname, searchParams: query }: URL): Answer {
    const [, bucket = '', key] = pathname.split('/');
    const all = this.#versions.filter(
      (each) => each.bucket === bucket && each.key.startsWith(query.get('prefix') ?? ''),
    );
    const isLatest = (version: Version): boolean => all.findLast((each) => each.key === version.key) === version;
    const entry = (name: string, each: Version): string =>
      `<${name}><Key>${each.key}</Key><VersionId>${each.id}</VersionId><IsLatest>${isLatest(each)}</IsLatest><ETag>${etagOf(each)}</ETag>` +
      `<LastModified>${each.at.toISOString()}</LastModified><Size>${each.body?.length ?? 0}</Size></${name}>`;
    if (query.has('versioning') && isVersioned(bucket)) {
      return { body: '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>' };
    }
    const versions = all.map((each) => entry(each.body === undefined ? 'DeleteMarker' : 'Version', each));
    if (query.has('versions')) return { body: `<ListVersionsResult>${versions.join('\n')}</ListVersionsResult>` };
    const current = all
      .filter((each) => each.body !== undefined && isLatest(each))
      .map((each) => entry('Contents', each));
    if (query.has('list-type')) return { body: `<ListBucketResult>${current.join('\n')}</ListBucketResult>` };
    if (key === undefined || query.size > Number(query.has('versionId'))) return refusal(501, 'NotImplemented');
    const found = all.findLast((each) => each.key === key && each.id === (query.get('versionId') ?? each.id));
    return found?.body === undefined
      ? refusal(404, 'NoSuchKey')
      : { headers: { etag: etagOf(found), 'x-amz-version-id': found.id }, body: found.body };
  }
}
