// Checks the results topic of a queue when it is set, and creates it if it is missing.

import { hasFeature } from '../../../../core/cluster/metadata/index.ts'
import { type ControlPathDeps, problemResponse, topicCommandReplyToResponse } from '../../../http/index.ts'
import { Problem, refusalToProblem } from '../../../wire/index.ts'
import { submitTopicChange } from '../../../operations/index.ts'

/**
 * Resolves to an error response, or to null if the request can proceed. The caller must have been authorized to write to
 * the topic and, if it is missing, to create it.
 */
export async function prepareResultsTopic(
  path: ControlPathDeps,
  name: string,
  isDryRun: boolean,
): Promise<Response | null> {
  const { broker } = path
  // The queue service rejects the setting.
  if (!hasFeature(broker.image, 'jobResults')) return null
  const behind = broker.image.topicNamed(name)?.config.keyIndex === 'on' ? null : await broker.member.catchUp()
  if (behind !== null) return problemResponse(refusalToProblem(behind))
  const topic = broker.image.topicNamed(name)
  if (topic === null) {
    if (isDryRun) return null
    let reply = await submitTopicChange(broker, { kind: 'create-topic', name, config: { keyIndex: 'on' } })
    // The controller's defaults may archive topics, which an indexed topic does not allow.
    if (reply.kind === 'invalid-topic')
      reply = await submitTopicChange(broker, {
        kind: 'create-topic',
        name,
        config: { keyIndex: 'on', archive: 'off' },
      })
    return reply.kind === 'created' || reply.kind === 'exists' ? null : topicCommandReplyToResponse(path, reply)
  }
  if (topic.config.keyIndex === 'on') return null
  return problemResponse(Problem.at('/results', `topic "${name}" has no key index. Set its "keyIndex" to "on" first.`))
}
