/** PutBucketWebsite, GetBucketWebsite and DeleteBucketWebsite. */
import { WEBSITE_SETTING } from '../../../engine/namespace/api/access-settings.js';
import type { S3Response } from '../api/exchange.js';
import type { BucketCall } from '../calls/call.js';
import { S3Error } from '../protocol/errors.js';
import { WEBSITE_XML_BYTES_MAX } from '../protocol/limits.js';
import { element, group, readXml, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { requiredWebsite, validWebsite } from './configuration.js';

const DOCUMENT = 'WebsiteConfiguration';
const GROUPS = [
  DOCUMENT,
  'RedirectAllRequestsTo',
  'IndexDocument',
  'ErrorDocument',
  'RoutingRule',
  'Condition',
  'Redirect',
];

function jsonOf(node: XmlElement): unknown {
  // Spaces belong to a key.
  if (node.name !== 'RoutingRules' && !GROUPS.includes(node.name)) {
    return /Key|Suffix/.test(node.name) ? node.text : node.text.trim();
  }
  if (node.name === 'RoutingRules') return node.only('RoutingRule').children.map(jsonOf);
  const members = new Map(node.children.map((child) => [child.name, jsonOf(child)]));
  if (members.size < node.children.length) {
    throw new S3Error('MalformedXML', `The XML is not valid: ${node.name} repeats an element.`);
  }
  return Object.fromEntries(members);
}

function xmlOf([name, value]: [string, unknown]): string {
  if (Array.isArray(value)) {
    return value.length === 0 ? '' : group(name, ...value.map((rule: unknown) => xmlOf(['RoutingRule', rule])));
  }
  if (typeof value === 'object' && value !== null) return group(name, ...Object.entries(value).map(xmlOf));
  return typeof value === 'string' ? element(name, value) : '';
}

/** Returns the stored form of a configuration. @throws S3Error */
export function storedWebsite(document: XmlElement): string {
  return JSON.stringify(validWebsite(jsonOf(document)));
}

export async function putBucketWebsite({ store, clock, request, bucket }: BucketCall): Promise<S3Response> {
  const document = await readXml(await request.body.buffer(WEBSITE_XML_BYTES_MAX), DOCUMENT, clock);
  await store.buckets.configure(bucket, WEBSITE_SETTING, storedWebsite(document));
  return {};
}

export function getBucketWebsite({ bucket }: BucketCall): S3Response {
  return { xml: xmlDocument(DOCUMENT, ...Object.entries(requiredWebsite(bucket)).map(xmlOf)) };
}

export async function deleteBucketWebsite({ store, bucket }: BucketCall): Promise<S3Response> {
  await store.buckets.configure(bucket, WEBSITE_SETTING, undefined);
  return { status: 204 };
}
