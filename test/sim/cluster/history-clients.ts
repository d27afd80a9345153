// Pages backwards through a topic that is written, resized and trimmed, each page on any broker.
//
//   H1  The pages return each record at most once, the records of a partition in order, and none from after the first page.
//   H2  They return every matching record before the first page's end that a later scan still returns.

import type { CursorEntry } from '../../../src/core/data/contracts/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildFetchRequest, buildProduceRequest } from '../../support/broker-rig.ts'
import { type PageRequest, readHistoryPage, readMatches } from '../../support/history-pages.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const TOPIC = 'history'
const KEYS = ['a', 'b', 'c', 'd', 'e']

interface Walk {
  readonly keys: PageRequest['keys']
  before?: readonly CursorEntry[] | null
  ends?: Map<number, number>
  /** The offsets that the pages have returned for each partition, newest first. */
  readonly offsets: Map<number, number[]>
}

export class HistoryClients {
  readonly clients: SimBrokerClient[]
  /** The number of paged records that were compared with a scan. */
  comparedCount = 0
  readonly #random: SimRandom
  /** The highest offset to which each partition may have been trimmed. */
  readonly #trims = new Map<number, number>()
  /** The walks that wait for their next step. */
  readonly #walks: Walk[] = []

  constructor(random: SimRandom) {
    this.#random = random
    const reader = { thinkMsMean: 50, step: (site: SimClientContext) => this.#step(site) }
    this.clients = [{ thinkMsMean: 100, step: (site) => this.#change(site) }, reader, reader]
  }

  async #change({ broker, ledger }: SimClientContext): Promise<void> {
    const random = this.#random
    ledger.checkedElsewhere.add(TOPIC)
    const topic = broker.image.topicNamed(TOPIC)
    if (topic === null) await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 3 })
    else if (random.chance(0.05)) {
      const { partition } = random.pick(topic.partitions)
      const offset = (this.#trims.get(partition) ?? 0) + random.int(1, 10)
      this.#trims.set(partition, offset)
      await broker.trim(TOPIC, partition, offset)
    } else if (topic.nextPartition < 8 && random.chance(0.03))
      await broker.submit({ kind: 'resize-topic', name: TOPIC, count: random.int(1, 3) })
    else {
      const session = await broker.openProduce(buildProduceRequest(TOPIC))
      if (!(session instanceof ProduceSession)) return
      addRecordsToSession(
        session,
        Array.from({ length: random.int(1, 12) }, () => ({ key: random.pick(KEYS), value: 'v' })),
      )
      await session.finish()
    }
  }

  async #step(site: SimClientContext): Promise<void> {
    const random = this.#random
    const walk = this.#walks.shift() ?? {
      keys: random.chance(0.3) ? null : new Set([random.pick(KEYS), random.pick(KEYS)]),
      offsets: new Map(),
    }
    const { keys, before } = walk
    if (before === null) return this.#compare(site, walk)
    const count = random.pick([1, 7, 40])
    const page = await readHistoryPage(site.broker, { topic: TOPIC, keys, count, before })
    this.#walks.push(walk)
    // A search that has skipped corrupt records says so, and is repeated after their repair.
    if (typeof page === 'string' || page.isTruncated || site.isDead) return
    walk.before = page.before
    walk.ends ??= new Map(page.until.map(({ partition, offset }) => [partition, offset]))
    assertGuarantee(page.records.length <= count, `H1: a page of ${count} has ${page.records.length} records`)
    for (const { partition, offset } of page.records.toReversed()) {
      const seen = walk.offsets.getOrInsert(partition, [])
      assertGuarantee(
        offset < (seen.at(-1) ?? walk.ends.get(partition) ?? 0),
        `H1: ${partition}:${offset} is out of order`,
      )
      seen.push(offset)
    }
  }

  async #compare(site: SimClientContext, walk: Walk): Promise<void> {
    const session = await site.broker.openFetch(buildFetchRequest(TOPIC, { until: { kind: 'latest' } }))
    const scanned = session instanceof FetchSession ? await readMatches(session, walk.keys) : null
    if (scanned === null || site.isDead) return void this.#walks.push(walk)
    for (const { partition, offset } of scanned) {
      // A trim that was not confirmed can be undone by a failover.
      if (offset >= (walk.ends!.get(partition) ?? 0) || offset < (this.#trims.get(partition) ?? 0)) continue
      assertGuarantee(walk.offsets.get(partition)?.includes(offset) === true, `H2: no page has ${partition}:${offset}`)
      this.comparedCount++
    }
  }
}
