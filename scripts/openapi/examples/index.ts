// One example request and response for each HTTP operation in the OpenAPI document. Functions return the examples, so
// that they are built only when the document is requested. test/conformance/admin/reference.test.ts validates them
// against the schemas and replays the standalone examples against a broker.

import { accessExamples } from './access.ts'
import { groupDeletionExamples, groupExamples } from './groups.ts'
import { monitoringExamples } from './monitoring.ts'
import type { Examples } from './operation-example.ts'
import { queueExamples } from './queues.ts'
import { recordExamples } from './records.ts'
import { scheduleExamples } from './schedules.ts'
import { topicChangeExamples, topicCreationExamples, topicDescriptionExamples } from './topics.ts'
import { atomicProduceExamples, transactionExamples } from './transactions.ts'
import { webhookExamples } from './webhooks.ts'

export { clusterExamples } from './cluster.ts'
export { BINARY_BODY_PLACEHOLDER, type OperationExample } from './operation-example.ts'

/** Examples by operation id. They form one session with a standalone broker, so their order matters. */
export function standaloneBrokerExamples(): Examples {
  return {
    ...topicCreationExamples(),
    ...recordExamples(),
    ...topicDescriptionExamples(),
    ...groupExamples(),
    ...transactionExamples(),
    ...groupDeletionExamples(),
    ...atomicProduceExamples(),
    ...queueExamples(),
    ...scheduleExamples(),
    ...webhookExamples(),
    ...topicChangeExamples(),
    ...accessExamples(),
    ...monitoringExamples(),
  }
}
