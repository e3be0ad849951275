/** Starts the S3 server: the HTTP layer in front of the operations. */
import { Authoriser } from './access/authoriser.js';
import type { S3Handler } from './api/exchange.js';
import type { S3Server, S3ServerOptions } from './api/server.js';
import { Hasher } from './hashing/hasher.js';
import { listen } from './http/listener.js';
import { route } from './operations/router.js';
import { servePage } from './pages/serving.js';
import { asS3Error, type S3Error } from './protocol/errors.js';
import { runSts } from './sts/operations.js';

/** Returns true if the error says that an object, an upload or a bucket is or is not there. */
function tellsOfState({ status, s3Code }: S3Error): boolean {
  return status === 409 || status === 412 || s3Code === 'NoSuchKey' || s3Code === 'NoSuchUpload';
}

/** Returns the function that runs the operation of an authenticated request. */
export function s3Handler(
  options: S3ServerOptions,
  hashing: Hasher,
  authoriser = new Authoriser(options.store.accounts, options),
): S3Handler {
  const { store, region, clock, random, encrypted = false, others, audit } = options;
  const context = { store, region, hashing, clock, random, encrypted, others, audit, authoriser };
  const sts = { accounts: store.accounts, authoriser, clock, random, providerKeys: options.shared?.providerKeys };
  /**
   * A read may see a commit that a power cut would undo. A client acts on the refusal of a write, so that waits for the
   * disks.
   */
  const refuseWrite = async (thrown: unknown): Promise<never> => {
    if (tellsOfState(asS3Error(thrown))) await store.settled();
    throw thrown;
  };
  return (request) => {
    if (request.service === 'sts') return runSts(sts, request);
    if (request.service === 'website') return servePage(context, request);
    const response = route(context, request);
    return request.method === 'GET' || request.method === 'HEAD' ? response : response.catch(refuseWrite);
  };
}

/**
 * Starts an S3 server in this process, and resolves when it listens.
 * @throws OperatingError if the certificate or the address cannot be used
 */
export function startS3Server(options: S3ServerOptions): Promise<S3Server> {
  const hashing = new Hasher(options.clock);
  const authoriser = new Authoriser(options.store.accounts, options);
  return listen(options, hashing, (current) => {
    authoriser.update(current);
    return s3Handler(current, hashing, authoriser);
  });
}
