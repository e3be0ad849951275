/** Defines the cases of check.test.ts for mirrors. */
import t from 'tap';
import type { Transaction } from '../../../../src/metadata/index/api/index-store.js';
import * as rows from '../../../../src/metadata/index/schema/mirror-rows.js';
import * as tables from '../../../../src/metadata/index/schema/tables.js';
import { encodeNumber } from '../../../../src/metadata/index/schema/work-rows.js';
import { SPOOL_SESSION } from '../../../../src/engine/namespace/transactions/mirror-set.js';
import { receiptOf, STATE } from '../../namespace/mirror-rows.js';
import { direntOf, inodeOf, inos, putInode, type Case } from './check-pool.js';

const putMirror = (tx: Transaction, directory: number, receipt?: rows.Receipt): void =>
  tx.put(rows.mirrorKey(directory), rows.encodeMirror({ directory, adopted: false, receipt }));

/** Turns the file `big` into a spool. */
async function makeSpool(tx: Transaction): Promise<void> {
  tx.delete(tables.orderKey(inos.folder, (await direntOf(tx, inos.folder, 'big')).cookie));
  tx.delete(tables.direntKey(inos.folder, 'big'));
  tx.delete(tables.xattrKey(inos.big, 'user.colour'));
  await putInode(inos.folder, { size: (await inodeOf(tx, inos.folder)).size - 1 })(tx);
  await putInode(inos.big, { links: 0, flags: 0 })(tx);
  tx.put(tables.orphanKey(inos.big), encodeNumber(SPOOL_SESSION));
}

const isThere =
  (key: Buffer, wanted: boolean): Case['then'] =>
  async (index) => {
    t.equal((await index.get(key)) !== undefined, wanted);
  };

export const mirrorCases: readonly Case[] = [
  {
    code: 'replica-stray',
    name: 'a mirror without its directory',
    break: async (tx) => putMirror(tx, inos.small),
    then: isThere(rows.mirrorKey(inos.small), false),
  },
  {
    code: 'replica-transfer',
    name: 'a transfer that has lost a spool is discarded with the other one',
    break: async (tx) => {
      await makeSpool(tx);
      putMirror(tx, inos.folder, receiptOf({ records: 99_999, data: inos.big }));
    },
    then: isThere(tables.inodeKey(inos.big), false),
  },
  {
    code: 'replica-transfer',
    name: 'a changing mirror without its old state keeps its spool and its bindings',
    break: async (tx) => {
      await makeSpool(tx);
      putMirror(tx, inos.folder, receiptOf({ phase: 'applying', before: 2, data: inos.big }));
      tx.put(rows.bindingKey(5, 'now'), encodeNumber(inos.small));
    },
    stays: true,
    then: isThere(tables.inodeKey(inos.big), true),
  },
  {
    code: 'spool-stray',
    name: 'a spool without a receipt',
    break: makeSpool,
    then: isThere(tables.inodeKey(inos.big), false),
  },
  {
    code: 'binding-stray',
    name: 'bindings without a changing mirror',
    break: async (tx) => {
      putMirror(tx, inos.folder, receiptOf({}));
      for (let id = 1; id <= 300; id++) tx.put(rows.bindingKey(id, 'base'), encodeNumber(inos.small));
    },
  },
  {
    code: 'received-stray',
    name: 'a received state without its snapshot',
    break: async (tx) => {
      tx.put(
        rows.receivedKey(inos.folder, 3),
        rows.encodeReceived({ directory: inos.folder, snapshot: 3, state: STATE }),
      );
    },
  },
  {
    code: 'row-damaged',
    name: 'a mirror whose row is damaged stays a mirror',
    break: async (tx) => {
      await makeSpool(tx);
      tx.put(rows.mirrorKey(inos.folder), Buffer.from([9]));
      tx.put(rows.receivedKey(inos.folder, 3), Buffer.from([9]));
    },
    then: isThere(rows.mirrorKey(inos.folder), true),
  },
];
