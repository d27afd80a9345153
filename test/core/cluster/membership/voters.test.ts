// Tests when brokers are added to and removed from the Raft voter set.

import { expect, test } from 'bun:test'
import type { MetadataService } from '../../../../src/core/cluster/membership/metadata.ts'
import { Timers } from '../../../../src/core/foundation/timers/timers.ts'
import { VoterManager } from '../../../../src/core/cluster/membership/voters.ts'
import { replicaIdOf } from '../../../../src/core/cluster/raft/index.ts'
import { SimClock } from '../../../sim/clock.ts'

const events = { info: () => {}, warn: () => {}, error: () => {} }
const DIRECTORY = 'd'

/**
 * Creates a quorum that accepts every voter change. `registered` maps the node id of each live broker to its broker
 * epoch.
 */
function createQuorum(registered: Map<number, number>): VoterManager {
  let voters = [replicaIdOf(1, DIRECTORY)]
  const image = {
    broker: (nodeId: number) => ({ nodeId, brokerEpoch: registered.get(nodeId), directoryId: DIRECTORY }),
    brokers: () =>
      [...registered].map(([nodeId, brokerEpoch]) => ({ nodeId, brokerEpoch, rack: null, isFenced: false })),
  }
  const quorum = {
    get raft() {
      return { voters }
    },
    changeMembership({ kind, replica }: { kind: 'add' | 'remove'; replica: (typeof voters)[number] }) {
      voters = kind === 'add' ? [...voters, replica] : voters.filter((voter) => voter !== replica)
      return { kind: 'proposed', index: 1 }
    },
  }
  const metadata = { isController: true, image, quorum, reached: () => Promise.resolve() }
  return new VoterManager(metadata as unknown as MetadataService, new Timers(new SimClock()), events)
}

async function growVoters(quorum: VoterManager): Promise<readonly number[]> {
  for (let i = 0; i < 5; i++) await quorum.grow()
  return quorum.voters
}

test('if an operator removes a voter, the controller does not make that broker a voter again until it restarts', async () => {
  const registered = new Map([1, 2, 3, 4, 5].map((nodeId) => [nodeId, nodeId]))
  const quorum = createQuorum(registered)
  expect(await growVoters(quorum)).toEqual([1, 2, 3, 4, 5])
  await quorum.decide({ kind: 'remove-voter', nodeId: 2 })
  expect(await growVoters(quorum)).toEqual([1, 3, 4, 5])
  registered.set(6, 6)
  expect(await growVoters(quorum)).toEqual([1, 3, 4, 5, 6])
  await quorum.decide({ kind: 'remove-voter', nodeId: 6 })
  registered.set(2, 7)
  expect(await growVoters(quorum)).toEqual([1, 3, 4, 5, 2])
})

test('if an operator adds a voter, the controller keeps it until the number of brokers changes', async () => {
  const registered = new Map([1, 2, 3, 4].map((nodeId) => [nodeId, nodeId]))
  const quorum = createQuorum(registered)
  expect(await growVoters(quorum)).toEqual([1, 2, 3])
  await quorum.decide({ kind: 'add-voter', nodeId: 4 })
  expect(await growVoters(quorum)).toEqual([1, 2, 3, 4])
  await quorum.decide({ kind: 'remove-voter', nodeId: 4 })
  await quorum.decide({ kind: 'remove-voter', nodeId: 3 })
  for (const nodeId of [3, 4]) registered.delete(nodeId)
  expect(await growVoters(quorum)).toEqual([1])
})
