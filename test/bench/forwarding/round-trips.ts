// Sends every read to the broker that has its records and its coordinator, and then to another. A round trip between
// brokers is made so slow that the difference of the durations counts them.

import { dataEndpoints } from '../../../src/edge/server/data-endpoints.ts'
import { type Stage, startStage, type Version } from './stage.ts'

const ROUND_TRIP_MS = 250
const VALUE = 'x'.repeat(800)
const ACCEPTS = { stream: 'text/event-stream', streamTopics: 'text/event-stream' }
/** The reads of one record. Their topic has one value of the size of a page. */
const VALUE_READS = ['getRecordValue', 'getKeyValue']
const QUERIES = {
  fetch: '',
  fetchPartition: '',
  fetchTopics: 'topics={topic}',
  stream: 'from=earliest',
  streamTopics: 'from=earliest&topics={topic}',
  search: 'contains=x&limit=1000',
  fetchBatches: 'from=0',
  getRecordValue: '',
  listRecordKeys: 'limit=1000',
  getKeyValue: '',
  poll: 'wait=10s',
  receive: 'limit=1000&wait=10s',
  getQueueRecords: 'state=leased&limit=1000',
}
const READS = dataEndpoints.filter(({ id, method }) => method === 'GET' || id in QUERIES)

let nameCount = 0

/** Creates a topic with `count` records, or with one value of their size. Returns its name and its leader. */
async function createTopic({ call }: Stage, count: number, isOneValue: boolean) {
  const topic = `t${nameCount++}`
  const created = await call(1, 'PUT', `topics/${topic}`, { partitions: 1, config: { keyIndex: 'on' } })
  const values = isOneValue ? [VALUE.repeat(count)] : Array(count).fill(VALUE)
  const records = values.map((value, n) => ({ key: `k${n}`, value }))
  for (let n = 0; n < records.length; n += 100)
    await call(1, 'POST', `topics/${topic}/records`, records.slice(n, n + 100))
  return { topic, leader: (await created.json()).partitions[0].leader }
}

/** Returns the name of a new group or queue that `leader` coordinates. */
async function createReader({ call }: Stage, id: string, topic: string, leader: number): Promise<string> {
  for (;;) {
    const name = `r${nameCount++}`
    const queue = `topics/${topic}/queues/${name}`
    const { headers } = await (id === 'poll'
      ? call(leader, 'PUT', `groups/${name}/members/m`, { topics: [topic] })
      : call(leader, 'PUT', queue, { from: 'earliest' }))
    if (headers.has('naru-leader')) continue
    if (id === 'getQueueRecords') await (await call(leader, 'POST', `${queue}/receive?${QUERIES.receive}`)).bytes()
    return name
  }
}

async function measure(stage: Stage, { id, method, path }: (typeof READS)[number], count: number): Promise<string> {
  const { topic, leader } = await createTopic(stage, count, VALUE_READS.includes(id))
  const setDelay = (peerRoundTripMs: number) => [1, 2, 3].forEach((n) => stage.cluster.host(n).set({ peerRoundTripMs }))
  const [direct, forwarded] = await Array.fromAsync([leader, 1 + (leader % 3)], async (entry) => {
    const name = /group|queue/.test(path) && (await createReader(stage, id, topic, leader))
    const names = { topic, group: name, queue: name, member: 'm', partition: 0, offset: 0, recordKey: 'k0' }
    const target = `${path}?${QUERIES[id]}`.replaceAll(/{(\w+)}/g, (_, key) => names[key])
    await Bun.sleep(ROUND_TRIP_MS)
    setDelay(ROUND_TRIP_MS)
    const [startMs, bytesBefore] = [performance.now(), stage.peerBytes]
    const response = await fetch(stage.urlOf(entry) + target, { method, headers: { accept: ACCEPTS[id] ?? '*/*' } })
    if (!response.ok) throw new Error(`${target}: ${await response.text()}`)
    let text = ''
    for await (const chunk of response.body!) {
      text += Buffer.from(chunk).toString('latin1')
      if (id in ACCEPTS && text.includes(`"k${count - 1}"`)) break
    }
    setDelay(0)
    return { ms: performance.now() - startMs, bytes: text.length, peerBytes: stage.peerBytes - bytesBefore }
  })
  const toKb = (bytes: number) => Math.round(bytes / 1_000)
  return `${Math.round((forwarded.ms - direct.ms) / ROUND_TRIP_MS)}; ${toKb(forwarded.peerBytes)} KB for ${toKb(forwarded.bytes)} KB`
}

export async function countRoundTrips(version: Version): Promise<void> {
  await using stage = await startStage(version, { peerRoundTripMs: 0 })
  console.log(`${version.name}: added round trips and bytes between brokers, for 1 and for 1,000 records`)
  for (const read of READS) {
    const cells = await Array.fromAsync([1, 1_000], (count) => measure(stage, read, count))
    console.log(`| ${read.id} | ${cells.join(' | ')} |`)
  }
}
