/** Names the refusals on which clients act, and whose errno other failures have too. The values are stable. */
export const SUBCODES = {
  /** EIO: some data cannot be read without the disk that is to be given up. */
  wouldLoseData: 'would-lose-data',
  /** EIO: the data is damaged or gone, so another attempt would fail too. */
  dataLost: 'data-lost',
  /** EEXIST: a deleted user had this name. */
  nameOfDeletedUser: 'name-of-deleted-user',
  /** EEXIST: the destination of a new backup holds another pool's files, which this pool has not restored. */
  notRestored: 'not-restored',
  /** EPROTO: by this machine's clock, the server's certificate is not valid yet, or no longer. */
  outsideValidity: 'certificate-outside-validity',
  /** ENOENT: the path is not in this pool. In a cluster, another partition may have it. */
  notHere: 'not-here',
  /** EPROTO: the answer is not that of the admin API, and may be that of a proxy. */
  foreignAnswer: 'foreign-answer',
  /** Any errno: a server cannot listen on its address. */
  cannotListen: 'cannot-listen',
} as const;

/** The message of the S3 error InternalError for `dataLost`. A pool recognises it in the answer of a store. */
export const LOST_OBJECT_MESSAGE = 'The data of this object is damaged.';
