// Finds the queue for which a schedule may skip an occurrence. Any other reader of the topic would miss that record.

import { hasFeature } from '../../../core/cluster/metadata/index.ts'
import { Problem, refusalToProblem } from '../../wire/index.ts'
import { type Broker, coreOf } from '../broker.ts'

export async function findOnlyQueue(broker: Broker, topic: string): Promise<string | Problem> {
  if (!hasFeature(broker.image, 'skippingSchedules'))
    return Problem.at('/ifWaiting', 'needs feature level 16. Upgrade every broker, and run `naru cluster upgrade`')
  const usage = broker.image.topicNamed(topic) && (await coreOf(broker).changes.survey.collectAll(topic))
  if (usage?.isComplete === false) return refusalToProblem({ kind: 'loading' })
  const readers = usage?.uses.filter(({ kind }) => kind === 'queue' || kind === 'group') ?? []
  if (readers.length === 1 && readers[0].kind === 'queue') return readers[0].name!
  return Problem.at(
    '/ifWaiting',
    readers.some(({ kind }) => kind === 'queue')
      ? `cannot be "skip", because topic "${topic}" has several readers, which would all miss a skipped record`
      : `cannot be "skip", because topic "${topic}" has no queue. Create the queue first`,
  )
}
