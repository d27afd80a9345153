// Lists what an API key has set up that keeps working without it: push queues, schedules, webhook URLs and other keys.

import {
  type ControlPathDeps,
  type ControlRequestContext,
  fanOutToBrokers,
  isForwardedRequest,
} from '../../../http/index.ts'
import type { KeyResourcesView } from '../../../wire/index.ts'

/** Collects the resources of the key in the request's path. Each broker knows the queues and schedules that it coordinates. */
export async function listKeyResources(path: ControlPathDeps, call: ControlRequestContext): Promise<KeyResourcesView> {
  const { key } = call.address
  const principal = `key:${key}`
  const request = new Request(`http://broker/v1/keys/${encodeURIComponent(key)}/resources`)
  const others = isForwardedRequest(call) ? [] : await fanOutToBrokers<KeyResourcesView>(path, { ...call, request })
  const { image, queues } = path.broker
  const local = await queues.listPushQueuesSetBy(principal)
  const pushQueues = [...('kind' in local ? [] : local), ...others.flatMap(({ view }) => view?.pushQueues ?? [])]
  const { crons } = path.broker.schedules
  let unattributedSchedules = others.reduce((sum, { view }) => sum + (view?.unattributedSchedules ?? 0), 0)
  const own = await crons.list(({ setBy }) => {
    if (setBy === undefined) unattributedSchedules++
    return setBy === principal
  })
  const schedules = [...('kind' in own ? [] : own), ...others.flatMap(({ view }) => view?.schedules ?? [])]
  const webhooks = [...image.webhooks.all()].flatMap(({ topicId, name, createdBy, rotatedBy }) => {
    const topic = image.topicById(topicId)?.name
    return topic !== undefined && (createdBy === principal || rotatedBy === principal) ? [{ topic, name }] : []
  })
  const keys = [...image.access.keys.values()].filter(({ createdBy }) => createdBy === principal)
  const hasAllCoordinators = ![local, own, queues.otherCoordinators(), crons.otherCoordinators()].some(
    (one) => 'kind' in one,
  )
  return {
    pushQueues: sortBy(pushQueues, ({ topic, queue }) => `${topic}/${queue}`),
    webhooks: sortBy(webhooks, ({ topic, name }) => `${topic}/${name}`),
    keys: sortBy(keys, ({ id }) => id).map(({ id, name }) => ({ id, name })),
    ...(schedules.length > 0 && {
      schedules: sortBy(schedules, ({ name }) => name).map(({ topic, name }) => ({ topic, name })),
    }),
    ...(unattributedSchedules > 0 && { unattributedSchedules }),
    isComplete: hasAllCoordinators && others.every(({ view }) => view?.isComplete === true),
  }
}

function sortBy<Item>(items: Item[], nameOf: (item: Item) => string): Item[] {
  return items.sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1))
}
