// A corrupt replica may hold the only intact copy of other batches, so it must be kept until its leader is verified.

import { expect, test } from 'bun:test'
import { SimRandom } from '../random.ts'
import { ClusterSimulation } from './cluster.ts'
import { corruptEveryReplica } from './scattered-corruption.ts'
import { LastingCutScenario, PROBE_TOPIC } from './lasting-cuts.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

test('a broker that has stopped its repairs does not replace a corrupt replica', () => {
  const swarm = generateClusterSwarmConfig(1)
  const shape = { ...swarm.shape, isJournaled: false, isLazy: false }
  const log: string[] = []
  const cluster = new ClusterSimulation(
    { ...swarm, brokers: 3, racks: [], shape, hasKeys: false },
    { print: (line) => log.push(line) },
  )
  cluster.form()
  const probes = new LastingCutScenario(cluster)
  probes.prepare()
  const { broker, parts } = cluster.brokers[2].life!
  const topic = cluster.image!.topicNamed(PROBE_TOPIC)!
  const image = topic.partitions.find(({ leader }) => leader === 1)!
  for (let i = 0; i < 5; i++) cluster.finish(probes.write(broker!, image.partition))
  const replica = parts!.replicas.localPartition(topic.id, image.partition)!

  // A stopping broker follows the metadata for a while after this step.
  broker!.repairs.close()
  expect(corruptEveryReplica(cluster, new SimRandom(1, 'corruption'), topic, image)).toBe(true)
  cluster.finish(replica.live.verify(0))
  cluster.until('the replica leaves the ISR', 10_000, () => !replica.image!.isr.includes(3))
  cluster.pass(1_000)
  expect(log.filter((line) => line.includes('3 replica-renewing'))).toEqual([])
})
