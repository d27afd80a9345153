// Compares delivery to WebSocket subscribers with core NATS, which stores nothing, and with JetStream. Naru syncs each record first.

import { JSON_CONTENT_TYPE } from '../payloads.ts'
import {
  type Deliveries,
  NATS_CONNECT,
  natsPublish,
  openNatsPublishers,
  openSockets,
  VALUE,
} from '../subscriber-sockets.ts'
import type { Deployment } from '../runner/deployment.ts'
import { rateAndCpuMetrics } from '../runner/results.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { defineWebSocketNats, HOST, type System } from '../runner/systems.ts'
import { measureLoad, repeatFor, type TimedLoad } from '../runner/timed-load.ts'

const SUBSCRIBERS = Number(process.env['NARU_SUBSCRIBERS'] ?? 1_000)
const PRODUCERS = 16

interface Feed {
  readonly deployment: Deployment
  readonly deliveries: Deliveries & Disposable
  readonly publish: (users: number[], producer: number) => Promise<void>
}

async function openNaruFeed(run: ComparisonRun, system: System, isPrivate: boolean): Promise<Feed> {
  const { name, deployment } = await run.createTopic(system, 1, 'synced')
  const subscribe = (user: number): string =>
    JSON.stringify({ op: 'subscribe', id: 's', topics: [name], ...(isPrivate && { keys: [`u${user}`] }) })
  const deliveries = await openSockets(
    `ws://${HOST}:${deployment.nodes[0].port}/v1/ws`,
    SUBSCRIBERS,
    subscribe,
    'subscribed',
  )
  const publish = async (users: number[]): Promise<void> => {
    const body = JSON.stringify({ records: users.map((user) => ({ key: `u${user}`, value: VALUE })) })
    const response = await fetch(`${deployment.url}/v1/topics/${name}/records`, {
      method: 'POST',
      headers: JSON_CONTENT_TYPE,
      body,
    })
    const text = await response.text()
    if (!response.ok) throw new Error(text)
  }
  return { deployment, deliveries, publish }
}

async function openNatsFeed(run: ComparisonRun, isPrivate: boolean): Promise<Feed> {
  const deployment = await run.deploy(defineWebSocketNats(run.options.tools), 1, 'unsynced')
  const url = `ws://${HOST}:${deployment.nodes[0].port}`
  const subscribe = (user: number): string => `${NATS_CONNECT}SUB ${isPrivate ? `u${user}` : '*'} 1\r\nPING\r\n`
  const deliveries = await openSockets(url, SUBSCRIBERS, subscribe, 'PONG')
  return { deployment, deliveries, publish: await openNatsPublishers(url, PRODUCERS) }
}

/** Gives each subscriber a filtered consumer of one stream. Like Naru's subscriptions, they store no position. */
async function openJetStreamFeed(run: ComparisonRun): Promise<Feed> {
  const deployment = await run.deploy(defineWebSocketNats(run.options.tools, true), 1, 'synced')
  const url = `ws://${HOST}:${deployment.nodes[0].port}`
  const create = (kind: string, user: number, body: object): string =>
    `${NATS_CONNECT}SUB to.${user} 1\r\nSUB api.${user} 2\r\n${natsPublish(`$JS.API.${kind}.CREATE.feed api.${user}`, JSON.stringify(body))}`
  using _ = await openSockets(url, 1, () => create('STREAM', -1, { name: 'feed', subjects: ['feed.*'] }), '"created"')
  const subscribe = (user: number): string => {
    const config = {
      filter_subject: `feed.u${user}`,
      deliver_subject: `to.${user}`,
      ack_policy: 'none',
      mem_storage: true,
    }
    return create('CONSUMER', user, { stream_name: 'feed', config })
  }
  const deliveries = await openSockets(url, SUBSCRIBERS, subscribe, '"created"')
  return { deployment, deliveries, publish: await openNatsPublishers(url, PRODUCERS, true) }
}

export async function compareFeeds(run: ComparisonRun): Promise<void> {
  for (const isPrivate of [true, false]) {
    using sockets = new DisposableStack()
    const contenders: { name: string; deployment: Deployment; load: TimedLoad }[] = []
    const hasNats = run.select('nats').length > 1
    const feeds = await Array.fromAsync(run.select('beside'), (system) => openNaruFeed(run, system, isPrivate))
    if (hasNats) feeds.push(await openNatsFeed(run, isPrivate))
    if (hasNats && isPrivate) feeds.push(await openJetStreamFeed(run))
    for (const { deployment, deliveries, publish } of feeds) {
      sockets.use(deliveries)
      let sent = 0
      const send = (producer: number): Promise<void> => publish([sent++ % SUBSCRIBERS], producer)
      // A broadcast waits for its deliveries, because the producers would otherwise outrun the subscribers.
      const produce = isPrivate
        ? repeatFor(PRODUCERS, send)
        : repeatFor(1, () => send(0).then(() => deliveries.reach(sent * SUBSCRIBERS)))
      const load: TimedLoad = async (seconds) => {
        const count = await produce(seconds)
        if (isPrivate) await deliveries.reach(sent)
        return count
      }
      contenders.push({ name: deployment.system.name, deployment, load })
    }
    const label = `${isPrivate ? 'Private feeds' : 'Broadcast'}, ${SUBSCRIBERS.toLocaleString('en-US')} subscribers`
    await run.interleaveRates(
      rateAndCpuMetrics('WebSocket subscribers', label, 'record'),
      contenders,
      ({ deployment, load }, { seconds }) => measureLoad(deployment, load, seconds),
    )
  }
}
