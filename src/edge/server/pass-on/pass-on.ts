// Decides which requests another broker must handle, and tracks the forwarded requests in flight. At feature levels
// with remote partition access, produce and fetch handlers contact the partition leaders directly, and only requests
// about partition status and coordinator state are forwarded. At lower levels, produce and fetch requests are forwarded
// too.
//
// The client receives the leader's response with a `Naru-Leader` header, so that it can connect there directly. A
// request is forwarded at most once: a broker that receives a forwarded request and is not the leader returns an error.

import type { Broker } from '../../../core/broker/index.ts'
import type { Caller } from '../../auth/index.ts'
import { Problem, problemOf } from '../../wire/index.ts'
import { problemOfGroup } from '../../api/groups/index.ts'
import { problemOfQueue } from '../../api/queues/index.ts'
import { problemOfSchedule } from '../../api/schedules/index.ts'
import {
  type Address,
  type Leader,
  problemAnswer,
  problemIn,
  type Call,
  type HeaderBag,
  PASSED_ON,
  TOPIC_CREATED,
} from '../../http/index.ts'
import { withoutTicket } from '../door/authorise.ts'
import type { Route } from '../route.ts'
import { Passage, type PassageContext } from './passage.ts'

const GROUPS_TOPIC = '__groups'
const QUEUES_TOPIC = '__queues'
const SCHEDULES_TOPIC = '__schedules'

/** Kinds of routes that the receiving broker handles by contacting the partition leaders. */
const THROUGH_PLACES: ReadonlySet<Leader> = new Set<Leader>(['topic', 'partition', 'topics', 'topic-view'])

export class PassOn {
  readonly #broker: Broker
  readonly #context: PassageContext
  readonly #underWay = new Set<Passage>()

  constructor(broker: Broker, context: PassageContext) {
    this.#broker = broker
    this.#context = context
  }

  /**
   * Returns the call to handle locally, or the response if the request was forwarded or rejected. Metadata reads
   * reflect every change that any broker acknowledged before the request, such as a topic just created through another
   * broker.
   */
  answer(route: Route, address: Address, call: Call): Call | Promise<Response | Call> {
    const { leader } = route
    if (leader === 'any') return call
    if (leader === 'group') return this.#ofGroup(route, address, call)
    if (leader === 'queue') return this.#ofQueue(route, address, call)
    if (leader === 'scheduled') return this.#ofScheduled(address, call)
    if (leader === 'schedule') return this.#ofSchedule(route, address, call)
    const topics = topicsOf(leader, address, call)
    if (topics === null) return call
    // Fast path for almost every produce and fetch request, with no asynchronous step.
    if (!isOfMetadata(route) && this.#isThroughPlaces(route) && this.#knows(topics)) return call
    return this.#ofTopics(route, address, call, topics)
  }

  async #ofTopics(route: Route, address: Address, call: Call, topics: readonly string[]): Promise<Response | Call> {
    const broker = this.#broker
    const isTold = isOfMetadata(route)
    if (isTold || !this.#knows(topics)) {
      const refusal = await broker.member.catchUp()
      if (refusal !== null) return problemAnswer(problemOf(refusal))
    }
    // The handler creates a missing topic after it has validated the body.
    if (this.#isThroughPlaces(route)) return call
    let asked = call
    if (route.createsTopic === true && broker.autoCreates && !this.#knows(topics)) {
      // If the topic is rejected for another reason, the produce handler reports the error.
      const made = await broker.submit({ kind: 'create-topic', name: address.topic, isAuto: true })
      if (made.kind === 'no-controller' || made.kind === 'unknown-outcome') return problemAnswer(problemOf(made))
      if (made.kind === 'created') asked = { ...call, headers: { ...call.headers, [PASSED_ON]: TOPIC_CREATED } }
    }
    const other = broker.elsewhere(topics, address.partition)
    if (other === null) return asked
    if (other.kind !== 'not-leader' || other.leader === null) return isTold ? asked : problemAnswer(problemOf(other))
    if (call.headers[PASSED_ON] !== undefined) return problemAnswer(problemOf(other))
    const { address: url } = other.leader
    const { partition } = address
    return this.#send(asked, url, () => leaderUrl(broker.elsewhere(topics, partition)) === url)
  }

  /**
   * Post-processes a local response. An `unknown-topic` error is checked against the latest metadata. Any other
   * response gets a `Naru-Leader` header if one other broker leads all requested partitions.
   */
  answered(route: Route, address: Address, call: Call, response: Response): Response | Promise<Response> {
    const topics = this.#isThroughPlaces(route) ? topicsOf(route.leader, address, call) : null
    if (topics === null) return response
    const problem = problemIn(response)
    if (problem?.code === 'unknown-topic' && problem.outcome === 'none') return this.#denied(topics, response)
    const other = this.#broker.elsewhere(topics, address.partition)
    if (other?.kind === 'not-leader' && other.leader !== null) response.headers.set('naru-leader', other.leader.address)
    return response
  }

  /**
   * Confirms an `unknown-topic` error against the latest metadata, because clients do not retry it. A lagging broker
   * may have resolved the name to a topic that has since been deleted and recreated.
   */
  async #denied(topics: readonly string[], response: Response): Promise<Response> {
    const broker = this.#broker
    const refusal = await broker.member.catchUp()
    if (refusal !== null) return problemAnswer(problemOf(refusal))
    if (!this.#knows(topics)) return response
    return problemAnswer(
      new Problem('no-leader', 'The topic was just recreated. The request had no effect. Retry shortly.'),
    )
  }

  #knows(topics: readonly string[]): boolean {
    return topics.every((topic) => this.#broker.image.topicNamed(topic) !== null)
  }

  /**
   * Returns true if the route's handler contacts the leader of each partition, so that the request is not forwarded.
   */
  #isThroughPlaces({ leader }: Route): boolean {
    return this.#broker.spansBrokers && THROUGH_PLACES.has(leader)
  }

  /**
   * Routes a group request to its coordinator, the leader of the group's partition of `__groups`. The first request
   * that can create a group also creates that topic.
   */
  async #ofGroup({ method }: Route, { group }: Address, call: Call): Promise<Response | Call> {
    const broker = this.#broker
    const { groups, image } = broker
    if (image.topicNamed(GROUPS_TOPIC) === null) {
      const refusal = await broker.member.catchUp()
      if (refusal !== null) return problemAnswer(problemOf(refusal))
      const unmade = method === 'PUT' ? await groups.make() : null
      if (unmade !== null) return problemAnswer(problemOfGroup(unmade, broker.image))
    }
    // A request to list groups is handled locally, and its handler queries the other coordinators.
    const other = group === '' ? null : groups.elsewhere(group)
    if (other === null) return call
    const { leader } = other
    if (leader === null || call.headers[PASSED_ON] !== undefined)
      return problemAnswer(problemOfGroup(other, broker.image))
    const { address } = leader
    return this.#send(call, address, () => groups.elsewhere(group)?.leader?.address === address)
  }

  /**
   * Routes a queue request to its coordinator, the leader of the queue's partition of `__queues`. The first request
   * that creates a queue also creates that topic.
   */
  async #ofQueue({ method }: Route, address: Address, call: Call): Promise<Response | Call> {
    const broker = this.#broker
    const { queues } = broker
    const { topic, queue } = address
    if (broker.image.topicNamed(topic) === null || broker.image.topicNamed(QUEUES_TOPIC) === null) {
      const refusal = await broker.member.catchUp()
      if (refusal !== null) return problemAnswer(problemOf(refusal))
      const isMaking = method === 'PUT' && broker.image.topicNamed(topic) !== null
      const unmade = isMaking ? await queues.make() : null
      if (unmade !== null) return problemAnswer(problemOfQueue(unmade, topic))
    }
    // A request to list queues is handled locally, and its handler queries the other coordinators.
    const other = queue === '' ? null : queues.elsewhere(address)
    if (other === null) return call
    const { leader } = other
    if (leader === null || call.headers[PASSED_ON] !== undefined) return problemAnswer(problemOfQueue(other, topic))
    return this.#send(call, leader.address, () => queues.elsewhere(address)?.leader?.address === leader.address)
  }

  /** Routes a request about a topic's delayed records to the leader of the corresponding partition of `__schedules`. */
  async #ofScheduled({ topic }: Address, call: Call): Promise<Response | Call> {
    const broker = this.#broker
    const { schedules } = broker
    if (broker.image.topicNamed(topic) === null || broker.image.topicNamed(SCHEDULES_TOPIC) === null) {
      const refusal = await broker.member.catchUp()
      if (refusal !== null) return problemAnswer(problemOf(refusal))
    }
    const find = (): ReturnType<typeof schedules.elsewhere> => {
      const image = broker.image.topicNamed(topic)
      return image === null ? null : schedules.elsewhere(image.id)
    }
    const other = find()
    if (other === null) return call
    const { leader } = other
    if (leader === null || call.headers[PASSED_ON] !== undefined) return problemAnswer(problemOfSchedule(other, topic))
    return this.#send(call, leader.address, () => find()?.leader?.address === leader.address)
  }

  /**
   * Routes a request about a recurring schedule to the leader of its partition of `__schedules`. The first request that
   * creates a schedule also creates that topic.
   */
  async #ofSchedule({ method }: Route, { schedule }: Address, call: Call): Promise<Response | Call> {
    const broker = this.#broker
    const { crons } = broker.schedules
    if (broker.image.topicNamed(SCHEDULES_TOPIC) === null) {
      const refusal = await broker.member.catchUp()
      if (refusal !== null) return problemAnswer(problemOf(refusal))
      const unmade = method === 'PUT' ? await broker.schedules.make() : null
      if (unmade !== null) return problemAnswer(problemOfSchedule(unmade, ''))
    }
    // A request to list schedules is handled locally, and its handler queries the other coordinators.
    const other = schedule === '' ? null : crons.elsewhere(schedule)
    if (other === null) return call
    const { leader } = other
    if (leader === null || call.headers[PASSED_ON] !== undefined) return problemAnswer(problemOfSchedule(other, ''))
    return this.#send(call, leader.address, () => crons.elsewhere(schedule)?.leader?.address === leader.address)
  }

  /**
   * Sends a client's request to the broker at `address`. Used by handlers that merge the responses of several brokers.
   */
  ask(request: Request, caller: Caller, address: string): Promise<Response> {
    const { pathname, search } = new URL(request.url)
    const headers = request.headers.toJSON() as HeaderBag
    // The forwarding signature identifies the caller, so the other broker does not need the ticket.
    const queryText = withoutTicket(search.slice(1))
    const call = { request, caller, headers, path: pathname, queryText, connection: null, span: null }
    return this.#send(call, address, () => true)
  }

  /**
   * Prepares for shutdown. In-flight reads are rejected, writes get a short grace period, and streams end like local
   * streams.
   */
  stop(drainMs: number): void {
    for (const passage of this.#underWay) passage.stop(drainMs)
  }

  #send(call: Call, address: string, isLed: () => boolean): Promise<Response> {
    const passage = new Passage(this.#context, call, address, isLed)
    this.#underWay.add(passage)
    return passage.run(() => this.#underWay.delete(passage))
  }
}

function isOfMetadata({ leader }: Route): boolean {
  return leader === 'metadata' || leader === 'topic-view'
}

function leaderUrl(other: ReturnType<Broker['elsewhere']>): string | null {
  return other?.kind === 'not-leader' ? (other.leader?.address ?? null) : null
}

/**
 * Returns the topics that a request refers to. Returns null if the `topics` parameter is missing, which the handler
 * rejects.
 */
function topicsOf(leader: Leader, { topic }: Address, { queryText }: Call): readonly string[] | null {
  switch (leader) {
    case 'metadata':
      return []
    case 'topics':
      return new URLSearchParams(queryText).get('topics')?.split(',') ?? null
    default:
      return [topic]
  }
}
