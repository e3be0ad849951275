/** What the declarations of operations that answer in pages share. */
import * as v from 'valibot';
import { about, flag } from '../../base/data/schemas.js';
import type { TaskPage } from '../api/paged-task.js';

export function taskPageSchema<Item, State>(
  item: v.GenericSchema<unknown, Item>,
  state: v.GenericSchema<unknown, State>,
): v.GenericSchema<unknown, TaskPage<Item, State>> {
  return v.object({ items: v.array(item), state, done: about('True for the last page.', flag) });
}

/** How the further pages of a task are fetched and joined. */
export const steps = {
  verb: 'snapshot-more',
  next: ({ done }: TaskPage<unknown, unknown>) => (done ? undefined : {}),
  join: <Item, State>(total: TaskPage<Item, State>, page: TaskPage<Item, State>) => ({
    ...page,
    items: [...total.items, ...page.items],
  }),
};
