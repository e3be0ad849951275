/**
 * Loaded by a daemon before anything else. It makes the kernel seem to offer the minor version of the FUSE protocol
 * that this module's URL gives, as in `?minor=37`, so nothing newer is used.
 */
import { Opcode } from '../../../src/frontend/fuse/wire/protocol.js';
import { FuseRequest } from '../../../src/frontend/fuse/wire/request.js';

const MINOR_OFFSET = 4;
const minor = Number(new URL(import.meta.url).searchParams.get('minor'));

// eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with its object below
const { u32 } = FuseRequest.prototype;
FuseRequest.prototype.u32 = function (this: FuseRequest, offset: number): number {
  return this.opcode === Opcode.INIT && offset === MINOR_OFFSET ? minor : u32.call(this, offset);
};
