/** The messages between the event loop and a hashing thread. The thread answers each batch of steps with one list of results. */
import type { DigestPlan, DigestValues } from './digest-set.js';

export type Step =
  | { readonly kind: 'start'; readonly stream: number; readonly plan: DigestPlan }
  /** The data is in the shared buffer. */
  | { readonly kind: 'data'; readonly stream: number; readonly at: number; readonly bytes: number }
  | { readonly kind: 'chunk' | 'finish' | 'cancel'; readonly stream: number };

export type Result = { readonly stream: number; readonly chunk: string } | { readonly stream: number; readonly values: DigestValues };
