/** A user's buckets, through the S3 API. The user's policies decide every request. */
import type { Rule } from '../../frontend/s3/lifecycle/configuration.js';
import type { Website } from '../../frontend/s3/website/configuration.js';
import { ApiError, s3, s3Xml } from '../api/client.js';
import type { BucketSource, ListedBucket } from './source.js';

const MINIMUM_SIZE = 'x-amz-transition-default-minimum-object-size';
const NUMBERS = /Days|^NewerNoncurrentVersions$|^ObjectSize/;

const textOf = (parent: ParentNode, name: string): string | undefined =>
  parent.querySelector(name)?.textContent ?? undefined;

/** Converts the JSON of the AWS CLI, in which a list has the plural of its elements' name. */
function xmlOf(name: string, value: unknown): string {
  if (value === undefined) return '';
  if (Array.isArray(value)) return value.map((each) => xmlOf(name.slice(0, -1), each)).join('');
  const content =
    typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean'
      ? String(value).replace(/[&<>\r]/g, (character) => `&#${character.charCodeAt(0)};`)
      : Object.entries(value ?? {})
          .map(([child, each]) => xmlOf(child, each))
          .join('');
  return `<${name}>${content}</${name}>`;
}

/** The reverse of `xmlOf`, for a lifecycle rule or a website. */
function jsonOf({ localName: name, children, textContent: text }: Element): unknown {
  if (name === 'RoutingRules') return [...children].map(jsonOf);
  if (children.length === 0 && name !== 'Filter' && name !== 'And') {
    if (NUMBERS.test(name)) return Number(text);
    return name === 'ExpiredObjectDeleteMarker' ? text === 'true' : text;
  }
  const fields: Record<string, unknown> = {};
  for (const child of children) {
    const isListed = child.localName.endsWith('Transition') || (child.localName === 'Tag' && name === 'And');
    if (isListed) ((fields[`${child.localName}s`] ??= []) as unknown[]).push(jsonOf(child));
    else fields[child.localName] = jsonOf(child);
  }
  return fields;
}

/** Resolves with undefined if the request fails with the S3 error `code`. */
async function unless<Answer>(code: string, request: Promise<Answer>): Promise<Answer | undefined> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof ApiError && error.code === code) return undefined;
    throw error;
  }
}

async function lifecycle(name: string): Promise<{ rules: Rule[]; headers: Record<string, string> }> {
  const response = await unless('NoSuchLifecycleConfiguration', s3('GET', name, '', { query: { lifecycle: '' } }));
  if (response === undefined) return { rules: [], headers: {} };
  const answer = new DOMParser().parseFromString(await response.text(), 'application/xml');
  // The parser stops at a control character. Saving what it has read would drop rules, or the prefix of one.
  if (answer.querySelector('parsererror') !== null) {
    throw new ApiError(
      'EINVAL',
      'A rule contains a character that the browser cannot read.',
      400,
      'Use an S3 client for these rules.',
    );
  }
  const rules = answer.querySelectorAll('Rule');
  const minimumSize = response.headers.get(MINIMUM_SIZE);
  return {
    rules: Array.from(rules, jsonOf) as Rule[],
    headers: minimumSize === null ? {} : { [MINIMUM_SIZE]: minimumSize },
  };
}

/** S3 replaces all rules at once, so this reads them again first. */
async function changeRule(name: string, id: string, rule: Rule | undefined): Promise<unknown> {
  const { rules, headers } = await lifecycle(name);
  const byId = new Map(rules.map((each) => [each.ID, each]));
  if (rule === undefined) byId.delete(id);
  else byId.set(id, rule);
  const query = { lifecycle: '' };
  if (byId.size === 0) return s3('DELETE', name, '', { query });
  return s3('PUT', name, '', { query, headers, body: xmlOf('LifecycleConfiguration', { Rules: [...byId.values()] }) });
}

export const s3Source: BucketSource = {
  isOperator: false,
  async list() {
    const all: ListedBucket[] = [];
    let token: string | undefined;
    do {
      const page = await s3Xml('GET', '', '', { query: { 'continuation-token': token } });
      for (const each of page.querySelectorAll('Bucket')) {
        all.push({
          bucket: textOf(each, 'Name') ?? '',
          created_at: Date.parse(textOf(each, 'CreationDate') ?? '') / 1000,
        });
      }
      token = textOf(page, 'ContinuationToken');
    } while (token !== undefined);
    return all;
  },
  async create({ name, objectLock, versioning }) {
    await s3('PUT', name, '', { headers: objectLock ? { 'x-amz-bucket-object-lock-enabled': 'true' } : {} });
    if (versioning && !objectLock) {
      await this.setVersioning(name, 'enabled').catch((error: unknown) => {
        if (!(error instanceof ApiError)) throw error;
        throw new ApiError(
          error.code,
          'The bucket was created, but versioning could not be enabled.',
          error.status,
          error.message,
        );
      });
    }
  },
  remove: (name) => s3('DELETE', name, ''),
  async describe(name) {
    await unless('AccessDenied', s3('GET', name, '', { query: { location: '' } }));
    return null;
  },
  async versioning(name) {
    const status = textOf(await s3Xml('GET', name, '', { query: { versioning: '' } }), 'Status');
    if (status === undefined) return null;
    return status === 'Enabled' ? 'enabled' : 'suspended';
  },
  setVersioning(name, state) {
    const body = xmlOf('VersioningConfiguration', { Status: state === 'enabled' ? 'Enabled' : 'Suspended' });
    return s3('PUT', name, '', { query: { versioning: '' }, body });
  },
  async objectLock(name) {
    const found = await unless(
      'ObjectLockConfigurationNotFoundError',
      s3Xml('GET', name, '', { query: { 'object-lock': '' } }),
    );
    const [mode, days, years] = ['Mode', 'Days', 'Years'].map((field) => found && textOf(found, field));
    if (mode === undefined) return { enabled: found !== undefined, retention: null };
    const period = { count: Number(days ?? years), unit: days === undefined ? 'years' : 'days' } as const;
    return { enabled: true, retention: { mode: mode === 'COMPLIANCE' ? 'compliance' : 'governance', ...period } };
  },
  async setRetention(name, retention) {
    const period = retention && {
      Mode: retention.mode.toUpperCase(),
      [retention.unit === 'days' ? 'Days' : 'Years']: retention.count,
    };
    const body = xmlOf('ObjectLockConfiguration', {
      ObjectLockEnabled: 'Enabled',
      Rule: period ? { DefaultRetention: period } : undefined,
    });
    const put = () => s3('PUT', name, '', { query: { 'object-lock': '' }, body });
    if ((await unless('InvalidBucketState', put())) !== undefined) return;
    await this.setVersioning(name, 'enabled');
    await put();
  },
  rules: async (name) => (await lifecycle(name)).rules,
  saveRule: (name, rule) => changeRule(name, rule.ID, rule),
  removeRule: (name, id) => changeRule(name, id, undefined),
  async website(name) {
    const response = await unless('NoSuchWebsiteConfiguration', s3('GET', name, '', { query: { website: '' } }));
    if (response === undefined) return null;
    return jsonOf(new DOMParser().parseFromString(await response.text(), 'application/xml').documentElement) as Website;
  },
  setWebsite(name, website) {
    const rules = website?.RoutingRules && { RoutingRules: website.RoutingRules };
    const body = website === null ? undefined : xmlOf('WebsiteConfiguration', { ...website, RoutingRules: rules });
    return s3(website === null ? 'DELETE' : 'PUT', name, '', { query: { website: '' }, body });
  },
  policy: async (name) =>
    (await unless('NoSuchBucketPolicy', s3('GET', name, '', { query: { policy: '' } })))?.text() ?? null,
  setPolicy: (name, body) =>
    s3(body === null ? 'DELETE' : 'PUT', name, '', { query: { policy: '' }, body: body ?? undefined }),
};
