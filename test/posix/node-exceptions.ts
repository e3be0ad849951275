/** The cases in which the mount on a node of a cluster differs from the suite. */
import { ostrakaExceptions } from './exceptions.js';
import type { Exception } from './suite.js';

export const nodeExceptions: readonly Exception[] = [...ostrakaExceptions];
