// Health findings about the Kafka listener.

import type { ClusterImage } from '../cluster/metadata/index.ts'
import type { Broker } from '../broker/index.ts'
import { FINDINGS_PER_CODE_MAX, type HealthFinding } from './finding.ts'

/** Reports the live brokers that have no listener although another has one. */
export function missingListenerFindings(image: ClusterImage): HealthFinding[] {
  const live = [...image.liveBrokers()]
  const missing = live.filter(({ kafkaAddress }) => kafkaAddress === undefined)
  return (missing.length === live.length ? [] : missing).map(({ nodeId }) => ({
    code: 'kafka-listener-missing',
    subject: { broker: nodeId },
    what: `Broker ${nodeId} has no Kafka listener, but other brokers have one`,
  }))
}

export function keyOrderFindings(broker: Broker): HealthFinding[] {
  const risks = broker.throughput.keyOrder.list(broker.monotonicMs(), (name) => broker.image.topicNamed(name) !== null)
  return risks.slice(0, FINDINGS_PER_CODE_MAX).map(({ topic, cause }) => ({
    code: 'kafka-key-order',
    subject: { topic },
    what:
      cause === 'partitioners'
        ? `In the last hour, topic ${topic} received keyed records from both Kafka and HTTP clients`
        : `In the last hour, a Kafka client read records of topic ${topic} from before a resize`,
  }))
}
