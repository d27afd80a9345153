// Counts the bytes between brokers while several readers each drain the same 48 partitions, in batches of 250 KB.

import { Consumer } from '../../../src/client/index.ts'
import { startBalancer } from '../runner/balancer.ts'
import { startStage, type Version } from './stage.ts'

const [PARTITIONS, BATCHES, BATCH_RECORDS, RECORD_BYTES] = [48, 3, 250, 1_000]
const RECORDS = PARTITIONS * BATCHES * BATCH_RECORDS
const SECONDS_MAX = 60
const WAYS = {
  WebSocket: () => ({ transports: ['websocket'] }),
  'event stream': () => ({ transports: ['events'] }),
  pages: () => ({ transports: ['poll'] }),
  'group over WebSocket': () => ({ transports: ['websocket'], group: crypto.randomUUID() }),
  'group polls': () => ({ transports: ['poll'], group: crypto.randomUUID() }),
  'pages through a balancer': (brokers: string) => ({ brokers, transports: ['poll'] }),
  'group polls through a balancer': (brokers: string) => ({
    brokers,
    transports: ['poll'],
    group: crypto.randomUUID(),
  }),
}

/** Without a balancer, all readers use one broker, which is the worst case for its memory. */
export async function countReaderBytes(version: Version, ways: RegExp): Promise<void> {
  await using stage = await startStage(version, { peerRoundTripMs: 0 })
  await stage.fill('t', { partitions: PARTITIONS }, BATCHES, BATCH_RECORDS, RECORD_BYTES)
  const { cluster } = stage
  await using balancer = await startBalancer(
    cluster.folder,
    cluster.up.map((id) => cluster.broker(id).port),
  )
  console.log(`${version.name}: bytes between brokers for each byte of the delivered values, for 4 and for 40 readers`)
  for (const [way, optionsOf] of Object.entries(WAYS).filter(([name]) => ways.test(name))) {
    const cells = await Array.fromAsync([4, 40], async (readers) => {
      const [bytesBefore, endMs] = [stage.peerBytes, performance.now() + 1_000 * SECONDS_MAX]
      let total = 0
      const drain = async () => {
        await using consumer = new Consumer({
          brokers: stage.urlOf(1),
          topics: 't',
          followLeader: 'none',
          ...optionsOf(balancer.url),
        })
        let left = RECORDS
        for await (const { records } of consumer.batches()) {
          total += records.length
          if ((left -= records.length) <= 0 || performance.now() > endMs) return
        }
      }
      await Promise.all(Array.from({ length: readers }, drain))
      const ratio = ((stage.peerBytes - bytesBefore) / (total * RECORD_BYTES)).toFixed(2)
      return total < readers * RECORDS
        ? `${ratio} (stopped at ${Math.round((100 * total) / readers / RECORDS)}%)`
        : ratio
    })
    console.log(`| ${way} | ${cells.join(' | ')} |`)
  }
}
