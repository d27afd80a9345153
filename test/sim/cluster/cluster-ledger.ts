// The guarantee ledger for a cluster. Unlike the standalone ledger, it treats only `acks=all` responses as durable.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import type { ProduceRequest } from '../../../src/core/data/produce/index.ts'
import type { DecodedTestRecord } from '../../support/broker-rig.ts'
import { GuaranteeLedger } from '../broker/ledger.ts'
import type { ReplicationInvariantChecker } from './replication-checker.ts'

export class ClusterLedger extends GuaranteeLedger {
  /** By "<topic id>/<partition>": the offset after the last acknowledged record. */
  readonly acknowledgedEnds = new Map<string, number>()
  readonly #watch: ReplicationInvariantChecker

  constructor(watch: ReplicationInvariantChecker) {
    super()
    this.#watch = watch
  }

  /** Returns true only for `acks=all`, because records that only the leader has synced may be lost with the leader. */
  override isPromised(acks: ProduceRequest['acks']): boolean {
    return acks === 'all'
  }

  override kept(...[entries, topic, places]: Parameters<GuaranteeLedger['kept']>): void {
    super.kept(entries, topic, places)
    for (const { partition, lastOffset } of places) {
      const key = `${topic.id}/${partition}`
      this.acknowledgedEnds.set(key, Math.max(this.acknowledgedEnds.get(key) ?? 0, lastOffset + 1))
    }
  }

  override saw(topicId: TopicId, partition: number, records: readonly DecodedTestRecord[]): void {
    super.saw(topicId, partition, records)
    const last = records.at(-1)
    if (last !== undefined) this.#watch.read(topicId, partition, last.offset + 1)
  }
}
