// Sends the example of every operation while all leaders and coordinators move. None may fail.

import openapi from '../../../openapi/openapi.json'
import { CLUSTER_REQUESTS } from '../../../scripts/generators/openapi/examples/cluster-requests.ts'
import { ExampleSession } from '../../../scripts/generators/openapi/examples/example-session.ts'
import { STANDALONE_REQUESTS } from '../../../scripts/generators/openapi/examples/standalone-requests.ts'
import { ServedCluster } from './served-cluster.ts'

/** The operations that meet no move, by the reason. */
export const UNMOVED_OPERATIONS = {
  'They make the moves': 'movePartitionLeader reassignPartition cancelReassignment drainBroker undrainBroker',
  'They use only the controller, and need an admin key or a fourth broker':
    'putAccess createKey getKey listKeyResources checkAccess alterKey rotateKey removeKey createTicket addVoter removeVoter',
  'They follow a failure, or fill a new cluster':
    'replaceBroker forgetBroker recoverPartition restoreBackupMetadata restoreBackupBatches restoreArchive',
  'A backup holds its cut at one leader, and starts again after a move': 'readBackupBatches',
  'They need an archive': 'getArchive verifyArchive',
}

const unmoved = Object.values(UNMOVED_OPERATIONS).flatMap((ids) => ids.split(' '))
const { deleteTopic, ...earlier } = STANDALONE_REQUESTS
export const MOVED_REQUESTS = Object.entries({
  ...earlier,
  ...CLUSTER_REQUESTS,
  // Its own preparation would leave the topic with too few replicas to move. This one only names the topic's id.
  verifyTopic: {
    ...CLUSTER_REQUESTS.verifyTopic,
    before: [['createTopic', { parameters: { topic: 'orders' }, body: {} }]],
  },
  deleteTopic,
}).filter(([id]) => !unmoved.includes(id))

/** A move takes about this long, from the hold until the coordinators have loaded. */
const MOVE_MS = 25
const RESPONSE_MS_MAX = 3_000

/** Returns the failures. The seed selects the broker of each request, and its moment in the move. */
export async function runEveryOperation(seed: number, print?: (line: string) => void): Promise<string[]> {
  const pushSender = () => ({
    check: async () => null,
    send: async () => ({ kind: 'response', status: 204, retryAfterMs: null }),
  })
  const cluster = new ServedCluster(seed, { pushSender, print })
  const { sim, random } = cluster
  const session = new ExampleSession(openapi.paths, (path, init) => cluster.pick().open(path, init))
  const drain = (nodeId: number, drains: string) =>
    cluster.frontOf(1).broker.member.operate({ kind: 'drain-broker', nodeId, drains } as never)
  Object.assign(sim.links.times, { delayMsMin: 1, delayMsMean: 1 })
  for (const broker of sim.brokers) broker.extraSyncMs = 3
  for (const nodeId of [2, 3]) sim.finish(drain(nodeId, 'leaders'))
  const failures: string[] = []
  for (const [n, [id, { before = [], parameters, body }]] of MOVED_REQUESTS.entries()) {
    const note = (error: Error): void => void failures.push(error.message)
    const [from, to] = [1 + (n % 3), 1 + ((n + 1) % 3)]
    for (const preparation of before) sim.finish(session.send(...preparation).catch(note))
    sim.finish(drain(to, 'none'))
    sim.say(`${id} meets a move from ${from} to ${to}`)
    const sent = sim.sleep(random.int(0, MOVE_MS)).then(() => session.send(id, { parameters, body }))
    let isDone = false
    void Promise.all([drain(from, 'leaders'), sent.catch(note)]).then(() => (isDone = true))
    // Some handlers yield to the real event loop.
    for (const endMs = sim.world.now + RESPONSE_MS_MAX; !isDone && sim.world.now < endMs; sim.pass(MOVE_MS))
      await new Promise(setImmediate)
    if (!isDone) failures.push(`${id} got no response`)
    sim.pass(MOVE_MS)
  }
  return [...failures, sim.outcome().failure ?? []].flat()
}
