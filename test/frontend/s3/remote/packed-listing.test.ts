/** Every field of a listing reaches the worker. */
import t from 'tap';
import { packListing, unpackListing } from '../../../../src/frontend/s3/remote/packed-listing.js';
import type { ObjectListing } from '../../../../src/engine/namespace/api/object-store.js';

const age = { isCurrent: true, sinceMs: 5, lockedUntilMs: Infinity, changed: { seconds: 7, nanoseconds: 8 } };
const first = { key: 'a', etag: 'x', size: 2 ** 52, modified: { seconds: -2, nanoseconds: 3 }, version: 4, age };
const second = { ...first, key: 'b', etag: 'y', age: { ...age, isCurrent: false }, storageClass: 9 };
const listing: ObjectListing = { objects: [first, second], prefixes: ['c/'], next: 'c/' };

t.strictSame(unpackListing(packListing(listing)), listing);
