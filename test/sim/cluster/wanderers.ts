// A consumer that resumes from its last cursor on a random broker, and sometimes reads from the nearest replica. It
// reads only committed records, so no broker may reject its cursor as diverged or beyond the log end, even if that
// broker lags or has stale leader metadata.

import { type CursorEntry, epochBehind } from '../../../src/core/contracts/index.ts'
import { FetchSession } from '../../../src/core/fetch/index.ts'
import { fetchRequest, recordsIn } from '../../support/broker-rig.ts'
import type { Client, Site } from '../broker/clients.ts'
import { CursorCheck } from '../broker/cursor-check.ts'
import { demand } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const NAMES = ['t', 'u', 'v', 'tx']

export class Wanderer implements Client {
  readonly #random: SimRandom
  readonly #cursors = new Map<string, readonly CursorEntry[]>()
  readonly #acknowledgedEnds: ReadonlyMap<string, number>

  /** `acknowledgedEnds` maps each partition to the offset after its last acknowledged record (see `ClusterLedger`). */
  constructor(random: SimRandom, acknowledgedEnds: ReadonlyMap<string, number>) {
    this.#acknowledgedEnds = acknowledgedEnds
    this.#random = random
  }

  async step(site: Site): Promise<void> {
    const random = this.#random
    const name = random.pick(NAMES)
    const entries = this.#cursors.get(name) ?? []
    const start = entries.length === 0 ? ({ kind: 'earliest' } as const) : ({ kind: 'cursor', entries } as const)
    const isNearest = random.chance(0.5)
    const acknowledged = new Map(this.#acknowledgedEnds)
    const session = await site.broker.openFetch(fetchRequest(name, { start, isNearest }))
    if (site.isDead) return
    if (!(session instanceof FetchSession)) return this.#refused(site, name, session.kind)
    const cursors = new CursorCheck()
    for (let looks = random.int(1, 3); looks > 0; looks--) {
      for (;;) {
        const next = session.next(random.pick([1_000, 100_000]))
        const slice = next instanceof Promise ? await next : next
        if (slice === null || site.isDead) break
        const { place, topic, offset } = slice.position
        site.ledger.know(topic)
        if (name !== 'tx') site.ledger.saw(topic.id, place.partition, recordsIn(slice.bytes, offset))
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
    const placed = session.positions.filter(({ place }) => place.isPlaced)
    this.#cursors.set(
      name,
      placed.map((position) => {
        const { topic, place, offset } = position
        return { topicId: topic.id, partition: place.partition, offset, epoch: epochBehind(position) }
      }),
    )
  }

  #refused(site: Site, name: string, kind: string): void {
    site.note(`cursor of ${name} ${kind}`)
    demand(kind !== 'diverged' && kind !== 'beyond-end', `a cursor of ${name} is refused: ${kind}`)
    // The topic was trimmed, deleted or recreated, so discard the cursor.
    if (kind !== 'loading' && kind !== 'not-leader') this.#cursors.delete(name)
  }
}

/** Checks invariant P12 if the session would report `caughtUp`. */
function checkCaughtUp(session: FetchSession, acknowledged: ReadonlyMap<string, number>): void {
  if (!session.isAtEnd || session.positions.some(({ problem }) => problem !== null)) return
  for (const { topic, place, offset } of session.positions) {
    const end = acknowledged.get(`${topic.id}/${place.partition}`) ?? 0
    demand(offset >= end, `P12: a read of ${topic.name}/${place.partition} is caught up at ${offset}, below ${end}`)
  }
}
