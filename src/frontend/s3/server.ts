/** Starts the S3 server: the HTTP layer in front of the operations. */
import { Authoriser } from './access/authoriser.js';
import type { Handler } from './api/exchange.js';
import type { S3Server, S3ServerOptions } from './api/server.js';
import { Hasher } from './hashing/hasher.js';
import { listen } from './http/listener.js';
import { route } from './operations/router.js';
import { runSts } from './sts/operations.js';

export function s3Handler(options: S3ServerOptions, hashing: Hasher): Handler {
  const { store, region, clock, random, encrypted = false, others } = options;
  const context = { store, region, hashing, clock, random, encrypted, others, authoriser: new Authoriser(store.accounts, options) };
  const sts = { accounts: store.accounts, authoriser: context.authoriser, clock, random };
  return (request) => (request.service === 'sts' ? runSts(sts, request) : route(context, request));
}

/** @throws OperatingError if the certificate or the address cannot be used */
export function startS3Server(options: S3ServerOptions): Promise<S3Server> {
  const hashing = new Hasher(options.clock);
  return listen(options, hashing, s3Handler(options, hashing));
}
