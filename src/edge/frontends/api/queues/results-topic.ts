// Checks the results topic of a queue when it is set, and creates it if it is missing.

import { hasFeature } from '../../../../core/cluster/metadata/index.ts'
import { type ControlPathDeps, problemResponse, topicCommandReplyToResponse } from '../../../http/index.ts'
import { Problem, refusalToProblem } from '../../../wire/index.ts'
import { type ChangeRequest, changeTopic, type Effect } from '../../../operations/index.ts'

/**
 * Resolves to an error response, or to the effects if the request can proceed. The caller must have been authorized to write to
 * the topic and, if it is missing, to create it.
 */
export async function prepareResultsTopic(
  path: ControlPathDeps,
  name: string,
  { caller, isDryRun }: ChangeRequest,
): Promise<Response | Effect[]> {
  const { broker } = path
  // The queue service rejects the setting.
  if (!hasFeature(broker.image, 'jobResults')) return []
  const behind = broker.image.topicNamed(name)?.config.keyIndex === 'on' ? null : await broker.member.catchUp()
  if (behind !== null) return problemResponse(refusalToProblem(behind))
  const topic = broker.image.topicNamed(name)
  if (topic === null) {
    const create = (config: Record<string, string>): ReturnType<typeof changeTopic> =>
      changeTopic(broker, { caller, isDryRun, topic: name }, { kind: 'create-topic', name, config })
    const first = await create({ keyIndex: 'on' })
    // The controller's defaults may archive topics, which an indexed topic does not allow.
    const { reply, effects } =
      first.reply.kind === 'invalid-topic' ? await create({ keyIndex: 'on', archive: 'off' }) : first
    if (reply.kind === 'created' && !isDryRun) caller.onTopicCreated?.(name)
    const harmful = effects.filter(({ kind, subject }) => kind !== 'note' && subject.kind !== 'topic')
    return reply.kind === 'created' || reply.kind === 'exists' ? harmful : topicCommandReplyToResponse(path, reply)
  }
  if (topic.config.keyIndex === 'on') return []
  return problemResponse(Problem.at('/results', `topic "${name}" has no key index. Set its "keyIndex" to "on" first.`))
}
