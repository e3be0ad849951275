/** Tests the wait for writes that the kernel holds back, with a model of the kernel's two queues. */
import t from 'tap';
import { errnoNumber } from '../../../../src/base/errors.js';
import { WriteBackWaiter } from '../../../../src/frontend/fuse/cache/write-back-waiter.js';
import { Opcode } from '../../../../src/frontend/fuse/wire/protocol.js';
import { FUSE_BACKGROUND_MAX } from '../../../../src/frontend/limits.js';
import { standingClock } from '../session.js';

const NUMBER_OFFSET = 16;

/** The daemon answers `perPause` writes during each pause of the waiter. */
function kernelWith(writes: number, perPause: number) {
  const queues = { heldBack: writes, unanswered: 0, pausedMs: 0 };
  const sleep = async (ms: number): Promise<void> => {
    queues.pausedMs += ms;
    for (let i = 0; i < perPause && queues.unanswered > 0; i++) {
      queues.unanswered--;
      waiter.requestAnswered(Opcode.WRITE);
    }
  };
  const notify = async (message: Buffer): Promise<number> => {
    while (queues.heldBack > 0 && queues.unanswered < FUSE_BACKGROUND_MAX) {
      queues.heldBack--;
      queues.unanswered++;
      waiter.requestReceived(Opcode.WRITE);
    }
    waiter.markerReceived(Number(message.readBigUInt64LE(NUMBER_OFFSET)));
    return 0;
  };
  const waiter = new WriteBackWaiter(notify, { ...standingClock, sleep });
  return { waiter, queues };
}

t.test('it does not pause while the kernel has room for more requests', async (t) => {
  const { waiter, queues } = kernelWith(FUSE_BACKGROUND_MAX - 1, 0);
  await waiter.wait(2);
  t.match(queues, { heldBack: 0, pausedMs: 0 });
});

t.test('it ends only when every write has arrived', async (t) => {
  const { waiter, queues } = kernelWith(4 * FUSE_BACKGROUND_MAX + 1, FUSE_BACKGROUND_MAX);
  await waiter.wait(2);
  t.match(queues, { heldBack: 0, pausedMs: 5 + 10 + 20 + 40 });
});

t.test('it gives up on a queue that never empties', async (t) => {
  const { waiter, queues } = kernelWith(Infinity, FUSE_BACKGROUND_MAX);
  await waiter.wait(2);
  t.equal(Math.round(queues.pausedMs / 1000), 5);
});

t.test('it ends with the connection, and for an inode that the kernel does not know', async (t) => {
  const unanswered = new WriteBackWaiter(async () => 0, standingClock);
  const waiting = unanswered.wait(2);
  unanswered.end();
  await t.resolves(waiting);
  await t.resolves(new WriteBackWaiter(async () => errnoNumber('ENOENT'), standingClock).wait(2));
});
