// Which requests another broker answers, and those that are on their way to one. From the feature level of places on, records are produced
// and fetched through the leaders of the partitions (core/broker/places), and only what is told of topics, partitions and groups is
// passed on. Below it whole requests are. They are answered as the leader answers, with `Naru-Leader` for clients that would rather go
// there. A request is passed on once: a broker that is asked by another and does not lead
// says so.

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

/** What the broker answers that was asked, through the leaders of the partitions. */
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
   * The call that this broker is to answer, or the answer of another. Where the answer is of metadata, it holds every change that was
   * acknowledged before the request, on any broker; so a topic that was just made through another broker is known here.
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
    // Nearly every produce and fetch, which then waits for nothing here.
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
    // The handler makes the topic itself, once it has found nothing wrong with the body.
    if (this.#isThroughPlaces(route)) return call
    let asked = call
    if (route.createsTopic === true && broker.autoCreates && !this.#knows(topics)) {
      // What is wrong with it is told where it is produced to.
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
   * Finishes an answer that this broker made itself. `unknown-topic` is checked against the latest metadata. Any other answer names the
   * leader where one other broker leads all that was asked for, so that clients may go there.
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
   * A broker that is behind may have known a name by a topic that was deleted and made again since. Clients give up at `unknown-topic`, so
   * that is said only where it is so by the latest metadata.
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

  /** The handler itself asks the leaders, partition by partition. */
  #isThroughPlaces({ leader }: Route): boolean {
    return this.#broker.spansBrokers && THROUGH_PLACES.has(leader)
  }

  /** A group is coordinated by the leader of its partition of `__groups`, which the first request that may make a group makes. */
  async #ofGroup({ method }: Route, { group }: Address, call: Call): Promise<Response | Call> {
    const broker = this.#broker
    const { groups, image } = broker
    if (image.topicNamed(GROUPS_TOPIC) === null) {
      const refusal = await broker.member.catchUp()
      if (refusal !== null) return problemAnswer(problemOf(refusal))
      const unmade = method === 'PUT' ? await groups.make() : null
      if (unmade !== null) return problemAnswer(problemOfGroup(unmade, broker.image))
    }
    // The list is of all coordinators: its handler asks the others.
    const other = group === '' ? null : groups.elsewhere(group)
    if (other === null) return call
    const { leader } = other
    if (leader === null || call.headers[PASSED_ON] !== undefined)
      return problemAnswer(problemOfGroup(other, broker.image))
    const { address } = leader
    return this.#send(call, address, () => groups.elsewhere(group)?.leader?.address === address)
  }

  /** A queue is coordinated by the leader of its partition of `__queues`, which the first request that makes a queue makes. */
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
    // The list is of all coordinators: its handler asks the others.
    const other = queue === '' ? null : queues.elsewhere(address)
    if (other === null) return call
    const { leader } = other
    if (leader === null || call.headers[PASSED_ON] !== undefined) return problemAnswer(problemOfQueue(other, topic))
    return this.#send(call, leader.address, () => queues.elsewhere(address)?.leader?.address === leader.address)
  }

  /** What is scheduled for a topic is kept by the leader of a partition of `__schedules`. */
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

  /** A schedule that repeats is kept by the leader of its partition of `__schedules`, which the first request that makes one makes. */
  async #ofSchedule({ method }: Route, { schedule }: Address, call: Call): Promise<Response | Call> {
    const broker = this.#broker
    const { crons } = broker.schedules
    if (broker.image.topicNamed(SCHEDULES_TOPIC) === null) {
      const refusal = await broker.member.catchUp()
      if (refusal !== null) return problemAnswer(problemOf(refusal))
      const unmade = method === 'PUT' ? await broker.schedules.make() : null
      if (unmade !== null) return problemAnswer(problemOfSchedule(unmade, ''))
    }
    // The list is of all brokers: its handler asks the others.
    const other = schedule === '' ? null : crons.elsewhere(schedule)
    if (other === null) return call
    const { leader } = other
    if (leader === null || call.headers[PASSED_ON] !== undefined) return problemAnswer(problemOfSchedule(other, ''))
    return this.#send(call, leader.address, () => crons.elsewhere(schedule)?.leader?.address === leader.address)
  }

  /** Asks another broker what a client has asked this one, for a handler that puts several answers together. */
  ask(request: Request, caller: Caller, address: string): Promise<Response> {
    const { pathname, search } = new URL(request.url)
    const headers = request.headers.toJSON() as HeaderBag
    // The other broker is told whose request it is, so it needs no ticket.
    const queryText = withoutTicket(search.slice(1))
    const call = { request, caller, headers, path: pathname, queryText, connection: null, span: null }
    return this.#send(call, address, () => true)
  }

  /** Reads under way are refused, writes get a moment, streams end as streams of this broker do. */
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

/** Null: the request does not say, and is refused by its handler. */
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
