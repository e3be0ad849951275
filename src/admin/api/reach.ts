/** The fields with which a request reaches beyond the partition that is asked. */
import * as v from 'valibot';
import { about, count, flag, text } from '../../base/data/schemas.js';
import type { AnyRequest, RequestFields, AdminOperation, Steps } from './operation.js';
import type { PartitionsPage, PartitionStep } from './partitions-page.js';

export const reachFields = {
  all_partitions: about(
    'In a cluster: runs it in every partition. The answer then has the form of `partitions-more`.',
    v.optional(flag),
  ),
  only_partitions: about('With `all_partitions`: leaves out the other partitions.', v.optional(v.array(count))),
  on_host: about('In a cluster: runs it on the store of this host, which is a pool of its own.', v.optional(text)),
};

/** Returns true if the operation accepts the field `all_partitions`. */
export function takesAllPartitions({ route }: Pick<AdminOperation, 'route'>): boolean {
  return route === 'each' || (typeof route === 'object' && 'otherwise' in route && route.otherwise === 'each');
}

/** Returns the further fields that an operation accepts. */
export function listReachFields(operation: Pick<AdminOperation, 'route' | 'onStore'>): v.ObjectEntries {
  const entries: v.ObjectEntries = {};
  if (takesAllPartitions(operation)) {
    entries.all_partitions = reachFields.all_partitions;
    entries.only_partitions = reachFields.only_partitions;
  }
  if (operation.onStore === true) entries.on_host = reachFields.on_host;
  return entries;
}

/** Returns the request without the fields in `reachFields`. */
export function withoutReach(request: AnyRequest): AnyRequest {
  const fields = Object.entries(request).filter(([name]) => !Object.hasOwn(reachFields, name));
  return { ...Object.fromEntries(fields), verb: request.verb };
}

/**
 * Returns how the pages of a request for all partitions are fetched and joined.
 * @param own the steps that the operation takes in one partition
 */
export function partitionSteps(own?: Steps<RequestFields, unknown>): Steps<RequestFields, PartitionsPage> {
  return {
    verb: 'partitions-more',
    next: ({ done }) => (done ? undefined : {}),
    join(total, page) {
      const items = new Map<number, PartitionStep>();
      for (const item of [...total.items, ...page.items]) {
        const last = items.get(item.partition);
        const continues = own !== undefined && last?.next !== undefined && item.error === undefined;
        items.set(item.partition, continues ? { ...item, answer: own.join(last.answer, item.answer) } : item);
      }
      return { ...page, items: [...items.values()] };
    },
  };
}
