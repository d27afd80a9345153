// Starts new groups at a time, while their topic is written. Each step runs on any broker.
//
//   A1  A group starts in each partition at the first record that was appended at or after its start time. It may
//       start earlier in a corrupt partition, because a lookup does not skip a batch whose time it cannot read.
//   A2  A later join with another start time moves no offset.

import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { appendedAtOf, baseOffsetOf, batchBytesOf, lastOffsetOf } from '../../../src/core/storage/record/index.ts'
import { addRecordsToSession, buildFetchRequest, buildProduceRequest } from '../../support/broker-rig.ts'
import { readMatches } from '../../support/history-pages.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterNemesis } from './nemesis.ts'

const TOPIC = 'start-times'
const PARTITIONS = 3
const GROUPS_MAX = 12

interface Trial {
  readonly group: string
  readonly startAtMs: number
  /** The batches that a scan has found before the first join. */
  readonly batches: readonly { partition: number; from: number; to: number; atMs: number }[]
  /** The offsets after the first join. */
  offsets?: string
}

export class StartTimeClients {
  readonly clients: SimBrokerClient[]
  /** The number of groups that have passed both checks. */
  checkedCount = 0
  nemesis: ClusterNemesis | null = null
  readonly #random: SimRandom
  #trial: Trial | null = null

  constructor(random: SimRandom) {
    this.#random = random
    this.clients = [
      { thinkMsMean: 100, step: (site) => this.#write(site) },
      { thinkMsMean: 200, step: (site) => (this.#trial === null ? this.#scan(site) : this.#join(site, this.#trial)) },
    ]
  }

  async #write({ broker, ledger }: SimClientContext): Promise<void> {
    ledger.checkedElsewhere.add(TOPIC)
    if (broker.image.topicNamed(TOPIC) === null)
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: PARTITIONS })
    const partition = this.#random.int(0, PARTITIONS - 1)
    const session = await broker.openProduce(buildProduceRequest(TOPIC, { partition }))
    if (!(session instanceof ProduceSession)) return
    addRecordsToSession(session, ['a', 'b'])
    await session.finish()
  }

  async #scan(site: SimClientContext): Promise<void> {
    if (this.checkedCount === GROUPS_MAX) return
    const session = await site.broker.openFetch(buildFetchRequest(TOPIC, { until: { kind: 'latest' } }))
    if (!(session instanceof FetchSession)) return
    const batches = []
    const scanned = await readMatches(session, null, ({ position: { reader }, bytes }) => {
      for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
        const [from, to] = [baseOffsetOf(bytes, at), lastOffsetOf(bytes, at) + 1]
        batches.push({ partition: reader.partition, from, to, atMs: reader.wallMsOf(appendedAtOf(bytes, at)) })
      }
    })
    if (scanned === null || batches.length === 0 || site.isDead) return
    const startAtMs = this.#random.pick(batches).atMs + this.#random.int(0, 1)
    this.#trial = { group: `timed-${this.checkedCount}`, startAtMs, batches }
  }

  async #join(site: SimClientContext, trial: Trial): Promise<void> {
    const { groups } = site.broker
    const { group } = trial
    const [member, startAtMs] = trial.offsets === undefined ? ['first', trial.startAtMs] : ['second', 0]
    if ((await groups.join({ group, member, topics: [TOPIC], startAtMs })).kind !== 'joined') return
    if (this.#random.chance(0.5)) await groups.leave(group, member)
    const described = await groups.describe(group)
    if (site.isDead || !('places' in described)) return
    const offsets = described.places.map(({ nextOffset }) => nextOffset)
    if (trial.offsets !== undefined) {
      assertGuarantee(offsets.join() === trial.offsets, `A2: ${group} moved from ${trial.offsets} to ${offsets.join()}`)
      this.checkedCount++
      this.#trial = null
      return
    }
    for (const { partition, from, to, atMs } of trial.batches) {
      const offset = offsets[partition] ?? NaN
      const mayBeEarly = this.nemesis?.hasCorrupted(described.places[0].topicId, partition) === true
      assertGuarantee(
        atMs < startAtMs ? to <= offset || mayBeEarly : offset <= from,
        `A1: ${group} starts at ${partition}:${offset} for the time ${startAtMs}, but ${from} was appended at ${atMs}`,
      )
    }
    trial.offsets = offsets.join()
  }
}
