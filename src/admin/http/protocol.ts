/** What the HTTP API's server, its OpenAPI document and its client agree on. */

/** Names the pool that the caller means. In a cluster it chooses the partition. */
export const POOL_HEADER = 'ostraka-pool';

/** The header with which long work is answered step by step. Requests with the same value belong to the same work. */
export const TASK_HEADER = 'ostraka-task';
