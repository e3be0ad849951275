/** Tests the XML writer and reader. */
import t from 'tap';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { S3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { element, group, readXml, xmlDocument, type XmlElement } from '../../../../src/frontend/s3/protocol/xml.js';
import { mutate } from '../server-rig.js';

const read = (text: string | Buffer): Promise<XmlElement> => readXml(Buffer.from(text), 'A', systemClock);

t.test('any text survives writing and reading', async (t) => {
  for (const text of [
    '',
    ' a ',
    '<&>"\']]>',
    'a\r\nb\r\t',
    '\0\x01\x1f\x7f',
    '\ufdd00041\ufffe\uffff',
    '&#1;',
    '😀é',
  ]) {
    t.equal((await read(xmlDocument('A', element('B', text)))).required('B').text, text, JSON.stringify(text));
  }
  t.equal(
    group('A', element('B', undefined), element('C', 0), element('D', 'a\r<')),
    '<A><C>0</C><D>a&#xd;&lt;</D></A>',
  );
});

t.test('namespaces, comments and CDATA', async (t) => {
  const root = await read(
    '\ufeff<?xml version="1.0"?><!-- <x> --><s:A xmlns:s="a>b"><s:B><![CDATA[<&#1;>]]>&#65;\x02</s:B><C/><C/></s:A>\n',
  );
  t.equal(root.required('B').text, '<&#1;>A\x02');
  t.equal(root.all('C').length, 2);
  t.throws(() => root.optional('C'), /more than one C/);
  t.throws(() => root.required('D'), /has no D/);
  t.throws(() => root.only('B'), /cannot contain C/);
});

t.test('a large document is parsed in batches', async (t) => {
  const parts = Array.from({ length: 10_000 }, (_, at) =>
    group('Part', element('N', at), element('ETag', `"${'a'.repeat(32)}"`)),
  );
  let yields = 0;
  const root = await readXml(Buffer.from(xmlDocument('A', parts.join('\r\n'))), 'A', {
    yield: async () => void yields++,
  });
  t.ok(root.children.length === 10_000 && root.children.every((part, at) => part.required('N').text === String(at)));
  t.ok(yields > 30, `${yields} yields`);
  await t.rejects(read(`<A>${parts.join('')}</B>`), { name: 'OperatingError', s3Code: 'MalformedXML' });
});

t.test('what is refused', async (t) => {
  const cases: [string | Buffer, RegExp][] = [
    ['<!DOCTYPE A [<!ENTITY e "x">]><A>&e;</A>', /document type/],
    ['<A>&e;</A>', /entity isn't defined/],
    ['<A>'.repeat(100_000), /nested more than 16/],
    ['<A a="/>">'.repeat(100_000), /nested more than 16/],
    [`<A>${'<B/>'.repeat(70_000)}</A>`, /more than 65536 elements/],
    [`<A><B>${'\r'.repeat(200_000)}</B></A>`, /longer than/],
    [`<A>${' '.repeat(5 << 20)}</A>`, /too large/],
    [Buffer.from('<A>\xff</A>', 'latin1'), /UTF-8/],
    ['<A>&#x110000;</A>', /invalid character/],
    ['<B/>', /must be A/],
    ['<A/><A/>', /Extra content/],
    ['', /Root element/],
  ];
  for (const [text, message] of cases) await t.rejects(read(text), { status: 400, message }, String(message));
});

t.test('a damaged document causes no other error', async (t) => {
  const random = seededRandom(Number(process.env.SEED ?? 1));
  const outcomes = new Set<unknown>();
  const valid = Buffer.from(`<?xml version="1.0"?><A x='1'><!--c--><B>😀&amp;&#x41;<![CDATA[x]]></B><?p q?><C/></A>`);
  for (let round = 0; round < 3000; round++) {
    const failure = (error: unknown): unknown => (error instanceof S3Error ? error.s3Code : error);
    outcomes.add(await read(mutate(random, mutate(random, valid))).then(() => 'read', failure));
  }
  t.strictSame([...outcomes].sort(), ['MalformedXML', 'read']);
});
