// Workload of three outbox relays that send overlapping runs of rows with idempotency keys, through any broker, while the
// topic's partitions change. The invariants are:
//
//   O1  Every response gives the same position for a row.
//   O2  The topic contains each row once, at that position.

import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const TOPIC = 'outbox'
const PARTITIONS_MAX = 6
/** Longer than any clock step. */
const WINDOW_MS = 7 * 86_400_000
const FINISH_ATTEMPTS_MAX = 300

export class RelayClients {
  readonly clients: readonly SimBrokerClient[] = Array.from({ length: 3 }, () => ({ step: (site) => this.#step(site) }))
  readonly #random: SimRandom
  /** The acknowledged position of each row, as `partition.offset`. */
  readonly #positions: string[] = []
  #sentCount = 0
  #finishAttempts = 0

  constructor(random: SimRandom) {
    this.#random = random
  }

  async #step({ broker, ledger }: SimClientContext): Promise<void> {
    const random = this.#random
    const name = TOPIC
    ledger.checkedElsewhere.add(name)
    const topic = broker.image.topicNamed(name)
    if (topic === null) {
      await broker.submit({
        kind: 'create-topic',
        name,
        partitions: 1,
        config: { idempotencyMs: WINDOW_MS },
      })
      return
    }
    if (topic.nextPartition < PARTITIONS_MAX && random.chance(0.1)) {
      const changes = [
        { kind: 'add-partitions', name, count: topic.partitions.length + 1 },
        { kind: 'resize-topic', name, count: random.int(1, 2) },
        { kind: 'retire-partition', name, partition: topic.nextPartition - 1, afterMs: WINDOW_MS },
      ] as const
      void broker.submit(random.pick(changes))
    }
    const next = this.#positions.length
    await this.#send(broker, Math.max(0, next - random.int(0, 5)), next + random.int(1, 4))
  }

  async #send(broker: Broker, from: number, to: number): Promise<boolean> {
    const session = await broker.openProduce(buildProduceRequest(TOPIC))
    if (!(session instanceof ProduceSession)) return false
    this.#sentCount = Math.max(this.#sentCount, to)
    for (let row = from; row < to; row++)
      addRecordsToSession(session, [
        { value: `${row}`, idempotencyKey: `${row}`, ...(row % 2 === 0 && { key: `k${row % 5}` }) },
      ])
    const { refusal, deduplicated } = await session.finish()
    assertGuarantee(refusal?.kind !== 'key-conflict', 'O1: a repeat was rejected as a conflict')
    if (refusal !== null) return false
    for (const { record, partition, offset } of deduplicated!.records!) {
      const position = `${partition}.${offset}`
      const first = (this.#positions[from + record] ??= position)
      assertGuarantee(first === position, `O1: row ${from + record} was acknowledged at ${first} and at ${position}`)
    }
    return true
  }

  /** Sends all rows again and compares the topic with the responses. Resolves to false if it must be called again. */
  async finish(broker: Broker): Promise<boolean> {
    if (this.#sentCount === 0) return true
    assertGuarantee(this.#finishAttempts++ < FINISH_ATTEMPTS_MAX, 'O2: some rows cannot be stored or read')
    if (!(await this.#send(broker, 0, this.#sentCount))) return false
    const session = await broker.openFetch(buildFetchRequest(TOPIC))
    if (!(session instanceof FetchSession)) return false
    let count = 0
    do {
      for (const [partition, records] of await drainFetchSession(session)) {
        count += records.length
        for (const { value, offset } of records)
          assertGuarantee(
            this.#positions[Number(value)] === `${partition}.${offset}`,
            `O2: row ${value} is also at ${partition}.${offset}`,
          )
      }
    } while ((await session.wait(broker.monotonicMs() + 300)) === 'advanced')
    session.close()
    return count === this.#sentCount
  }
}
