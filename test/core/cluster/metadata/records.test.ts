import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { type ClusterRecord, clusterRecordCodec } from '../../../../src/core/cluster/metadata/index.ts'
import { UnreadableRecordError } from '../../../../src/core/foundation/machine/index.ts'

const encoder = new TextEncoder()
const ID = 'abcdefghijklmnopqrst'

/** Records in their persisted form. Every later version must be able to decode them. */
const STORED_RECORDS: [string, string][] = [
  [
    'topic-created',
    `{"kind":"topic-created","id":"${ID}","name":"orders","partitionCount":4,"replicationFactor":3,"config":{"retentionMs":-1,"flush":"os"},"createdAt":1790000000000}`,
  ],
  ['topic-altered', `{"kind":"topic-altered","id":"${ID}","config":{"compression":"zstd"}}`],
  ['partitions-added', `{"kind":"partitions-added","id":"${ID}","partitionCount":8}`],
  ['topic-deleted', `{"kind":"topic-deleted","id":"${ID}","name":"orders","deletedAt":1790000000001}`],
  ['producer-ids-allocated', `{"kind":"producer-ids-allocated","nextProducerId":1001}`],
  ['partitions-placed', `{"kind":"partitions-placed","id":"${ID}","first":2,"replicas":[[1,2,3],[2]],"epoch":9}`],
  [
    'partition-changed',
    `{"kind":"partition-changed","id":"${ID}","partition":0,"replicas":[1,2],"adding":[2],"isr":[1],"leader":null,"leaderEpoch":7,"partitionEpoch":9}`,
  ],
  [
    'broker-registered',
    `{"kind":"broker-registered","nodeId":1,"incarnationId":"${ID}","directoryId":"${ID}","rack":null,"address":"http://a:7070","brokerEpoch":4,"isFenced":true}`,
  ],
  ['broker-fenced', `{"kind":"broker-fenced","nodeId":1,"epoch":5}`],
  ['broker-unfenced', `{"kind":"broker-unfenced","nodeId":1,"epoch":6}`],
  ['epochs-drawn', `{"kind":"epochs-drawn","nextEpoch":10}`],
  [
    'partition-retiring',
    `{"kind":"partition-retiring","id":"${ID}","partition":3,"retiredAt":1790000000000,"removeAt":1790003600000}`,
  ],
  ['partition-removed', `{"kind":"partition-removed","id":"${ID}","partition":3}`],
  [
    'partitions-assigned',
    `{"kind":"partitions-assigned","id":"${ID}","first":0,"replicas":[[1,2,3],[2,3,1]],"fenced":[3],"epoch":9}`,
  ],
  [
    'replicas-changed',
    `{"kind":"replicas-changed","id":"${ID}","partition":0,"replicas":[1,2,3],"adding":[3],"removing":[2],"isr":[1],"elr":[2],"leader":1,"lastKnownLeader":null,"leaderEpoch":7,"partitionEpoch":9}`,
  ],
  ['replicas-lost', `{"kind":"replicas-lost","nodeId":2,"epoch":9,"partitions":[{"topicId":"${ID}","partition":0}]}`],
  ['broker-draining', `{"kind":"broker-draining","nodeId":2,"drains":"replicas","epoch":9}`],
  ['replication-factor-changed', `{"kind":"replication-factor-changed","id":"${ID}","replicationFactor":2}`],
  ['broker-session-set', `{"kind":"broker-session-set","nodeId":2,"sessionTimeoutMs":9000}`],
  ['broker-forgotten', `{"kind":"broker-forgotten","nodeId":2}`],
  ['feature-level-raised', `{"kind":"feature-level-raised","level":1,"raisedAt":1790000000000}`],
  [
    'key-put',
    `{"kind":"key-put","id":"abcdefghijkl","name":"shop","secrets":[{"hash":"${'0'.repeat(64)}","until":null},{"hash":"${'a'.repeat(64)}","until":1790000000000}],"grants":[{"actions":["read","write"],"topics":["orders","logs.*"]}],"expiresAt":null,"createdAt":1790000000000,"createdBy":"key:admin-file"}`,
  ],
  [
    'webhook-put',
    `{"kind":"webhook-put","topicId":"${ID}","name":"shop","urls":[{"hash":"${'0'.repeat(64)}","until":null}],"settings":{"verify":{"scheme":"stripe","secret":"s"},"keyPointer":"/id","tagPointer":null,"tagHeader":null,"idHeader":null,"keepHeaders":["user-agent"]},"createdAt":1790000000000,"createdBy":"anonymous"}`,
  ],
  ['webhook-removed', `{"kind":"webhook-removed","topicId":"${ID}","name":"shop"}`],
  ['copy-sources-added', `{"kind":"copy-sources-added","topicId":"${ID}","copies":"records","sources":["orders","*"]}`],
  ['key-removed', `{"kind":"key-removed","id":"abcdefghijkl"}`],
  ['access-set', `{"kind":"access-set","mode":"required","anonymous":[{"actions":["monitor"],"cluster":true}]}`],
]

describe('metadata log record codec', () => {
  test.each(STORED_RECORDS)('a stored %s record decodes and encodes to the same bytes', (kind, text) => {
    const record = clusterRecordCodec.decode(encoder.encode(text))
    expect(record.kind).toBe(kind as ClusterRecord['kind'])
    expect(new TextDecoder().decode(clusterRecordCodec.encode(record))).toBe(text)
  })

  test.each([
    ['invalid JSON', '{"kind":'],
    ['a JSON value that is not an object', '7'],
    ['null', 'null'],
    ['a missing kind', '{"id":1}'],
    ['an unknown kind', '{"kind":"topic-frozen","id":"abcdefghijklmnopqrst"}'],
    ['a kind named after an Object.prototype property', '{"kind":"toString"}'],
    ['a missing field', '{"kind":"topic-deleted","id":"abcdefghijklmnopqrst","name":"orders"}'],
    ['an invalid id', STORED_RECORDS[2][1].replace(ID, '../../etc/passwd')],
    ['an invalid name', STORED_RECORDS[3][1].replace('orders', 'a/b')],
    ['an unknown setting', STORED_RECORDS[1][1].replace('compression', 'encryption')],
    ['an invalid enum value', STORED_RECORDS[1][1].replace('zstd', 'lz4')],
    ['a string in a numeric field', STORED_RECORDS[2][1].replace('8', '"8"')],
    ['a partition without replicas', STORED_RECORDS[5][1].replace('[2]', '[]')],
    ['a negative leader id', STORED_RECORDS[6][1].replace('null', '-1')],
    ['a node id that is a string', STORED_RECORDS[6][1].replace('[1,2]', '[1,"2"]')],
    ['a rack that is a number', STORED_RECORDS[7][1].replace('null', '7')],
  ])('decoding throws UnreadableRecord for invalid input: %s', (_, text) => {
    expect(() => clusterRecordCodec.decode(encoder.encode(text))).toThrow(UnreadableRecordError)
  })

  test('decoding arbitrary bytes either succeeds or throws UnreadableRecord', async () => {
    await fc.assert(
      fc.property(
        fc.oneof(
          fc.uint8Array(),
          fc.json().map((text) => encoder.encode(text)),
        ),
        (bytes) => {
          try {
            clusterRecordCodec.decode(bytes)
          } catch (error) {
            expect(error).toBeInstanceOf(UnreadableRecordError)
          }
        },
      ),
    )
  })
})
