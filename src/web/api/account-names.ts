/** Fetches the names of accounts, for the fields that choose among them. */
import { allPages } from '../../admin/paging.js';
import { control } from './client.js';

export async function fetchAccountNames(kind: 'user' | 'group' | 'policy' | 'role'): Promise<string[]> {
  return (await allPages({ request: control }, `${kind}-list`)).map((each) => {
    if ('role' in each) return each.role;
    if ('policy' in each) return each.policy;
    return 'user' in each ? each.user : each.group;
  });
}
