// A consumer that resumes from its last cursor on a random broker, and sometimes reads from the nearest replica. It
// reads only committed records, so no broker may reject its cursor as diverged or beyond the log end, even if that
// broker lags or has stale leader metadata.

import { type CursorEntry, lastReadEpoch } from '../../../src/core/data/contracts/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { buildFetchRequest, decodeBatchRecords } from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { CursorEpochChecker } from '../broker/cursor-check.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const TOPIC_NAMES = ['t', 'u', 'v', 'tx']

export class RoamingCursorReader implements SimBrokerClient {
  readonly #random: SimRandom
  readonly #cursors = new Map<string, readonly CursorEntry[]>()
  readonly #acknowledgedEnds: ReadonlyMap<string, number>

  /** `acknowledgedEnds` maps each partition to the offset after its last acknowledged record (see `ClusterLedger`). */
  constructor(random: SimRandom, acknowledgedEnds: ReadonlyMap<string, number>) {
    this.#acknowledgedEnds = acknowledgedEnds
    this.#random = random
  }

  async step(site: SimClientContext): Promise<void> {
    const random = this.#random
    const name = random.pick(TOPIC_NAMES)
    const entries = this.#cursors.get(name) ?? []
    const start = entries.length === 0 ? ({ kind: 'earliest' } as const) : ({ kind: 'cursor', entries } as const)
    const isNearest = random.chance(0.5)
    const acknowledged = new Map(this.#acknowledgedEnds)
    const session = await site.broker.openFetch(buildFetchRequest(name, { start, isNearest }))
    if (site.isDead) return
    if (!(session instanceof FetchSession)) return this.#refused(site, name, session.kind)
    const cursors = new CursorEpochChecker()
    for (let looks = random.int(1, 3); looks > 0; looks--) {
      for (;;) {
        const next = session.next(random.pick([1_000, 100_000]))
        const slice = next instanceof Promise ? await next : next
        if (slice === null || site.isDead) break
        const { reader: place, topic, offset } = slice.position
        site.ledger.know(topic)
        if (name !== 'tx') site.ledger.saw(topic.id, place.partition, decodeBatchRecords(slice.bytes, offset))
        cursors.advance(slice)
      }
      // Skip the check if the nearest replica may lag or an open transaction may hold back the last stable offset.
      if (!isNearest && name !== 'tx' && !site.isDead) checkCaughtUp(session, acknowledged)
      if ((await session.wait(site.broker.monotonicMs() + random.int(1, 20))) === 'closing' || site.isDead) return
      cursors.look(session)
    }
    const problem = session.positions.find((position) => position.problem !== null)?.problem ?? null
    session.close()
    if (problem !== null) return this.#refused(site, name, problem.kind)
    const placed = session.positions.filter(({ reader: place }) => place.isPositioned)
    this.#cursors.set(
      name,
      placed.map((position) => {
        const { topic, reader: place, offset } = position
        return { topicId: topic.id, partition: place.partition, offset, epoch: lastReadEpoch(position) }
      }),
    )
  }

  #refused(site: SimClientContext, name: string, kind: string): void {
    site.note(`cursor of ${name} ${kind}`)
    assertGuarantee(kind !== 'diverged' && kind !== 'beyond-end', `a cursor of ${name} was rejected: ${kind}`)
    // The topic was trimmed, deleted or recreated, so discard the cursor.
    if (kind !== 'loading' && kind !== 'not-leader') this.#cursors.delete(name)
  }
}

/** Checks invariant P12 if the session would report `caughtUp`. */
function checkCaughtUp(session: FetchSession, acknowledged: ReadonlyMap<string, number>): void {
  if (!session.isAtEnd || session.positions.some(({ problem }) => problem !== null)) return
  for (const { topic, reader: place, offset } of session.positions) {
    const end = acknowledged.get(`${topic.id}/${place.partition}`) ?? 0
    assertGuarantee(
      offset >= end,
      `P12: a read of ${topic.name}/${place.partition} reported caughtUp at offset ${offset}, below ${end}`,
    )
  }
}
