// Workload that sends debounced changes through any broker. It checks these invariants:
//
//   E1  Each acknowledged change is delivered, or a later change with its debounce id is.
//   E2  That delivery is not later than the maximum delay after the change, plus downtime.
//   E3  The changes of one debounce id are delivered in order, and none twice, even if requests are retried.
//
// To allow for exactly the downtime, a change is followed by a marker: an ordinary delayed record that is due just after
// the change's maximum delay. Both have the same partition and suffer the same outages, so the marker must come second.

import type { Broker } from '../../../src/core/broker/index.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { DelayedProduceSession } from '../../../src/core/services/schedules/index.ts'
import { buildProduceRequest } from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import { areRecordsDueSoon, readDeliveredValues, readPendingValues } from './schedule-clients.ts'

const TOPIC = 'debounced'
const CHANGES_PER_BURST_MAX = 8
const encoder = new TextEncoder()

interface Clocks {
  /** The latest time that any broker has had. */
  latestMs(): number
  /** False after a corrupt record, which can change the order of deliveries. */
  isOrdered(): boolean
}

function recordOf(text: string): RecordFieldSpans {
  const value = encoder.encode(text)
  return Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length })
}

/** Sends the changes of one debounce id at a time. A value is `change ID NUMBER` or `marker ID NUMBER`. */
class Debouncer implements SimBrokerClient {
  /** The number of the last acknowledged change of each debounce id. */
  readonly acknowledged = new Map<string, number>()
  readonly #name: string
  readonly #random: SimRandom
  readonly #clocks: Clocks
  /** Whether each change has its own id, which makes it safe to retry. */
  readonly #isRetrying: boolean
  #generation = 0
  #number = 0

  constructor(name: string, isRetrying: boolean, random: SimRandom, clocks: Clocks) {
    this.#name = name
    this.#isRetrying = isRetrying
    this.#random = random
    this.#clocks = clocks
  }

  async step(site: SimClientContext): Promise<void> {
    site.ledger.checkedElsewhere.add(TOPIC)
    if (site.broker.image.topicNamed(TOPIC) === null) {
      await site.broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 1 })
      return
    }
    const delayMs = this.#random.pick([0, 20, 200, 2_000])
    const delayMaxMs = delayMs + this.#random.pick([0, 30, 500])
    for (let left = this.#random.int(1, CHANGES_PER_BURST_MAX); left > 0 && !site.isDead; left--)
      if (!(await this.#change(site, delayMs, delayMaxMs))) return
  }

  async #change(site: SimClientContext, delayMs: number, delayMaxMs: number): Promise<boolean> {
    const session = await site.broker.schedules.open(buildProduceRequest(TOPIC))
    if (!(session instanceof DelayedProduceSession) || site.isDead) return false
    // A request without an id may be stored long after it has failed. Such a client continues with another debounce id.
    const id = `${this.#name}${this.#generation}`
    const number = this.#number
    if (!this.#isRetrying) this.#generation++
    const debounce = { id, deadline: session.nowMs + delayMaxMs }
    const ownId = this.#isRetrying ? `${id}.${number}` : null
    session.add(recordOf(`change ${id} ${number}`), ownId, session.nowMs + delayMs, delayMs, debounce)
    const { kind } = await session.finish()
    site.note(`debounces ${id} ${number}: ${kind}`)
    if (site.isDead || (kind !== 'kept-scheduled' && kind !== 'scheduled-ended')) return false
    if (!this.#isRetrying) this.#generation--
    this.acknowledged.set(id, this.#number++)
    // If the id has ended, the stored change is an earlier attempt, which may have had another maximum delay.
    if (kind === 'kept-scheduled' && this.#random.chance(0.4)) void this.#mark(site, `${id} ${number}`, delayMaxMs)
    return true
  }

  async #mark(site: SimClientContext, change: string, delayMaxMs: number): Promise<void> {
    const dueMs = this.#clocks.latestMs() + delayMaxMs + 1
    const session = await site.broker.schedules.open(buildProduceRequest(TOPIC))
    if (!(session instanceof DelayedProduceSession)) return
    session.add(recordOf(`marker ${change}`), null, dueMs)
    await session.finish()
  }
}

export class DebounceClients {
  readonly clients: readonly Debouncer[]
  readonly #clocks: Clocks

  constructor(random: SimRandom, clocks: Clocks) {
    this.#clocks = clocks
    this.clients = ['a', 'b', 'c'].map((name) => new Debouncer(name, name !== 'c', random, clocks))
  }

  areDueSoon(broker: Broker): Promise<boolean> {
    return areRecordsDueSoon(broker, TOPIC)
  }

  /** Checks the invariants at the end of the run. Resolves to false if the topic or the schedule cannot be read yet. */
  async check(brokers: readonly Broker[]): Promise<boolean> {
    // Records are pending only after a clock jump. They are read first, so that none is missed if it is delivered now.
    const pending = await Promise.all(brokers.map((broker) => readPendingValues(broker, TOPIC, Infinity)))
    const delivered = await readDeliveredValues(brokers[0], TOPIC)
    if (delivered === null || pending.includes(null)) return brokers[0].image.topicNamed(TOPIC) === null
    const isOrdered = this.#clocks.isOrdered()
    const latest = new Map<string, number>()
    const seen = new Set<string>()
    for (const [i, value] of [...delivered, ...pending.flatMap((values) => values!)].entries()) {
      const [kind, id, text] = value.split(' ')
      const [number, before] = [Number(text), latest.get(id) ?? -1]
      if (kind === 'change') latest.set(id, Math.max(before, number))
      if (i >= delivered.length) continue
      assertGuarantee(!seen.has(value), `E3: ${value} was delivered twice`)
      seen.add(value)
      if (!isOrdered) continue
      if (kind === 'change') assertGuarantee(number > before, `E3: ${value} was delivered after change ${before}`)
      else assertGuarantee(before >= number, `E2: change ${id} ${number} was not delivered within its maximum delay`)
    }
    for (const [id, number] of this.clients.flatMap(({ acknowledged }) => [...acknowledged]))
      assertGuarantee((latest.get(id) ?? -1) >= number, `E1: change ${id} ${number} was never delivered`)
    return true
  }
}
