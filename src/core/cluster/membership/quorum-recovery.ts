// Turns the data folder of a stopped broker into a single-broker cluster after a majority of the voters is permanently
// lost.
//
// The cluster id is changed first, so that the broker is cut off from the old members before it can act without them.
// The metadata is replaced last, in one atomic step. If the recovery is interrupted between these steps, the broker
// waits for the old voters, which reject its new cluster id. The operator must then run the recovery again.

import { recoveredClusterId, topicIdFromRandomBytes } from '../../foundation/base/index.ts'
import {
  ClusterMachine,
  clusterRecordCodec,
  describeTopicRecoverability,
  ProducerIdPrefixAllocator,
  singleBrokerRecoveryRecords,
  type TopicRecoverability,
} from '../metadata/index.ts'
import type { LogContext } from '../../storage/log/index.ts'
import { InapplicableRecordError, createUnkeyedCodec, UnreadableRecordError } from '../../foundation/machine/index.ts'
import type { Random } from '../../foundation/ports/index.ts'
import { OfflineMetadata, StartupRefusedError } from '../raft-store/index.ts'
import { nodeIdOf, replicaIdOf } from '../raft/index.ts'
import { DataFolder } from '../../storage/volume/index.ts'
import { METADATA_FOLDER } from './metadata.ts'

export interface QuorumRecoveryReport {
  readonly nodeId: number
  readonly clusterId: string
  /** The id of the recovered cluster. Null in a dry run. */
  readonly newClusterId: string | null
  /** The voters before the recovery. */
  readonly voters: readonly number[]
  readonly removedBrokers: readonly number[]
  readonly topics: readonly TopicRecoverability[]
}

export interface QuorumRecoveryOptions {
  readonly context: LogContext
  readonly random: Random
  readonly isDryRun: boolean
  /** The files that list the old members. The recovery deletes them. */
  readonly peerFiles: readonly string[]
}

const CLUSTER_ID_LETTERS = 6

/**
 * Runs the recovery. The folder must have an identity and be locked. Rejects with `StartupRefusedError` or `StorageRefusal` if
 * it cannot be recovered.
 */
export async function recoverQuorum(options: QuorumRecoveryOptions): Promise<QuorumRecoveryReport> {
  const { context, random, isDryRun, peerFiles } = options
  const { disk, codec, events } = context
  const folder = await DataFolder.open({ disk, codec, random, events })
  const { clusterId, nodeId, directoryId } = folder.identity
  const metadata = await OfflineMetadata.open(METADATA_FOLDER, replicaIdOf(nodeId, directoryId), context)
  try {
    const machine = await loadMachine(metadata, nodeId, random)
    const image = machine.view()
    if (image.broker(nodeId)?.directoryId !== directoryId)
      throw new StartupRefusedError(
        `broker ${nodeId} is not a member of the cluster in this data directory: use another directory`,
      )
    const report = {
      nodeId,
      clusterId,
      newClusterId: isDryRun ? null : recoveredClusterId(clusterId, randomId(random).slice(0, CLUSTER_ID_LETTERS)),
      voters: metadata.voters.map(nodeIdOf),
      removedBrokers: [...image.brokers()].map((broker) => broker.nodeId).filter((id) => id !== nodeId),
      topics: describeTopicRecoverability(image, nodeId),
    }
    if (report.newClusterId === null) return report
    for (const record of singleBrokerRecoveryRecords(image, nodeId)) machine.apply(record)
    await folder.replaceClusterId(report.newClusterId)
    for (const name of peerFiles) disk.remove(name)
    await disk.syncFolder('')
    const codec = createUnkeyedCodec(clusterRecordCodec)
    await metadata.replaceAsSoleVoter(Iterator.from(machine.snapshot()).map((record) => codec.encode(record)))
    return report
  } finally {
    await metadata.close()
  }
}

async function loadMachine(metadata: OfflineMetadata, nodeId: number, random: Random): Promise<ClusterMachine> {
  // This state machine only applies records and decides no commands, so the topic defaults and id generators below are
  // never used.
  const machine = new ClusterMachine({
    nodeId,
    defaults: { partitions: 1, replicationFactor: 1, config: {} },
    newTopicId: () => randomId(random),
    producerIdPrefix: new ProducerIdPrefixAllocator(() => random.u32()),
  })
  const records = createUnkeyedCodec(clusterRecordCodec)
  try {
    await metadata.read((record) => void machine.apply(records.decode(record)))
  } catch (error) {
    if (!(error instanceof UnreadableRecordError || error instanceof InapplicableRecordError)) throw error
    throw new StartupRefusedError(
      `the metadata cannot be read: ${error.message}; use the newest version of naru that has run on this folder`,
    )
  }
  return machine
}

function randomId(random: Random): ReturnType<typeof topicIdFromRandomBytes> {
  const bytes = new Uint8Array(20)
  random.fill(bytes)
  return topicIdFromRandomBytes(bytes)
}
