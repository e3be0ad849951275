/** Reads and sets the notification configuration of a bucket in XML. */
import { targetArn, type NotificationRule, readOutboxRules } from '../../../engine/namespace/api/outbox.js';
import type { S3Response } from '../api/exchange.js';
import { invalidArgument, notImplemented, requiredDocument, type BucketCall } from '../calls/call.js';
import { element, group, xmlDocument, type XmlElement } from '../protocol/xml.js';
import { storeRules, targetNamed } from './arns.js';

const DOCUMENT = 'NotificationConfiguration';
const ELEMENTS = ['Topic', 'Queue', 'CloudFunction'] as const;

function ruleXml({
  id,
  target,
  arn = targetArn(target),
  element: kind = 'Queue',
  events,
  prefix,
  suffix,
}: NotificationRule): string {
  const filters = Object.entries({ prefix, suffix }).filter(([, value]) => value !== '');
  const rules = filters.map(([name, value]) => group('FilterRule', element('Name', name), element('Value', value)));
  const filter = rules.length === 0 ? '' : group('Filter', group('S3Key', ...rules));
  return group(
    `${kind}Configuration`,
    element('Id', id),
    element(kind, arn),
    ...events.map((name) => element('Event', name)),
    filter,
  );
}

export function getBucketNotification({ bucket }: BucketCall): S3Response {
  return { xml: xmlDocument(DOCUMENT, ...readOutboxRules(bucket).notification.map(ruleXml)) };
}

function filterOf(filter: XmlElement | undefined): Pick<NotificationRule, 'prefix' | 'suffix'> {
  const values = new Map<string, string>();
  for (const rule of filter?.only('S3Key').optional('S3Key')?.only('FilterRule').children ?? []) {
    const name = rule.only('Name', 'Value').required('Name').text.trim().toLowerCase();
    if ((name !== 'prefix' && name !== 'suffix') || values.has(name)) {
      throw invalidArgument('Name', name.slice(0, 64), 'must be prefix or suffix, each at most once');
    }
    values.set(name, rule.optional('Value')?.text ?? '');
  }
  return { prefix: values.get('prefix') ?? '', suffix: values.get('suffix') ?? '' };
}

export async function putBucketNotification(call: BucketCall): Promise<S3Response> {
  const { store, bucket } = call;
  const document = await requiredDocument(call, DOCUMENT);
  if (document.optional('EventBridgeConfiguration') !== undefined) throw notImplemented('EventBridge');
  document.only(...ELEMENTS.map((kind) => `${kind}Configuration`));
  const targets = await store.outbox.targets();
  const notification = ELEMENTS.flatMap((kind) =>
    document.all(`${kind}Configuration`).map((rule): NotificationRule => {
      const arn = rule.only('Id', kind, 'Event', 'Filter').required(kind).text.trim();
      const events = rule.all('Event').map(({ text }) => text.trim());
      const named = {
        id: rule.optional('Id')?.text ?? '',
        target: targetNamed(arn, kind, targets, bucket.name),
        arn,
        element: kind,
      };
      return { ...named, events, ...filterOf(rule.optional('Filter')) };
    }),
  );
  await storeRules(call, { notification });
  return {};
}
