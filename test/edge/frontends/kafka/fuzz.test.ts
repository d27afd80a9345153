// Sends seeded random and damaged input to a simulated broker. Each input must get a response or a closed connection,
// without an exception in a handler, and a rejected batch must store nothing.

import { afterEach, expect, test } from 'bun:test'
import { limits, TimeSlicer } from '../../../../src/core/foundation/base/index.ts'
import { systemClock } from '../../../../src/edge/host/index.ts'
import type { ApiName } from '../../../../src/edge/frontends/kafka/protocol/frames.ts'
import { APIS } from '../../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { Decompressor } from '../../../../src/edge/frontends/kafka/records/decompression.ts'
import { FUZZ_RUNS } from '../../../fast-check.ts'
import { SimRandom } from '../../../sim/random.ts'
import { BATCH_HEADER_BYTES, CODEC_NAMES, CODECS, encodeBatch, reseal } from '../../../support/kafka/batches.ts'
import { DisconnectedError, encodeRequest } from '../../../support/kafka/wire-client.ts'
import { InputMutator } from '../../input-mutator.ts'
import { KafkaRig } from './kafka-rig.ts'
import { randomRequest } from './random-requests.ts'

/** Each seed gets a new broker, so that a failure can be reproduced quickly. */
const RUNS_PER_SEED = 2_000
const SEEDS = Array.from({ length: Math.ceil(FUZZ_RUNS / 5 / RUNS_PER_SEED) }, (_, i) => i + 1)
const COMPRESSING = CODEC_NAMES.filter((codec) => codec !== 'none')
const RECORDS = [
  {
    key: 'key',
    value: '{"a":[1,1,1,1,1,1,1,1,1,1]}',
    headers: [
      ['h', '\xff'],
      ['n', null],
    ],
  },
  {},
  'text',
] as const
const bytesAtStart = process.memoryUsage.rss()

afterEach(() => expect(process.memoryUsage.rss() - bytesAtStart).toBeLessThan(1 << 30))

test.each(SEEDS)('requests with seed %d', (seed) => {
  const rig = new KafkaRig({ seed }).start().create('a', 2)
  const random = new SimRandom(seed, 'requests')
  let answered = 0
  for (let run = 0; run < RUNS_PER_SEED; run++) {
    const api = random.pick(Object.keys(APIS) as ApiName[])
    const version = random.int(APIS[api].versionMin, APIS[api].versionMax)
    let frame = encodeRequest(api, randomRequest(api, random), { version })
    if (run % 3 === 0)
      frame = Buffer.concat([frame.subarray(0, 4), new InputMutator([frame.subarray(4)], random.u32()).next()])
    frame.writeInt32BE(frame.length - 4)
    using client = rig.listener.connect()
    client.exchange(frame).then(
      () => answered++,
      (error) => expect(error).toBeInstanceOf(DisconnectedError),
    )
    rig.pass(50)
    expect([...rig.listener.errors, ...rig.halts], `${api}: ${frame.toHex()}`).toEqual([])
  }
  expect(answered).toBeGreaterThan(RUNS_PER_SEED / 2)
  expect(rig.crash().create('afterwards').write('afterwards', ['x'])).toBe(0)
  expect(rig.send('ListGroups', {}).errorCode).toBe(0)
})

test.each(SEEDS)('batches with seed %d', (seed) => {
  const rig = new KafkaRig({ seed }).start().create('t')
  const mutator = new InputMutator(
    ['none' as const, ...CODEC_NAMES].map((codec) => encodeBatch(RECORDS, { codec })),
    seed,
  )
  let stored = 0
  for (let run = 0; run < RUNS_PER_SEED; run++) {
    const batch = mutator.next()
    const { errorCode, baseOffset } = rig.run(
      rig.client.produce('t', batch.length < BATCH_HEADER_BYTES ? batch : reseal(batch)),
    )
    if (errorCode !== 0) continue
    expect(baseOffset).toBe(stored)
    stored += RECORDS.length
  }
  expect(stored).toBeWithin(1, RUNS_PER_SEED * RECORDS.length)
  expect([rig.crash().read('t').records.length, rig.values('t').length]).toEqual([stored, stored])
})

const decompressor = new Decompressor()
async function decompress(codec: (typeof COMPRESSING)[number], input: Uint8Array): Promise<string> {
  const output = await decompressor.decompress(
    codec === 'xerial' ? 'snappy' : codec,
    input,
    new TimeSlicer(systemClock),
  )
  return typeof output === 'string' ? output : output.toHex()
}

test.each(COMPRESSING)('the output of the %s decoder never depends on an earlier batch', async (codec) => {
  const compress = (text: string) => CODECS[codec].compress(Buffer.from(text))
  const earlier = ['x', 'y'].map((letter) => compress(letter.repeat(500)))
  const mutator = new InputMutator([compress(JSON.stringify([RECORDS, RECORDS]))], 1)
  for (let run = 0; run < FUZZ_RUNS / 5; run++) {
    const [input, outputs] = [mutator.next(), new Set<string>()]
    for (const other of earlier) {
      expect(await decompress(codec, other)).toHaveLength(1_000)
      outputs.add(await decompress(codec, input))
    }
    expect(outputs.size, input.toHex()).toBe(1)
  }
})

test.each(COMPRESSING)('the %s decoder stops at the size limit', async (codec) => {
  const expand = (bytes: number) => decompress(codec, CODECS[codec].compress(Buffer.alloc(bytes)))
  expect((await expand(limits.KAFKA_BATCH_BYTES_MAX)).length).toBe(2 * limits.KAFKA_BATCH_BYTES_MAX)
  expect(await expand(limits.KAFKA_BATCH_BYTES_MAX + 1)).toBe('too-large')
})
