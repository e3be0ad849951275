/** The cases in which the mount on a node of a cluster differs from the suite. */
import { ostrakaExceptions } from './exceptions.js';
import type { Exception } from './suite.js';

/** These differences come from the kernel's write-back cache, which such a mount does not use. */
const OF_THE_CACHE = /^(`st_blocks`|Writing beyond)/;

export const nodeExceptions: readonly Exception[] = [
  ...ostrakaExceptions.filter(({ operation }) => !OF_THE_CACHE.test(operation)),
  {
    cases: /^times that a call moves: chown to nobody new/,
    says: /got "-", want "c"/,
    operation: '`chown(-1, -1)`',
    does: 'Does not change ctime.',
    reason: 'The request carries no change.',
  },
];

/** This case would never end, because the leader does not look for processes that wait for each other's locks. */
export const ENDLESS_ON_A_NODE = /EDEADLK$/;
