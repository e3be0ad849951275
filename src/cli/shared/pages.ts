/** Fetches the lists that a daemon sends in pages. */
import type { ControlClient } from '../../admin/socket/control-client.js';
import type { ControlRequest } from '../../admin/control-protocol.js';
import type { Page } from '../../monitoring/api/server-report.js';

export async function allPages<T>(client: ControlClient, verb: Extract<ControlRequest, { after: string }>['verb']): Promise<T[]> {
  const found: T[] = [];
  for (let after: string | null = ''; after !== null;) {
    const page = (await client.request({ verb, after })) as Page<T>;
    found.push(...page.items);
    after = page.next;
  }
  return found;
}
