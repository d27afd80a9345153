// Workload of a consumer that keeps a fetch session with each broker while leaders move. Partitions are assigned to it and
// revoked as in a rebalance, and its API key is revoked too. The invariants are:
//
//   F14  A session returns only its assigned partitions, and omits none that has unread records.
//   F15  A session returns nothing once its broker knows that its key has been revoked.

import type { Broker } from '../../../src/core/broker/index.ts'
import { isClusterActionAllowed } from '../../../src/core/foundation/access/index.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { generateApiKey, parseApiKey } from '../../../src/edge/auth/index.ts'
import { errorOf } from '../../edge/frontends/kafka/kafka-rig.ts'
import { decodeBatches } from '../../support/kafka/batches.ts'
import type { WireClient } from '../../support/kafka/wire-client.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

interface Reader {
  readonly client: WireClient
  readonly keyId: string | null
  /** The next offset of each assigned partition, and the one that the session has. */
  readonly assigned: Map<number, { offset: number; sent: number | null }>
  sessionId: number
  sessionEpoch: number
}

export class KafkaSessions {
  readonly #topic: string
  readonly #random: SimRandom
  readonly #hasKeys: boolean
  /** The readers without a request in flight. */
  readonly #readers = new Map<Broker, Reader>()

  constructor(topic: string, random: SimRandom, hasKeys: boolean) {
    this.#topic = topic
    this.#random = random
    this.#hasKeys = hasKeys
  }

  async step(broker: Broker, connect: () => WireClient): Promise<void> {
    const reader = this.#readers.get(broker) ?? (await this.#open(broker, connect()))
    this.#readers.delete(broker)
    if (reader === null) return
    const { keyId: id } = reader
    const isRevoked = id !== null && !broker.image.access.keys.has(id)
    await this.#fetch(reader, broker, isRevoked)
    if (id !== null && this.#random.chance(0.1))
      await broker.member.changeAccess({ kind: 'remove-key', by: adminOf(broker), id })
    this.#readers.set(broker, reader)
  }

  /** Closes the connections, and with them their sessions. */
  close(): void {
    for (const { client } of this.#readers.values()) client.close()
    this.#readers.clear()
  }

  async #open(broker: Broker, client: WireClient): Promise<Reader | null> {
    const reader = { client, keyId: null, assigned: new Map(), sessionId: 0, sessionEpoch: 0 }
    if (!this.#hasKeys) return reader
    const secret = generateApiKey((bytes) => this.#random.fill(bytes))
    const key = parseApiKey(secret)!
    const grants = [{ actions: ['read'], topics: [this.#topic] }] as const
    await broker.member.changeAccess({
      kind: 'create-key',
      by: adminOf(broker),
      ...key,
      name: `reader-${key.id}`,
      grants,
      expiresAt: null,
    })
    if (broker.image.access.keys.has(key.id) && (await client.authenticate(secret)).errorCode === 0)
      return { ...reader, keyId: key.id }
    client.close()
    return null
  }

  async #fetch(reader: Reader, broker: Broker, isRevoked: boolean): Promise<void> {
    const { client, assigned, sessionId } = reader
    const topic = this.#topic
    const moved = assigned.size === 0 || this.#random.chance(0.3) ? [this.#random.int(0, 1)] : []
    const forgotten = moved.filter((partition) => assigned.has(partition))
    for (const partition of moved) if (!assigned.delete(partition)) assigned.set(partition, { offset: 0, sent: null })
    const route = broker.route(broker.image.topicNamed(topic)!.id)
    const unread = [...assigned].filter(
      ([partition, { offset }]) => offset < (route?.replica(partition)?.readableEnd(true) ?? 0),
    )
    const partitions = [...assigned]
      .filter(([, { offset, sent }]) => offset !== sent)
      .map(([partition, position]) => ({
        partition,
        fetchOffset: (position.sent = position.offset),
        partitionMaxBytes: 500,
      }))
    const changes = { topics: [{ topic, partitions }], forgottenTopicsData: [{ topic, partitions: forgotten }] }
    const response = await client.send(
      'Fetch',
      { ...changes, sessionId, sessionEpoch: reader.sessionEpoch++, minBytes: 1, maxWaitMs: 50 },
      12,
    )
    assertGuarantee(!isRevoked, 'F15: a session has outlasted its key')
    const isEvicted = errorOf(response) === 'FETCH_SESSION_ID_NOT_FOUND'
    if (isSessionMemoryScarce() && (isEvicted || response.sessionId === 0)) {
      // As in KIP-227, the next request is a full one.
      Object.assign(reader, { sessionId: 0, sessionEpoch: 0 })
      for (const position of assigned.values()) position.sent = null
      if (isEvicted) return
    }
    assertGuarantee(response.errorCode === 0, `F14: a session got the error ${response.errorCode}`)
    reader.sessionId = response.sessionId
    const returned = new Map(
      response.responses.flatMap((one) => one.partitions).map((one) => [one.partitionIndex, one]),
    )
    for (const [partition, { records }] of returned) {
      const position = assigned.get(partition)
      assertGuarantee(position !== undefined, `F14: a session returned the revoked partition ${partition}`)
      position!.offset = decodeBatches(records, position!.offset).nextOffset
    }
    for (const [partition, { offset }] of unread) {
      const awaitsRepair = route?.replica(partition)?.isAvailable(offset) === false
      assertGuarantee(
        returned.has(partition) || awaitsRepair,
        `F14: a session omitted partition ${partition} at ${offset}`,
      )
    }
  }
}

/** Whether the budget is scaled down, so that a broker may refuse a session or end one that grows. */
export function isSessionMemoryScarce(): boolean {
  return limits.KAFKA_FETCH_SESSIONS_BYTES_MAX < 1 << 20
}

function adminOf({ image }: Broker): string {
  return `key:${[...image.access.keys.values()].find(({ grants }) => isClusterActionAllowed(grants, 'access'))?.id}`
}
