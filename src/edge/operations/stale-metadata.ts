// Keeps a broker whose metadata lags from returning a final error about a topic that has already changed. Requests use
// the local metadata, and only those that fail pay for a round trip to the controller.

import type { ClusterImage } from '../../core/cluster/metadata/index.ts'
import { Problem, type ProblemCode, refusalToProblem } from '../wire/index.ts'
import type { RequestAuthenticator } from '../auth/index.ts'
import type { Broker } from './broker.ts'

/** The errors that creating, growing or reconfiguring a topic can end. Clients do not retry them. */
const TOPIC_ERROR_CODES: ReadonlySet<ProblemCode> = new Set(['unknown-topic', 'unknown-partition', 'key-index-off'])

export const TOPIC_CHANGED = new Problem(
  'no-leader',
  'The topic was just created or changed. The request had no effect. Retry shortly.',
)

/** Whether `problem` must be confirmed with `confirmTopicError` before it is returned. */
export function isTopicError(broker: Broker, problem: Problem): boolean {
  return !broker.isStandalone && TOPIC_ERROR_CODES.has(problem.code) && problem.outcome === 'none'
}

/**
 * Checks an error against the latest metadata. `used` is the metadata at the start of the request. Resolves to
 * `problem` if it holds, and otherwise to a retryable error.
 */
export async function confirmTopicError(broker: Broker, used: ClusterImage, problem: Problem): Promise<Problem> {
  if ((await broker.member.catchUp()) !== null) return refusalToProblem({ kind: 'no-controller' })
  const { topic } = problem.numbers
  if (typeof topic !== 'string') return problem
  const [old, latest] = [used.topicNamed(topic), broker.image.topicNamed(topic)]
  if (latest === null) return problem
  const isSame =
    old?.id === latest.id &&
    old.nextPartition === latest.nextPartition &&
    old.config.keyIndex === latest.config.keyIndex
  return isSame ? problem : TOPIC_CHANGED
}

/** Refreshes the metadata unless `holds` is true already, and resolves to its latest result. Concurrent calls share a round trip. */
export async function confirmMetadata(
  broker: Pick<Broker, 'isStandalone'>,
  gate: RequestAuthenticator,
  holds: () => boolean,
): Promise<boolean> {
  if (holds()) return true
  if (!broker.isStandalone) await gate.awaitLatestAccess()
  return holds()
}
