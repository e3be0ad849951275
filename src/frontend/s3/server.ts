/** Starts the S3 server: the HTTP layer in front of the operations. */
import { Authoriser } from './access/authoriser.js';
import type { S3Server, S3ServerOptions } from './api/server.js';
import { Hasher } from './hashing/hasher.js';
import { listen } from './http/listener.js';
import { route } from './operations/router.js';
import { runSts } from './sts/operations.js';

/** @throws OperatingError if the certificate or the address cannot be used */
export function startS3Server(options: S3ServerOptions): Promise<S3Server> {
  const { store, region, clock, random, encrypted = false } = options;
  const hashing = new Hasher(clock);
  const context = { store, region, hashing, clock, random, encrypted, authoriser: new Authoriser(store.accounts, options) };
  const sts = { accounts: store.accounts, authoriser: context.authoriser, clock, random };
  return listen(options, hashing, (request) => (request.service === 'sts' ? runSts(sts, request) : route(context, request)));
}
